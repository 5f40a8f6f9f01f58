//! One member loses a write that all had. Then members are absent, and need snapshots.
//!
//! The write is never gone from all members, and the members that had it are never stopped. The odd member is repaired,
//! unless a good one needs a snapshot before the three were compared. Then all serve, and an operator can still choose.

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_membership::MemberId;
use etcd_raft::Agreement;
use etcd_storage::{Batch, Storage, StorageOptions, Table};
use rand::seq::IteratorRandom as _;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, Config, Flags, eventually};
use crate::disk::Crash;
use crate::hash_chain::{HIDDEN_WRITE, PRECIOUS, VISIBLE_WRITE, precious};
use crate::member::{Member, deadline};
use crate::nemesis::choose;
use crate::process::{Simulator, run_new_seeds, setting};
use crate::scenarios::{PAIR, check};

const CONFIG: Config = Config { members: 3, snapshot_entries: 20, ..PAIR };
/// So many writes purge the entries that an absent member lacks.
const MANY_WRITES: u32 = 30;
/// After so long with all members, a difference that is left will stay.
const PATIENCE: Duration = Duration::from_secs(5);
const LIMIT: Duration = Duration::from_secs(30);

/// When the write is lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Moment {
    /// The members compare their checksums already.
    Running,
    /// All members then stop, and start without a checksum.
    BeforeMove,
    /// The members run a release without a checksum, and are then restarted one after the other.
    BeforeUpgrade,
}

/// What the odd member is at first.
#[derive(Debug, Clone, Copy)]
enum Role {
    Leader,
    Follower,
    Learner,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// All members serve the write.
    Repaired,
    /// A good member has got a snapshot, so only two states are left to compare. Both are served, and reported.
    Undecided,
    /// Both good members have got the odd one's snapshot, each while the other was absent.
    KeptAside,
}

struct Scenario {
    cluster: Cluster,
    moment: Moment,
    odd: u64,
    good: BTreeSet<u64>,
}

/// `ETCD_TEST_SEED` prints the trace of one seed, and `ETCD_TEST_ROUNDS` takes so many new seeds.
#[test]
fn a_write_that_a_majority_has_is_never_lost() {
    let simulator = Simulator::new(run());
    if let Some(seed) = setting("ETCD_TEST_SEED") {
        println!("{}", simulator.run(seed).assert_passed());
    } else if let Some(rounds) = setting("ETCD_TEST_ROUNDS") {
        let outcome = |trace: &str| trace.rsplit("ended ").next().unwrap_or("").trim().to_owned();
        run_new_seeds(&simulator, rounds, outcome);
    } else {
        (1..=12).for_each(|seed| drop(simulator.run(seed).assert_passed()));
    }
}

/// One good member has hashed its state, but is then too far behind for any entry at which the three could compare.
#[test]
fn a_member_that_needs_a_snapshot_outvotes_the_odd_one_first() {
    check(6, async {
        let scenario =
            Scenario::new(Moment::BeforeMove, choose([Role::Leader, Role::Follower])).await;
        let Scenario { cluster, odd, good, .. } = &scenario;
        cluster.checker().lock().has_difference = true;
        delete_row(&scenario.member(*odd), Table::Meta, PRECIOUS);
        scenario.stop_before_change(Vec::from_iter(cluster.ids())).await;
        cluster.start(*odd).await;
        for id in good {
            cluster.crash(good.clone(), Crash::Kill).await;
            cluster.start(*id).await;
            let is_undecided = || scenario.member(*id).raft.agreement() == Agreement::Undecided;
            eventually("the difference is found", is_undecided).await;
            cluster.assert_serves(*id).await;
            scenario.member(*id).storage.flush().expect("a writable state");
        }
        scenario.write(2 * MANY_WRITES).await;
        assert_eq!(scenario.settle().await, Outcome::Repaired);
        assert!(!cluster.checker().lock().snapshot_receivers.is_disjoint(good));
    });
}

