//! Injects random faults into a cluster with busy clients.

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_membership::{Change, MemberId};
use rand::seq::{IteratorRandom, SliceRandom};
use rand::{random_bool, random_range};
use tokio::time::{Instant, sleep};
use tokio_util::task::TaskTracker;

use crate::cluster::{Cluster, Config, ELECTION_TIMEOUT, Flags, Machine, eventually};
use crate::disk::{Crash, Speed, Syncs};
use crate::member::deadline;
use crate::network::url;
use crate::slow_cluster::Slowness;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill,
    PowerCut,
    PowerCutOfAll,
    Restart,
    Isolate,
    CutIncoming,
    CutOutgoing,
    CutOneLink,
    Split,
    Firewall,
    Delay,
    SlowConnections,
    ResetStreams,
    LoseBytes,
    SlowDisk,
    StallLog,
    StallState,
    TransferLeader,
    AddMember,
    RemoveMember,
    Wipe,
    CutAnyLinks,
    Priorities,
}

impl Fault {
    pub(crate) const ALL: [Fault; 23] = {
        use Fault::*;
        [
            Kill,
            PowerCut,
            PowerCutOfAll,
            Restart,
            Isolate,
            CutIncoming,
            CutOutgoing,
            CutOneLink,
            Split,
            Firewall,
            Delay,
            SlowConnections,
            ResetStreams,
            LoseBytes,
            SlowDisk,
            StallLog,
            StallState,
            TransferLeader,
            AddMember,
            RemoveMember,
            Wipe,
            CutAnyLinks,
            Priorities,
        ]
    };

    /// Whether the other members must serve for as long as one has this fault.
    fn spares_others(self) -> bool {
        use Fault::*;
        matches!(self, Kill | PowerCut | Isolate | CutIncoming | CutOutgoing | Firewall)
    }
}

/// What an operator does. Where an act does not fit the cluster, a member is wiped instead.
#[derive(Debug, Clone, Copy)]
enum Act {
    WipeWithOriginalFlags,
    RollBackOne,
    RollBackFollowers,
    FoundAgain,
    StartUnmounted,
    StartOnCopy,
    RunCopy,
    Restore,
    Force,
    Promote,
    LeaveBareQuorum,
    StopBesideStalledApply,
}

impl Act {
    const ALL: [Act; 12] = {
        use Act::*;
        [
            WipeWithOriginalFlags,
            RollBackOne,
            RollBackFollowers,
            FoundAgain,
            StartUnmounted,
            StartOnCopy,
            RunCopy,
            Restore,
            Force,
            Promote,
            LeaveBareQuorum,
            StopBesideStalledApply,
        ]
    };
}

/// Runs a random cluster through rounds of overlapping faults. It must recover after each round.
pub(crate) async fn run(seconds: u64, syncs: Syncs, machine: Machine) {
    let size = choose([1, 2, 3, 3, 3, 3, 4, 5, 5, 6, 7]);
    let config = Config {
        members: choose([1, size]),
        latency: Duration::from_millis(choose([1, 5, 40])),
        snapshot_entries: choose([10, 30, 200, 5_000]),
        pre_vote: random_bool(0.8),
        is_framed: random_bool(0.75),
        syncs,
        machine,
    };
    let end = Instant::now() + Duration::from_secs(seconds);
    let cluster = Cluster::new(config).await;
    *cluster.without_checksum.lock() = choose([0.0, 0.0, 0.3]);
    if config.members == 1 {
        cluster.member(1).expect("it runs").fill_a_message().await;
    }
    cluster.grow_to(size as usize).await;
    let mut nemesis = Nemesis {
        cluster: &cluster,
        longest_fault_ms: seconds * 100,
        lost: BTreeSet::new(),
        fewest_voters: 0,
        may_change: false,
        has_priorities: false,
        requests: TaskTracker::new(),
        faults: Vec::new(),
    };
    while Instant::now() < end {
        nemesis.round().await;
    }
    tracing::info!(traffic = cluster.network.traffic(), "end");
}

struct Nemesis<'c> {
    cluster: &'c Cluster,
    /// A tenth of the run, so that long runs reach the timeouts of minutes.
    longest_fault_ms: u64,
    /// The members that have lost data in this round. They stay a minority of the voters.
    lost: BTreeSet<u64>,
    /// The number of voters if all removals of this round succeed.
    fewest_voters: usize,
    /// Whether a change of the members was asked for in this round.
    may_change: bool,
    /// Whether priorities were set in this round.
    has_priorities: bool,
    /// The changes and transfers that have no result yet.
    requests: TaskTracker,
    /// The next ones. Each kind comes once before any comes again.
    faults: Vec<Fault>,
}

