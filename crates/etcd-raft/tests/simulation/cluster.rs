//! Starts and crashes the members of a simulated cluster, and checks that they recover.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use etcd_membership::{ClusterId, MemberId};
use etcd_raft::{Membership, Options, Raft, RaftMember};
use etcd_storage::{Storage, StorageOptions};
use parking_lot::Mutex;
use rand::seq::IteratorRandom;
use tokio::time::{sleep, timeout};

use crate::checker::Checker;
use crate::disk::{Crash, Disk, Speed, Syncs};
use crate::hash_chain::HashChain;
use crate::member::Member;
use crate::network::{Faults, Network, url};

/// How long a member may take to serve again. A broken snapshot takes up to 10 s to be noticed, and
/// as long to be sent again.
const RECOVERY: Duration = Duration::from_secs(30);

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
}

/// The data of the members are in the working directory.
pub(crate) struct Cluster {
    pub(crate) config: Config,
    pub(crate) network: Network,
    pub(crate) checker: Arc<Mutex<Checker>>,
    running: Mutex<BTreeMap<u64, Member>>,
}

impl Cluster {
    /// Starts a new cluster, and waits until it serves.
    pub(crate) async fn new(config: Config) -> Cluster {
        tracing::info!(?config);
        let network = Network::new(config.latency);
        let cluster =
            Cluster { config, network, checker: Arc::default(), running: Mutex::default() };
        let member =
            |id| (MemberId(id), RaftMember { peer_urls: vec![url(id)], ..RaftMember::default() });
        let members = (1..=config.members).map(member).collect();
        let membership = Membership { members, ..Membership::default() };
        for id in 1..=config.members {
            cluster.start_with(id, Some(membership.clone())).await;
        }
        cluster.checker.lock().membership = membership;
        cluster.recover().await;
        cluster
    }

    /// The ids in the committed membership.
    pub(crate) fn ids(&self) -> BTreeSet<u64> {
        self.checker.lock().membership.members.keys().map(|id| id.0).collect()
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
        self.checker.lock().leader().expect("the cluster has served")
    }

    /// Starts a member unless it runs.
    pub(crate) async fn start(&self, id: u64) {
        if self.member(id).is_none() {
            self.start_with(id, None).await;
        }
    }

    async fn start_with(&self, id: u64, bootstrap: Option<Membership>) {
        tracing::info!(member = id, "start");
        let directory = PathBuf::from(id.to_string());
        let (disk, log) = Disk::open(&directory.join("log"), self.config.syncs);
        let storage =
            Storage::open(&directory.join("state"), StorageOptions::default()).expect("a state");
        let options = Options {
            member: MemberId(id),
            cluster: ClusterId(7),
            version: "simulated",
            bootstrap,
            log,
            connect: self.network.dialer(id),
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: Duration::from_secs(1),
            snapshot_entries: self.config.snapshot_entries,
            catch_up_entries: 2,
            pre_vote: self.config.pre_vote,
            max_learners: 1,
        };
        let checker = self.checker.clone();
        let machine = HashChain { member: id, storage: storage.clone(), checker: checker.clone() };
        let framed = self.config.is_framed.then(|| self.network.framed_dialer(id));
        let starting = Raft::start_simulated(options, machine, framed, disk.clone().executor());
        let raft = timeout(RECOVERY, starting).await.expect("a start in time").expect("a start");
        self.network
            .serve(id, raft.peer_routes().into_axum_router().merge(raft.peer_upgrade_route()));
        let member = Member { id, raft, disk, storage, checker };
        member.spawn(Member::monitor);
        self.running.lock().insert(id, member);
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
        std::fs::remove_dir_all(id.to_string()).expect("the member's directory");
    }

    /// Ends all faults of the network and the disks.
    pub(crate) fn heal(&self) {
        tracing::info!("heal");
        self.network.change(|faults| *faults = Faults::default());
        for member in self.running.lock().values() {
            member.disk.log_speed.send_replace(Speed::Normal);
            member.disk.state_speed.send_replace(Speed::Normal);
        }
    }

    /// Ends all faults and starts all members. Asserts that each serves, and gets its vote.
    pub(crate) async fn recover(&self) {
        self.heal();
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
        };
        tokio::select! {
            () = serves => {}
            () = member.raft.removed() => assert!(!self.ids().contains(&id), "{id} is a member"),
            () = sleep(RECOVERY) => if self.ids().contains(&id) {
                let all: Vec<_> = self.running.lock().values().map(|member| member.raft.status()).collect();
                panic!("liveness: member {id} does not serve: {all:?}");
            }
        }
    }
}