async fn run() {
    let moment = choose([Moment::Running, Moment::BeforeMove, Moment::BeforeUpgrade]);
    let role = match rand::random_range(0..8) {
        0 => Role::Learner,
        1..=4 => Role::Leader,
        _ => Role::Follower,
    };
    let scenario = Scenario::new(moment, role).await;
    scenario.plant().await;
    for _ in 0..rand::random_range(0..=3) {
        scenario.absence().await;
    }
    let outcome = scenario.settle().await;
    for id in scenario.cluster.ids() {
        scenario.cluster.assert_serves(id).await;
    }
    scenario.assert_write_is_kept();
    let holders = scenario.running().into_iter().filter(has_write).count();
    if outcome == Outcome::Undecided {
        scenario.choose_write().await;
    }
    tracing::info!(?moment, ?outcome, holders, "ended");
}

fn delete_row(member: &Member, table: Table, key: &[u8]) {
    let mut batch = Batch::new();
    batch.delete(table, key);
    member.storage.commit(batch).and_then(|_| member.storage.flush()).expect("a writable state");
}

fn has_write(member: &Member) -> bool {
    precious(&member.storage).is_some()
}

fn has_kept_write(member: &Member) -> bool {
    let kept = Storage::open_to_read(&member.storage.kept_copy(), StorageOptions::default());
    kept.expect("a readable state").is_some_and(|kept| precious(&kept).is_some())
}

impl Scenario {
    /// Starts a cluster in which all members have the write.
    async fn new(moment: Moment, role: Role) -> Scenario {
        let cluster = Cluster::new(CONFIG).await;
        let odd = match role {
            Role::Leader => cluster.leader(),
            Role::Follower => cluster.leader() % 3 + 1,
            Role::Learner => cluster.add(true).await,
        };
        let is_visible = moment == Moment::Running || rand::random();
        let write = if is_visible { VISIBLE_WRITE } else { HIDDEN_WRITE };
        tracing::info!(odd, ?moment, is_visible);
        let leader = cluster.member(cluster.leader()).expect("it runs");
        assert!(leader.propose(write, deadline()).await);
        let good = &cluster.voters() - &[odd].into();
        let scenario = Scenario { cluster, moment, odd, good };
        eventually("all have the write", || scenario.running().iter().all(has_write)).await;
        scenario
    }

    fn running(&self) -> Vec<Member> {
        self.cluster.ids().into_iter().filter_map(|id| self.cluster.member(id)).collect()
    }

    fn member(&self, id: u64) -> Member {
        self.cluster.member(id).expect("it runs")
    }

    /// Stops members. Unless the write is lost while they compare, they have no checksum afterwards.
    async fn stop_before_change(&self, ids: Vec<u64>) {
        for id in ids.iter().filter(|_| self.moment != Moment::Running) {
            delete_row(&self.member(*id), Table::Raft, b"checksum");
        }
        self.cluster.crash(ids, Crash::Kill).await;
    }

    /// Takes the write from the odd member, in some runs while a good one is absent.
    async fn plant(&self) {
        let cluster = &self.cluster;
        if rand::random_bool(0.4) {
            self.stop_before_change(vec![choose(self.good.clone())]).await;
            self.load().await;
        }
        cluster.checker().lock().has_difference = true;
        cluster.checker().lock().snapshot_receivers.clear();
        delete_row(&self.member(self.odd), Table::Meta, PRECIOUS);
        if self.moment == Moment::Running {
            return;
        }
        let ids: Vec<_> = self.running().iter().map(|member| member.id).collect();
        self.stop_before_change(ids.clone()).await;
        if self.moment == Moment::BeforeUpgrade {
            *cluster.earlier_releases.lock() = 1.0;
            for id in &ids {
                cluster.start(*id).await;
            }
            *cluster.earlier_releases.lock() = 0.0;
            for id in ids {
                self.write(2).await;
                sleep(Duration::from_millis(500)).await;
                cluster.crash([id], Crash::Kill).await;
                cluster.start(id).await;
            }
        }
    }