impl Nemesis<'_> {
    async fn round(&mut self) {
        let cluster = self.cluster;
        self.lost.clear();
        let is_healthy = random_bool(0.5);
        if !is_healthy && random_bool(0.25) {
            self.slow_down().await;
        } else if !is_healthy {
            self.act().await;
        } else if random_bool(0.2) {
            // A sudden rise delays one heartbeat by half of the peak, which must not cause an election.
            let [peak, rise] = [random_range(500..=1_600), choose([1, 2_000])];
            let [peak, rise] = [peak, rise].map(Duration::from_millis);
            cluster.assert_lease_ends_during_spikes(peak, rise).await;
        }
        (self.fewest_voters, self.may_change) = (cluster.voters().len(), false);
        for step in 0..random_range(1..=8) {
            if self.faults.is_empty() {
                self.faults = Fault::ALL.to_vec();
                self.faults.shuffle(&mut rand::rng());
            }
            let fault = self.faults.pop().expect("it was filled");
            // The fault meets requests at every stage.
            cluster.load(cluster.config.latency * 4 + Duration::from_millis(20)).await;
            let target = if random_bool(0.5) { cluster.leader() } else { choose(cluster.ids()) };
            tracing::info!(?fault, member = target);
            self.inject(fault, target).await;
            let has_quorum = cluster.checker().lock().membership.voters().count() >= 3;
            if step == 0
                && is_healthy
                && fault.spares_others()
                && has_quorum
                && cluster.config.pre_vote
            {
                for id in cluster.ids() {
                    if id != target && cluster.member(id).is_some() {
                        cluster.assert_serves(id).await;
                    }
                }
            }
            if random_bool(0.5) && self.has_healthy_quorum() {
                self.assert_progress().await;
            }
            cluster
                .load(Duration::from_millis(choose([20, 300, 2_000, self.longest_fault_ms])))
                .await;
            match random_range(0..4) {
                0 => cluster.heal(),
                1 => cluster.start(choose(cluster.ids())).await,
                _ => {}
            }
        }
        if std::mem::take(&mut self.has_priorities) {
            // The acts of an operator count on a leader that stays.
            self.set_priorities(|| 1);
            cluster.heal();
            sleep(Duration::from_secs(3)).await;
        }
        cluster.recover().await;
        if !self.requests.is_empty() {
            eventually("the requests end", || self.requests.is_empty()).await;
            cluster.recover().await;
        }
    }

    async fn assert_progress(&self) {
        let cluster = self.cluster;
        cluster.assert_writable().await;
        // A leader behind a link with long gaps often finds its quorum silent, and then extends its leases.
        if random_bool(0.25) && cluster.network.longest_delay() < ELECTION_TIMEOUT / 2 {
            cluster.assert_lease_ends(1, ELECTION_TIMEOUT * 10 + cluster.hand_over_time()).await;
        }
    }

    /// Whether a majority of the voters have their data and working disks, and reach each other.
    fn has_healthy_quorum(&self) -> bool {
        let (cluster, voters) = (self.cluster, self.cluster.voters());
        let speeds = |id: &u64| cluster.member(*id).into_iter().flat_map(|it| it.disk.speeds());
        // A leader stays on a disk that is only slow, as in etcd.
        let is_slow = |speed| ![Speed::Normal, Speed::Stalled].contains(&speed);
        if self.may_change
            || !cluster.config.pre_vote
            || voters.iter().flat_map(speeds).any(is_slow)
        {
            return false;
        }
        let mut intact = Vec::from_iter(&voters - &self.lost);
        intact.retain(|id| speeds(id).all(|speed| speed == Speed::Normal));
        let mut sets =
            (0..1_u32 << intact.len()).filter(|set| set.count_ones() as usize > voters.len() / 2);
        sets.any(|set| {
            let ids =
                || (0..intact.len()).filter(move |at| set & 1 << at != 0).map(|at| intact[at]);
            ids().all(|one| ids().all(|other| cluster.network.is_healthy(one, other)))
        })
    }

    /// Makes the healthy cluster slow, which it must serve through. The faults of the round meet a slow cluster.
    async fn slow_down(&self) {
        let cluster = self.cluster;
        let time = |longest_ms| Duration::from_millis(choose([0, random_range(0..=longest_ms)]));
        cluster.slow_down(Slowness {
            disks: random_range(1..=cluster.ids().len()),
            sync: time(5_000),
            round_trip: time(3_000),
            connect_delay: time(5_000),
        });
        match random_range(0..3) {
            0 if cluster.voters().len() >= 3 => {
                cluster.crash([cluster.leader()], Crash::Kill).await
            }
            1 => cluster.restart_all().await,
            _ => {}
        }
        // Without pre-votes each member that times out deposes the leader, in etcd too.
        if cluster.config.pre_vote {
            cluster.assert_serves_slowly().await;
        }
    }

    /// One act of an operator on the healthy cluster. The faults of the round meet its consequences.
    async fn act(&mut self) {
        let cluster = self.cluster;
        // The leader hears that all have caught up, and all hear of each other.
        sleep(Duration::from_millis(600)).await;
        let (voters, config) = (cluster.voters(), cluster.config);
        let followers = &voters - &[cluster.leader()].into();
        let some = |ids: &BTreeSet<u64>| ids.iter().copied().filter(|_| random_bool(0.6)).collect();
        let (target, is_redundant) = (choose(voters.clone()), voters.len() >= 3);
        // Distant members may not answer within the moment for which a starting member listens.
        let is_near = config.latency <= Duration::from_millis(5);
        let act = choose(Act::ALL);
        tracing::info!(?act, member = target);
        match act {
            Act::WipeWithOriginalFlags if is_redundant && is_near => {
                let target = choose([target, *voters.first().expect("a voter")]);
                cluster.wipe_and_start(target, Flags::Original).await;
                let member = cluster.member(target).expect("it runs");
                eventually("a member notices its loss", || member.raft.is_rejoining()).await;
                self.lost.insert(target);
                return sleep(Duration::from_millis(20)).await;
            }
            Act::RollBackOne if is_redundant && followers.contains(&target) => {
                self.lost.insert(target);
                return cluster.roll_back(&[target].into(), Duration::ZERO).await;
            }
            Act::RollBackFollowers if is_near && config.pre_vote => {
                cluster
                    .roll_back(&followers, random_range(Duration::ZERO..Duration::from_secs(5)))
                    .await
            }
            Act::FoundAgain if is_redundant && config.members == 1 && voters.contains(&1) => {
                cluster.found_again_in_isolation().await;
            }
            Act::StartUnmounted if is_redundant => cluster.start_unmounted(choose(followers)).await,
            Act::StartOnCopy if is_redundant && config.pre_vote => {
                cluster.start_on_copy(target, choose(&voters - &[target].into())).await;
            }
            Act::RunCopy if voters.len() > 1 => {
                cluster.run_copy_beside(target, &(&some(&voters) | &[target].into())).await
            }
            Act::Restore => {
                let restored: BTreeSet<_> = some(&voters);
                if restored.len() * 2 != voters.len() {
                    cluster.restore(&restored).await;
                }
            }
            Act::Force if is_near && voters.len() > 1 => {
                cluster.force(target, &some(&cluster.ids())).await
            }
            Act::LeaveBareQuorum if is_redundant && config.pre_vote => {
                let quorum = followers.into_iter().sample(&mut rand::rng(), voters.len() / 2 + 1);
                let bridge = [cluster.leader(), quorum[0]];
                let links = |ids: &[u64], from, to| ids.contains(&from) && ids.contains(&to);
                cluster.cut(|from, to| !links(&quorum, from, to) && !links(&bridge, from, to));
                cluster.assert_writable().await;
            }
            Act::StopBesideStalledApply if is_redundant && config.pre_vote => {
                self.stop_beside_stalled_apply(target).await
            }
            Act::Promote if voters.len() < 7 => cluster.promote_and_fail().await,
            _ if voters.len() > 1 => cluster.wipe_and_start(target, Flags::Existing).await,
            _ => {}
        }
        cluster.recover().await;
    }

    /// Stalls the apply of one voter, and stops so many others that each write needs that one.
    async fn stop_beside_stalled_apply(&self, stalled: u64) {
        let (cluster, voters) = (self.cluster, self.cluster.voters());
        self.set_speeds(stalled, Speed::Normal, Speed::Stalled);
        let others = voters.iter().copied().filter(|id| *id != stalled);
        let stopped = others.sample(&mut rand::rng(), (voters.len() - 1) / 2);
        cluster.crash(stopped, Crash::Kill).await;
        for _ in 0..8 {
            cluster.load(ELECTION_TIMEOUT * 2).await;
            cluster.assert_writable().await;
        }
    }

    /// Notes that a member loses its data, unless the cluster would not tolerate that.
    fn may_lose(&mut self, id: u64) -> bool {
        let lost = &self.lost | &[id].into();
        let is_tolerated = lost.len() * 2 < self.fewest_voters;
        if is_tolerated {
            self.lost = lost;
        }
        is_tolerated
    }

    async fn inject(&mut self, fault: Fault, target: u64) {
        let (cluster, network) = (self.cluster, &self.cluster.network);
        let other = choose(cluster.ids());
        let slow = Duration::from_millis(choose([50, 300, 700, 1_500, 5_000]));
        match fault {
            Fault::Kill => cluster.crash([target], Crash::Kill).await,
            Fault::PowerCut => cluster.crash([target], Crash::PowerCut).await,
            Fault::PowerCutOfAll => {
                cluster.crash(cluster.hosts(), Crash::PowerCut).await;
                for id in cluster.ids().into_iter().filter(|id| *id != target) {
                    cluster.start(id).await;
                }
            }
            Fault::Restart => {
                cluster.crash([target], choose([Crash::Kill, Crash::PowerCut])).await;
                cluster.start(target).await;
            }
            Fault::Isolate => cluster.cut(|from, to| from == target || to == target),
            Fault::CutIncoming => cluster.cut(|_, to| to == target),
            Fault::CutOutgoing => cluster.cut(|from, _| from == target),
            Fault::CutOneLink => cluster.cut(|from, to| (from, to) == (target, other)),
            Fault::Split => {
                let side = [target, other];
                cluster.cut(|from, to| side.contains(&from) != side.contains(&to));
            }
            Fault::Firewall => network.change(|faults| faults.firewalled.insert(target)),
            Fault::Delay => network.change(|it| it.delays.insert(target, slow)),
            Fault::SlowConnections => network.change(|it| it.connect_delay = slow),
            Fault::ResetStreams => network.reset(target, 0.5),
            Fault::LoseBytes => {
                network.change(|faults| faults.lossy.insert(target));
                cluster.load(Duration::from_millis(200)).await;
                network.change(|faults| faults.lossy.clear());
            }
            Fault::SlowDisk => self.set_speeds(target, Speed::UpTo(slow), Speed::UpTo(slow)),
            Fault::StallLog => self.set_speeds(target, Speed::Stalled, Speed::Normal),
            Fault::StallState => self.set_speeds(target, Speed::Normal, Speed::Stalled),
            Fault::TransferLeader => {
                let Some(leader) = cluster.member(cluster.leader()) else { return };
                leader.spawn(|leader| {
                    self.requests.track_future(async move {
                        let result = leader.raft.transfer_leader(MemberId(other), deadline()).await;
                        tracing::info!(?result, to = other, "transfer");
                    })
                });
            }
            Fault::Priorities => {
                self.has_priorities = true;
                self.set_priorities(|| random_range(0..3));
            }
            Fault::AddMember => self.add_member().await,
            Fault::RemoveMember if self.fewest_voters <= self.lost.len() * 2 + 1 => {}
            Fault::RemoveMember => {
                self.fewest_voters -= 1;
                self.change_members(Change::Remove(MemberId(target)));
            }
            Fault::Wipe if !self.may_lose(target) => {}
            Fault::Wipe => {
                // A member that was added later needs no mark.
                let is_founder = target <= cluster.config.members;
                let is_marked = is_founder || random_bool(0.5);
                let flags = if is_marked { Flags::Existing } else { Flags::Original };
                cluster.wipe_and_start(target, flags).await;
            }
            Fault::CutAnyLinks => {
                let links: u128 = rand::random();
                cluster
                    .cut(|from, to| links >> ((from.min(to) * 11 + from.max(to)) % 128) & 1 == 1);
            }
        }
    }

    fn set_priorities(&self, priority: fn() -> u32) {
        for member in self.cluster.hosts().filter_map(|id| self.cluster.member(id)) {
            member.raft.set_leader_priority(priority());
        }
    }

    fn set_speeds(&self, id: u64, log: Speed, state: Speed) {
        if let Some(member) = self.cluster.member(id) {
            member.disk.log_speed.send_replace(log);
            member.disk.state_speed.send_replace(state);
        }
    }

    /// Promotes the learner if there is one, and adds a voter or a learner.
    async fn add_member(&mut self) {
        let members = self.cluster.checker().lock().membership.members.clone();
        if let Some((id, _)) = members.iter().find(|(_, member)| member.is_learner) {
            self.change_members(Change::Promote(*id));
        }
        if members.len() < 7 {
            let id = self.cluster.new_id();
            let mut member = etcd_membership::Member::unstarted(MemberId(id), vec![url(id)]);
            member.is_learner = random_bool(0.5);
            self.change_members(Change::Add(member));
            self.cluster.start(id).await;
        }
    }

    /// The change goes on during the next faults.
    fn change_members(&mut self, change: Change) {
        self.may_change = true;
        let Some(member) = self.cluster.any_member() else { return };
        member.spawn(|member| {
            self.requests.track_future(async move {
                let result = match change.clone() {
                    Change::Add(new) if new.is_learner && random_bool(0.5) => {
                        member.raft.add_auto_promoted(new, deadline()).await
                    }
                    change => member.raft.change_members(change, deadline()).await,
                };
                tracing::info!(?result, ?change);
            })
        });
    }
}

pub(crate) fn choose<T>(choices: impl IntoIterator<Item = T>) -> T {
    choices.into_iter().choose(&mut rand::rng()).expect("a choice")
}
