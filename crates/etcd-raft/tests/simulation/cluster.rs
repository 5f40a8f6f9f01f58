//! Starts and crashes the members of a simulated cluster, and checks that they recover.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use etcd_membership::{ClusterId, MemberId};
use etcd_raft::{Founding, Membership, Options, RaftInternals, RaftMember, RunningChecksum};
use etcd_storage::{Log, Storage, StorageOptions};
use etcd_transport::Dialer;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use rand::seq::IteratorRandom;
use tokio::time::{sleep, timeout};

use crate::checker::Checker;
use crate::disk::{Crash, Disk, Speed, Syncs};
use crate::hash_chain::{HashChain, Plain};
use crate::member::{Member, deadline};
use crate::network::{Faults, Network, url};

/// How long a member may take to serve again. A broken snapshot takes up to 10 s to be noticed, and
/// as long to be sent again.
const RECOVERY: Duration = Duration::from_secs(30);

pub(crate) const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);
pub(crate) const CLUSTER: ClusterId = ClusterId(7);

/// How a member is started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flags {
    /// As at its first start: one of the first members founds the cluster if its directory is empty.
    Original,
    /// On an empty directory, after the running members have said that it has run before.
    Existing,
    ForceNewCluster,
    /// With the id of the member whose directory it has.
    DirectoryOf(u64),
}

/// The state machine of the members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Machine {
    /// It keeps a checksum and tracks the members, as the server's does.
    Full,
    /// See [`Plain`].
    Plain,
}

type SharedChecker = Arc<Mutex<Checker>>;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Config {
    /// The first members have the ids from 1 to this.
    pub(crate) members: u64,
    pub(crate) latency: Duration,
    pub(crate) snapshot_entries: u64,
    pub(crate) pre_vote: bool,
    /// Without the framed protocol the members use gRPC, as they do behind a proxy.
    pub(crate) is_framed: bool,
    pub(crate) syncs: Syncs,
    pub(crate) machine: Machine,
}

/// The data of the members are in the working directory.
pub(crate) struct Cluster {
    pub(crate) config: Config,
    pub(crate) network: Network,
    checker: Mutex<SharedChecker>,
    /// The members whose data belong to other histories than the cluster's.
    strays: Mutex<BTreeMap<u64, SharedChecker>>,
    last_id: AtomicU64,
    running: Mutex<BTreeMap<u64, Member>>,
    /// The time of each sync of the log, by member. It outlasts a restart.
    pub(crate) sync_times: Mutex<BTreeMap<u64, Duration>>,
    /// The chance that a member keeps no checksum after its start, as if its state had none.
    pub(crate) without_checksum: Mutex<f64>,
}

impl Cluster {
    /// Starts a new cluster, and waits until it serves.
    pub(crate) async fn new(config: Config) -> Cluster {
        tracing::info!(?config);
        let network = Network::new(config.latency);
        let (checker, strays, running, sync_times, without_checksum) = Default::default();
        let cluster = Cluster {
            config,
            network,
            checker,
            strays,
            last_id: config.members.into(),
            running,
            sync_times,
            without_checksum,
        };
        cluster.checker().lock().membership = membership(1..=config.members);
        for id in 1..=config.members {
            cluster.start_with(id, Flags::Original).await;
        }
        cluster.recover().await;
        cluster
    }

    pub(crate) fn checker(&self) -> SharedChecker {
        self.checker.lock().clone()
    }

    /// Makes another history the cluster's. All members but `ids` are strays from now on.
    pub(crate) fn begin_history(&self, checker: SharedChecker, ids: &BTreeSet<u64>) {
        for id in &self.ids() - ids {
            self.set_stray(id, self.checker());
        }
        *self.checker.lock() = checker;
    }

    pub(crate) fn set_stray(&self, id: u64, checker: SharedChecker) {
        self.strays.lock().insert(id, checker);
    }

    pub(crate) fn new_id(&self) -> u64 {
        self.last_id.fetch_add(1, Relaxed) + 1
    }