    /// Runs all members but one for a while.
    async fn absence(&self) {
        let absent = choose(self.cluster.ids());
        self.cluster.crash([absent], choose([Crash::Kill, Crash::PowerCut])).await;
        for id in self.cluster.ids().into_iter().filter(|id| *id != absent) {
            self.cluster.start(id).await;
        }
        self.load().await;
    }

    async fn load(&self) {
        sleep(rand::random_range(Duration::ZERO..Duration::from_millis(1500))).await;
        self.write(choose([0, 2, 2, MANY_WRITES])).await;
    }

    /// Writes through any members that take requests.
    async fn write(&self, count: u32) {
        for _ in 0..count {
            self.supervise().await;
            let serving = self.running().into_iter().filter(|member| !member.raft.is_disputed());
            serving.choose(&mut rand::rng()).inspect(|member| member.spawn(Member::write));
            sleep(Duration::from_millis(30)).await;
        }
    }

    /// Checks that no good member refuses clients. Lets outvoted members rejoin without their data.
    async fn supervise(&self) {
        for member in self.running().iter().filter(|member| self.good.contains(&member.id)) {
            assert!(!member.raft.is_disputed(), "liveness: the odd member stops {}", member.id);
        }
        for id in self.cluster.ids().into_iter().filter(|id| self.cluster.has_exited(*id)) {
            assert!(
                !has_write(&self.member(id)),
                "safety: member {id} was outvoted with the write"
            );
            self.cluster.wipe_and_start(id, Flags::Existing).await;
        }
    }

    /// Starts all members, and waits until they have come as far as they can by themselves.
    async fn settle(&self) -> Outcome {
        for id in self.cluster.ids() {
            self.cluster.start(id).await;
        }
        let started = Instant::now();
        loop {
            self.write(1).await;
            sleep(Duration::from_millis(600)).await;
            self.supervise().await;
            match self.outcome() {
                Some(Outcome::Repaired) => return Outcome::Repaired,
                Some(outcome) if started.elapsed() > PATIENCE => return outcome,
                _ => {}
            }
            let statuses = self.cluster.statuses();
            assert!(
                started.elapsed() < LIMIT,
                "liveness: the majority does not serve: {statuses:?}"
            );
        }
    }

    /// `None` for a state that must not last.
    fn outcome(&self) -> Option<Outcome> {
        let all = self.running();
        let all_find = |agreement| all.iter().all(|member| member.raft.agreement() == agreement);
        let copies =
            self.cluster.checker().lock().snapshot_receivers.intersection(&self.good).count();
        match all.iter().filter(|member| has_write(member)).count() {
            holders if holders == all.len() => {
                all_find(Agreement::Agreed).then_some(Outcome::Repaired)
            }
            _ if !self.cluster.voters().contains(&self.odd) => None,
            0 => (copies == 2 && all_find(Agreement::Agreed)).then_some(Outcome::KeptAside),
            _ => (copies > 0 && all_find(Agreement::Undecided)).then_some(Outcome::Undecided),
        }
    }

    /// Does what doctor says: makes a member with the write the leader, and lets the others rejoin one at a time.
    async fn choose_write(&self) {
        let cluster = &self.cluster;
        let (holders, others): (Vec<_>, Vec<_>) =
            cluster.ids().into_iter().partition(|id| has_write(&self.member(*id)));
        let chosen = MemberId(choose(holders));
        let transferred =
            self.member(cluster.leader()).raft.transfer_leader(chosen, deadline()).await;
        assert_eq!(transferred, Ok(()));
        for id in others {
            cluster.wipe_and_start(id, Flags::Existing).await;
            cluster.assert_serves(id).await;
        }
        assert_eq!(self.settle().await, Outcome::Repaired);
    }

    fn assert_write_is_kept(&self) {
        let keeps = |id: &u64| has_write(&self.member(*id)) || has_kept_write(&self.member(*id));
        assert!(self.good.iter().any(keeps), "safety: the write is gone from all members");
        // Otherwise the majority may have confirmed the odd member just before, or the receiver ran an earlier release.
        if self.moment == Moment::BeforeMove {
            assert!(self.good.iter().all(keeps), "safety: a member has kept nothing aside");
        }
    }
}
