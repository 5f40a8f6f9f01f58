//! The cluster to take over: a real etcd that runs under load and is then killed.

use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb as pb;
use etcd_tests::churn::{self, Trace};
use etcd_tests::history::Record;
use etcd_tests::wait::eventually;
use etcd_tests::{Churn, Client, Cluster, ClusterConfig, History, Release, Signal, ports};
use pb::alarm_request::AlarmAction;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{Rng, RngExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tonic::Code;

/// The prefix of the keys that are put exactly once.
pub(crate) const PREFIX: &str = "once/";

/// A lease that the workload does not touch, and its key.
pub(crate) const LEASE: i64 = 77;
pub(crate) const LEASED_KEY: &str = "leased";

/// How often a hundred keys are put. etcd compacts a thousand revisions per batch, and then pauses.
const OVERWRITES: usize = 50;

/// The directory that holds the data of all members, so that it can be copied at once.
pub(crate) const ORIGINAL_DIR: &str = "original";

/// The longest sleep between two kills, used when the test does not wait for puts.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Clone)]
pub(crate) struct ClusterSpec {
    pub(crate) release: Release,
    pub(crate) voters: usize,
    /// Whether an extra member is prepared for [`SourceCluster::add_learner`].
    pub(crate) has_learner: bool,
    /// Whether the WAL is outside the data directory.
    pub(crate) has_wal_dir: bool,
    pub(crate) flags: Vec<&'static str>,
}

impl ClusterSpec {
    /// A cluster of `voters` members that take snapshots often.
    pub(crate) fn new(release: Release, voters: usize) -> ClusterSpec {
        let flags = vec!["--snapshot-count=100"];
        ClusterSpec { release, voters, has_learner: false, has_wal_dir: false, flags }
    }
}

/// A running etcd cluster under load.
pub(crate) struct SourceCluster {
    pub(crate) cluster: Cluster,
    spec: ClusterSpec,
    history: History,
    churn: Churn,
}

/// The cluster and its clients' records after all members were killed.
pub(crate) struct KilledCluster {
    pub(crate) cluster: Cluster,
    pub(crate) spec: ClusterSpec,
    /// The keys that were put once.
    pub(crate) record: Record,
    /// The trace of the churn client, which changed other keys.
    pub(crate) trace: Trace,
}

impl SourceCluster {
    /// Starts a cluster and its clients.
    pub(crate) fn start(spec: ClusterSpec, random: &mut StdRng) -> SourceCluster {
        let cluster = start(&spec);
        populate(&cluster.members[0].client());
        if spec.voters == 1 {
            change_members(&cluster);
        }
        let voters = &cluster.client_urls()[..spec.voters];
        let history = History::start(voters, 2, PREFIX);
        let churn = Churn::start(voters, random.next_u64());
        SourceCluster { cluster, spec, history, churn }
    }

    /// Waits for `puts` more acknowledged puts.
    pub(crate) fn wait_for_puts(&self, puts: usize) {
        self.history.wait_for_more(puts);
    }

    /// Makes the members start a new WAL file, which they do after 64 MB.
    pub(crate) fn fill_log(&self) {
        let client = self.cluster.members[0].client();
        let value = "x".repeat(1 << 20);
        for _ in 0..64 {
            client.put("large", &value).expect("a put");
        }
    }

    /// Adds the last member as a learner, and starts it.
    pub(crate) fn add_learner(&mut self) {
        let client = self.cluster.members[0].client();
        let all_members = self.cluster.initial_cluster();
        let learner = self.cluster.members.last_mut().expect("there are members");
        // Members are only added once all have been connected for five seconds.
        eventually("a learner", || client.add_learner(&learner.peer_url).ok());
        learner.set_flag("--initial-cluster", &all_members);
        learner.set_flag("--initial-cluster-state", "existing");
        learner.start();
    }

    /// Promotes the learner, which must be serving.
    pub(crate) fn promote_learner(&mut self) {
        let learner = self.cluster.members.last().expect("there are members");
        let id = learner.id();
        let client = self.cluster.members[0].client();
        eventually("one more voter", || client.promote_member(id).ok());
        self.spec.voters += 1;
    }

    /// Kills the running members under load, each at a different time. Just before that, a NOSPACE
    /// alarm rejects some puts and a compaction starts.
    pub(crate) fn kill(mut self, random: &mut StdRng) -> KilledCluster {
        let members = self.cluster.members.iter().enumerate();
        let mut running: Vec<usize> =
            members.filter(|(_, member)| member.is_started()).map(|(index, _)| index).collect();
        let voter = running[0];
        cause_rejected_puts(&self.cluster.members[voter].client());
        compact(&self.cluster.members[voter].client(), random);
        running.shuffle(random);
        while !running.is_empty() {
            let voters = running.iter().filter(|&&index| index < self.spec.voters).count();
            if voters > self.spec.voters / 2 && random.random_bool(0.5) {
                self.wait_for_puts(random.random_range(1..200));
            } else {
                // The sleep only randomizes the time of the kill.
                std::thread::sleep(LONGEST_PAUSE.mul_f64(random.random()));
            }
            let victim = running.pop().expect("a running member");
            self.cluster.members[victim].stop(Signal::KILL);
        }
        let (record, trace) = (self.history.finish(), self.churn.finish());
        KilledCluster { cluster: self.cluster, spec: self.spec, record, trace }
    }
}

impl KilledCluster {
    /// Returns the newest revision that a response proves to be committed.
    pub(crate) fn revision(&self) -> i64 {
        let newest = self.record.tried.values().flatten().max();
        self.trace.revision.max(*newest.expect("a put was acknowledged"))
    }

    pub(crate) fn wal_dir(&self, index: usize) -> PathBuf {
        let data_dir = &self.cluster.members[index].data_dir;
        if self.spec.has_wal_dir { wal_dir(data_dir) } else { data_dir.join("member/wal") }
    }
}

/// A separate WAL directory is next to the data directory.
fn wal_dir(data_dir: &Path) -> PathBuf {
    data_dir.with_extension("wal")
}

/// Starts the voters.
pub(crate) fn start(spec: &ClusterSpec) -> Cluster {
    let size = spec.voters + usize::from(spec.has_learner);
    let config = spec
        .flags
        .iter()
        .fold(ClusterConfig::loopback(size).default_timeouts(), |config, flag| config.flag(flag));
    let mut cluster = Cluster::prepare(&config);
    let directory = cluster.home.path().join(ORIGINAL_DIR);
    std::fs::create_dir(&directory).expect("a directory");
    let all_members = cluster.initial_cluster();
    let voters = all_members.split(',').take(spec.voters).collect::<Vec<_>>().join(",");
    for member in &mut cluster.members {
        member.program = Some(spec.release.server());
        member.data_dir = directory.join(&member.name);
        let data_dir = member.data_dir.to_string_lossy().into_owned();
        member.set_flag("--data-dir", &data_dir);
        if spec.has_wal_dir {
            member.set_flag("--wal-dir", &wal_dir(&member.data_dir).to_string_lossy());
        }
        member.set_flag("--initial-cluster", &voters);
    }
    for member in &mut cluster.members[..spec.voters] {
        member.start();
    }
    for member in &cluster.members[..spec.voters] {
        member.wait_until_ready();
    }
    cluster
}

/// Leaves membership changes in the log: adds and removes a learner, and updates a peer URL.
fn change_members(cluster: &Cluster) {
    let member = &cluster.members[0];
    let client = member.client();
    let url = format!("http://127.0.0.1:{}", ports::free());
    let added = client.add_learner(&url).expect("a learner that never starts");
    client.remove_member(added.member.expect("the new member").id).expect("a removal");
    let id = member.id();
    client.update_member(id, &member.peer_url).expect("an update");
}

/// Creates users, roles and a lease that never change, and enough revisions for a compaction to
/// take a while.
pub(crate) fn populate(client: &Client) {
    let permission = |key: &str, range_end: &str, kind| {
        let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
        Permission { perm_type: kind, key, range_end }
    };
    client.add_role("reader", permission("a", "c", 0)).expect("a role");
    client.add_role("writer", permission("k", "", 2)).expect("a role");
    for user in ["ann", "ben"] {
        client.add_user(user, "a password").expect("a user");
    }
    client.grant_role("ann", "writer").expect("a grant");
    client.grant_role("ann", "reader").expect("a grant");
    client.grant(LEASE, 3600).expect("a lease");
    client.put_leased(LEASED_KEY, "as long as its lease", LEASE).expect("a put");
    let put = |number| churn::put(&format!("often/{number}"), "");
    let puts = pb::TxnRequest { success: (0..100).map(put).collect(), ..Default::default() };
    for _ in 0..OVERWRITES {
        client.txn(puts.clone()).expect("puts");
    }
}

/// Leaves entries in the log that had no effect.
fn cause_rejected_puts(client: &Client) {
    let member_id = client.status().expect("it runs").header.unwrap_or_default().member_id;
    let alarm = pb::AlarmType::Nospace.into();
    let set_alarm = |action: AlarmAction| {
        client.alarm(pb::AlarmRequest { action: action.into(), member_id, alarm })
    };
    set_alarm(AlarmAction::Activate).expect("an alarm");
    let failure = client.put("refused", "").expect_err("there is no space");
    assert_eq!(failure.code, Code::ResourceExhausted, "{failure}");
    set_alarm(AlarmAction::Deactivate).expect("no alarm");
}

/// Starts a compaction, which continues after the response.
fn compact(client: &Client, random: &mut StdRng) {
    let newest = client.put("compacted", "").expect("a put");
    let revision = newest - random.random_range(0..newest / 2);
    client.compact(pb::CompactionRequest { revision, physical: false }).expect("a compaction");
}