    /// The ids of all members that there ever were.
    pub(crate) fn hosts(&self) -> std::ops::RangeInclusive<u64> {
        1..=self.last_id.load(Relaxed)
    }

    pub(crate) fn voters(&self) -> BTreeSet<u64> {
        self.checker().lock().membership.voters().map(|id| id.0).collect()
    }

    pub(crate) fn has_exited(&self, id: u64) -> bool {
        self.member(id).is_some_and(|member| member.has_exited.load(Relaxed))
    }

    /// The ids in the committed membership.
    pub(crate) fn ids(&self) -> BTreeSet<u64> {
        self.checker().lock().membership.members.keys().map(|id| id.0).collect()
    }

    /// The member, if it runs.
    pub(crate) fn member(&self, id: u64) -> Option<Member> {
        self.running.lock().get(&id).cloned()
    }

    /// Any running member. It may have been removed.
    pub(crate) fn any_member(&self) -> Option<Member> {
        self.running.lock().values().choose(&mut rand::rng()).cloned()
    }

    /// The latest leader. It may have crashed.
    pub(crate) fn leader(&self) -> u64 {
        self.checker().lock().leader().expect("the cluster has served")
    }

    /// The leader and one follower of a cluster of three.
    pub(crate) fn leader_and_follower(&self) -> [Member; 2] {
        [self.leader(), self.leader() % 3 + 1].map(|id| self.member(id).expect("it runs"))
    }

    /// Starts a member unless it runs.
    pub(crate) async fn start(&self, id: u64) {
        if self.member(id).is_none() {
            self.start_with(id, Flags::DirectoryOf(id)).await;
        }
    }

    pub(crate) async fn start_with(&self, id: u64, flags: Flags) {
        tracing::info!(member = id, ?flags, "start");
        let (disk, log) = Disk::open(&directory(id).join("log"));
        if let Some(time) = self.sync_times.lock().get(&id) {
            disk.log_speed.send_replace(Speed::Steady(*time));
        }
        let (storage, mut member, mut bootstrap) = (open_state(id), MemberId(id), None);
        match flags {
            Flags::Original => {
                let founders = 1..=self.config.members;
                bootstrap = founders.contains(&id).then(|| membership(founders));
            }
            Flags::Existing => {
                let member = |id| etcd_membership::Member::unstarted(MemberId(id), vec![url(id)]);
                let members: Vec<_> = self.ids().into_iter().map(member).collect();
                let (done, written) = tokio::sync::oneshot::channel();
                log.submit(
                    etcd_raft::mark_rejoining(&members),
                    Some(Box::new(|it| drop(done.send(it)))),
                );
                written.await.expect("a running disk").expect("a writable log");
            }
            Flags::ForceNewCluster => {
                etcd_raft::force_new_cluster(&log, &storage, member).await.expect("readable data");
            }
            Flags::DirectoryOf(owner) => member = MemberId(owner),
        }
        let mut options = self.options(id, log);
        options.member = member;
        options.bootstrap = bootstrap;
        let stray = self.strays.lock().get(&id).cloned();
        let (is_stray, checker) = (stray.is_some(), stray.unwrap_or_else(|| self.checker()));
        let machine = self.state_machine(id, &storage, &checker);
        let defect = machine.defect.clone();
        let framed = self.config.is_framed.then(|| self.network.framed_dialer(id));
        let executor = disk.clone().executor();
        let starting = match self.config.machine {
            Machine::Full => {
                RaftInternals::start_simulated(options, machine, framed, executor).boxed()
            }
            Machine::Plain => {
                RaftInternals::start_simulated(options, Plain(machine), framed, executor).boxed()
            }
        };
        let raft = timeout(RECOVERY, starting).await.expect("a start in time").expect("a start");
        *disk.syncs.lock() = self.config.syncs;
        self.network
            .serve(id, raft.peer_routes().into_axum_router().merge(raft.peer_upgrade_route()));
        let member = Member {
            id,
            raft,
            disk,
            storage,
            checker,
            is_stray,
            defect,
            has_exited: Arc::default(),
        };
        member.spawn(Member::monitor);
        self.running.lock().insert(id, member);
    }

