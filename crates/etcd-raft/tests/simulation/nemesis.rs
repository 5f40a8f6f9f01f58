//! Injects random faults into a cluster with busy clients.

use std::time::Duration;

use etcd_membership::{Change, MemberId};
use rand::seq::{IteratorRandom, SliceRandom};
use rand::{random_bool, random_range};
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, Config};
use crate::disk::{Crash, Speed, Syncs};
use crate::member::{Member, deadline};
use crate::network::url;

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
    ResetStreams,
    LoseBytes,
    SlowDisk,
    StallLog,
    StallState,
    TransferLeader,
    AddMember,
    RemoveMember,
    Rejoin,
}

impl Fault {
    pub(crate) const ALL: [Fault; 20] = {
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
            ResetStreams,
            LoseBytes,
            SlowDisk,
            StallLog,
            StallState,
            TransferLeader,
            AddMember,
            RemoveMember,
            Rejoin,
        ]
    };

    /// Whether the other members must serve for as long as one has this fault.
    fn spares_others(self) -> bool {
        use Fault::*;
        matches!(self, Kill | PowerCut | Isolate | CutIncoming | CutOutgoing | Firewall)
    }
}

/// Runs a random cluster through rounds of overlapping faults. It must recover after each round.
pub(crate) async fn run(seconds: u64, syncs: Syncs) {
    let config = Config {
        members: choose([3, 3, 3, 5]),
        latency: Duration::from_millis(choose([1, 5, 40])),
        snapshot_entries: choose([10, 30, 200]),
        pre_vote: random_bool(0.8),
        is_framed: random_bool(0.75),
        syncs,
    };
    let end = Instant::now() + Duration::from_secs(seconds);
    let cluster = Cluster::new(config).await;
    let mut nemesis = Nemesis {
        cluster: &cluster,
        longest_fault_ms: seconds * 100,
        last_id: config.members,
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
    last_id: u64,
    /// The next ones. Each kind comes once before any comes again.
    faults: Vec<Fault>,
}

impl Nemesis<'_> {
    async fn round(&mut self) {
        let cluster = self.cluster;
        for step in 0..random_range(1..=8) {
            if self.faults.is_empty() {
                self.faults = Fault::ALL.to_vec();
                self.faults.shuffle(&mut rand::rng());
            }
            let fault = self.faults.pop().expect("it was filled");
            // The fault meets requests at every stage.
            self.load(cluster.config.latency * 4 + Duration::from_millis(20)).await;
            let target = if random_bool(0.5) { cluster.leader() } else { choose(cluster.ids()) };
            tracing::info!(?fault, member = target);
            self.inject(fault, target).await;
            let has_quorum = cluster.checker.lock().membership.voters().count() >= 3;
            if step == 0 && fault.spares_others() && has_quorum && cluster.config.pre_vote {
                for id in cluster.ids() {
                    if id != target && cluster.member(id).is_some() {
                        cluster.assert_serves(id).await;
                    }
                }
            }
            self.load(Duration::from_millis(choose([20, 300, 2_000, self.longest_fault_ms]))).await;
            match random_range(0..4) {
                0 => cluster.heal(),
                1 => cluster.start(choose(cluster.ids())).await,
                _ => {}
            }
        }
        cluster.recover().await;
    }

    /// Starts some requests, within the time `longest`.
    async fn load(&self, longest: Duration) {
        const REQUESTS: u32 = 6;
        for _ in 0..REQUESTS {
            match self.cluster.any_member() {
                Some(member) if random_bool(0.6) => member.spawn(Member::write),
                Some(member) => member.spawn(Member::read),
                None => {}
            }
            sleep(random_range(Duration::ZERO..longest / REQUESTS)).await;
        }
    }

    async fn inject(&mut self, fault: Fault, target: u64) {
        let (cluster, network) = (self.cluster, &self.cluster.network);
        let other = choose(cluster.ids());
        match fault {
            Fault::Kill => cluster.crash([target], Crash::Kill).await,
            Fault::PowerCut => cluster.crash([target], Crash::PowerCut).await,
            Fault::PowerCutOfAll => {
                cluster.crash(1..=self.last_id, Crash::PowerCut).await;
                for id in cluster.ids().into_iter().filter(|id| *id != target) {
                    cluster.start(id).await;
                }
            }
            Fault::Restart => {
                cluster.crash([target], choose([Crash::Kill, Crash::PowerCut])).await;
                cluster.start(target).await;
            }
            Fault::Isolate => self.cut(|from, to| from == target || to == target),
            Fault::CutIncoming => self.cut(|_, to| to == target),
            Fault::CutOutgoing => self.cut(|from, _| from == target),
            Fault::CutOneLink => self.cut(|from, to| (from, to) == (target, other)),
            Fault::Split => {
                let side = [target, other];
                self.cut(|from, to| side.contains(&from) != side.contains(&to));
            }
            Fault::Firewall => network.change(|faults| faults.firewalled.insert(target)),
            Fault::Delay => {
                let delay = Duration::from_millis(choose([50, 300, 1_500]));
                network.change(|faults| faults.delays.insert(target, delay));
            }
            Fault::ResetStreams => network.reset(target, 0.5),
            Fault::LoseBytes => {
                network.change(|faults| faults.lossy.insert(target));
                self.load(Duration::from_millis(200)).await;
                network.change(|faults| faults.lossy.clear());
            }
            Fault::SlowDisk => self.set_speeds(target, Speed::Slow, Speed::Slow),
            Fault::StallLog => self.set_speeds(target, Speed::Stalled, Speed::Normal),
            Fault::StallState => self.set_speeds(target, Speed::Normal, Speed::Stalled),
            Fault::TransferLeader => {
                let Some(leader) = cluster.member(cluster.leader()) else { return };
                leader.spawn(|leader| async move {
                    let result = leader.raft.transfer_leader(MemberId(other), deadline()).await;
                    tracing::info!(?result, to = other, "transfer");
                });
            }
            Fault::AddMember => self.add_member().await,
            Fault::RemoveMember if cluster.ids().len() < 3 => {}
            Fault::RemoveMember => self.change_members(Change::Remove(MemberId(target))),
            Fault::Rejoin => self.rejoin(target).await,
        }
    }

    fn cut(&self, is_cut: impl Fn(u64, u64) -> bool) {
        let links =
            (1..=self.last_id).flat_map(|from| (1..=self.last_id).map(move |to| (from, to)));
        let links = links.filter(|(from, to)| is_cut(*from, *to));
        self.cluster.network.change(|faults| faults.cut.extend(links));
    }

    fn set_speeds(&self, id: u64, log: Speed, state: Speed) {
        if let Some(member) = self.cluster.member(id) {
            member.disk.log_speed.send_replace(log);
            member.disk.state_speed.send_replace(state);
        }
    }

    /// Promotes the learner if there is one, and adds a voter or a learner.
    async fn add_member(&mut self) {
        let members = self.cluster.checker.lock().membership.members.clone();
        if let Some((id, _)) = members.iter().find(|(_, member)| member.is_learner) {
            self.change_members(Change::Promote(*id));
        }
        if members.len() < 5 {
            self.last_id += 1;
            let id = self.last_id;
            let mut member = etcd_membership::Member::unstarted(MemberId(id), vec![url(id)]);
            member.is_learner = random_bool(0.3);
            self.change_members(Change::Add(member));
            self.cluster.start(id).await;
        }
    }

    /// The change goes on during the next faults.
    fn change_members(&self, change: Change) {
        let Some(member) = self.cluster.any_member() else { return };
        member.spawn(|member| async move {
            let result = member.raft.change_members(change.clone(), deadline()).await;
            tracing::info!(?result, ?change);
        });
    }

    /// Kills a member, and starts it without its data if the cluster allows that.
    async fn rejoin(&self, id: u64) {
        if self.cluster.member(id).is_none() {
            return;
        }
        self.cluster.crash([id], Crash::Kill).await;
        self.load(Duration::from_secs(1)).await;
        let Some(other) = self.cluster.any_member() else { return };
        if other.raft.rejoin(MemberId(id), deadline()).await.is_ok() {
            self.cluster.wipe(id);
            self.cluster.start(id).await;
        }
    }
}

fn choose<T>(choices: impl IntoIterator<Item = T>) -> T {
    choices.into_iter().choose(&mut rand::rng()).expect("a choice")
}