    fn options(&self, id: u64, log: Log) -> Options {
        let mut options =
            Options::new(MemberId(id), CLUSTER, log, &Dialer::new(Default::default()));
        if self.config.machine == Machine::Full {
            options.founding = Founding::Majority;
        }
        options.connect = self.network.dialer(id);
        options.election_timeout = ELECTION_TIMEOUT;
        options.snapshot_entries = self.config.snapshot_entries;
        options.catch_up_entries = 2;
        options.pre_vote = self.config.pre_vote;
        options.max_learners = 10;
        options
    }

    fn state_machine(&self, member: u64, storage: &Storage, checker: &SharedChecker) -> HashChain {
        let lacks_checksum = rand::random_bool(*self.without_checksum.lock());
        let has_checksum = !lacks_checksum && self.config.machine == Machine::Full;
        let checksum = has_checksum.then(|| RunningChecksum::load(storage).expect("a state"));
        let (storage, checker) = (storage.clone(), checker.clone());
        HashChain { member, storage, checker, checksum, defect: Arc::default() }
    }

    /// Crashes members at one instant. Their tasks end afterwards, without disk or network.
    pub(crate) async fn crash(&self, ids: impl IntoIterator<Item = u64>, crash: Crash) {
        let members: Vec<_> =
            ids.into_iter().filter_map(|id| self.running.lock().remove(&id)).collect();
        for member in &members {
            tracing::info!(member = member.id, ?crash);
            member.disk.crash(crash);
            self.network.kill(member.id);
            if crash == Crash::PowerCut {
                self.network.power_off(member.id);
            }
        }
        for member in members {
            timeout(RECOVERY, member.raft.shutdown()).await.expect("a stop in time");
        }
        // The clock advances only when all tasks wait, so theirs have closed the files then.
        sleep(Duration::from_millis(1)).await;
    }

    /// Deletes the data of a member that does not run.
    pub(crate) fn wipe(&self, id: u64) {
        tracing::info!(member = id, "wiped");
        self.strays.lock().remove(&id);
        std::fs::remove_dir_all(id.to_string()).expect("the member's directory");
    }

    /// Cuts these directions between hosts.
    pub(crate) fn cut(&self, is_cut: impl Fn(u64, u64) -> bool) {
        let links = self.hosts().flat_map(|from| self.hosts().map(move |to| (from, to)));
        let links = links.filter(|(from, to)| from != to && is_cut(*from, *to));
        self.network.change(|faults| faults.cut.extend(links));
    }

    /// Starts some requests at any members, within the time `longest`. A supervisor restarts members that have exited.
    pub(crate) async fn load(&self, longest: Duration) {
        const REQUESTS: u32 = 6;
        for _ in 0..REQUESTS {
            for id in self.hosts().filter(|id| self.has_exited(*id)) {
                self.crash([id], Crash::Kill).await;
                self.start(id).await;
            }
            match self.any_member() {
                Some(member) if rand::random_bool(0.6) => member.spawn(Member::write),
                Some(member) => member.spawn(Member::read),
                None => {}
            }
            sleep(rand::random_range(Duration::ZERO..longest / REQUESTS)).await;
        }
    }

    /// Asserts that some member acknowledges a write within ten election timeouts, after a leader whose disk hangs has
    /// handed over.
    pub(crate) async fn assert_writable(&self) {
        // A leader stays behind a slow link, as in etcd. A write then crosses that link.
        let crossings = self.network.longest_delay() * 4;
        let ids = self.ids().into_iter().filter(|id| !self.strays.lock().contains_key(id));
        let mut writers: FuturesUnordered<_> = ids
            .filter_map(|id| self.member(id))
            .map(|member| async move {
                let write = || member.propose(&[], deadline() + crossings);
                while timeout(ELECTION_TIMEOUT + crossings, write()).await != Ok(true) {
                    sleep(ELECTION_TIMEOUT / 10).await;
                }
            })
            .collect();
        // Without pre-votes, each candidate that cannot win costs further timeouts.
        let limit = if self.config.pre_vote { ELECTION_TIMEOUT * 10 } else { RECOVERY };
        let limit = limit + self.hand_over_time();
        let is_slow = self.network.longest_delay() > ELECTION_TIMEOUT;
        let written = timeout(limit + crossings * 2 * u32::from(is_slow), writers.next()).await;
        assert_eq!(
            written,
            Ok(Some(())),
            "liveness: a quorum takes no write: {:?}",
            self.statuses()
        );
    }

    /// The longest time that a leader stays whose disk hangs; zero if no disk does.
    pub(crate) fn hand_over_time(&self) -> Duration {
        let is_stalled = |member: &Member| member.disk.speeds().contains(&Speed::Stalled);
        ELECTION_TIMEOUT * if self.running.lock().values().any(is_stalled) { 17 } else { 0 }
    }

    pub(crate) fn statuses(&self) -> Vec<etcd_raft::Status> {
        self.running.lock().values().map(|member| member.raft.status()).collect()
    }

    /// Ends all faults of the network and the disks.
    pub(crate) fn heal(&self) {
        tracing::info!("heal");
        self.sync_times.lock().clear();
        self.network.change(|faults| *faults = Faults::default());
        for member in self.running.lock().values() {
            member.disk.log_speed.send_replace(Speed::Normal);
            member.disk.state_speed.send_replace(Speed::Normal);
        }
    }

    /// Ends all faults and starts all members, strays without their data. Asserts that each serves, and gets its vote.
    pub(crate) async fn recover(&self) {
        self.heal();
        let strays: BTreeSet<_> = self.strays.lock().keys().copied().collect();
        self.crash(strays.clone(), Crash::Kill).await;
        for id in &strays & &self.ids() {
            self.wipe(id);
            self.start_with(id, Flags::Existing).await;
        }
        let mut ids = BTreeSet::new();
        // A change of the members may still be committed.
        while ids != self.ids() {
            ids = self.ids();
            for id in &ids {
                self.start(*id).await;
            }
            for id in &ids {
                self.assert_serves(*id).await;
            }
        }
        let running: BTreeSet<_> = self.running.lock().keys().copied().collect();
        self.crash(&running - &ids, Crash::Kill).await;
    }

    /// Asserts that a running member soon serves and has its vote, unless it is removed.
    pub(crate) async fn assert_serves(&self, id: u64) {
        let member = self.member(id).expect("a running member");
        let serves = async {
            member.serves().await;
            member.raft.vote_given().await;
            while self
                .checker()
                .lock()
                .membership
                .members
                .get(&MemberId(id))
                .is_some_and(|it| it.is_learner && it.awaits_vote)
            {
                sleep(ELECTION_TIMEOUT / 10).await;
            }
        };
        tokio::select! {
            () = serves => {}
            () = member.raft.removed() => assert!(!self.ids().contains(&id), "{id} is a member"),
            () = sleep(RECOVERY) => if self.ids().contains(&id) {
                panic!("liveness: member {id} does not serve: {:?}", self.statuses());
            }
        }
    }
}

pub(crate) fn directory(id: u64) -> PathBuf {
    PathBuf::from(id.to_string())
}

pub(crate) fn open_state(id: u64) -> Storage {
    Storage::open(&directory(id).join("state"), StorageOptions::default()).expect("a state")
}

/// These members, all with a vote.
pub(crate) fn membership(ids: impl IntoIterator<Item = u64>) -> Membership {
    let member =
        |id| (MemberId(id), RaftMember { peer_urls: vec![url(id)], ..RaftMember::default() });
    Membership { members: ids.into_iter().map(member).collect(), ..Membership::default() }
}

/// Waits until a condition holds, and asserts that it soon does.
pub(crate) async fn eventually(what: &str, condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(timeout(RECOVERY, waiting).await.is_ok(), "liveness: not in time: {what}");
}
