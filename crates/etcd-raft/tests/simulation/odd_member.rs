//! One member loses a write that all had. Then members are absent, and need snapshots.
//!
//! The write is never gone from all members, and the members that had it are never stopped. The odd member is repaired,
//! unless a good one needs a snapshot before the three were compared. Then all serve, and an operator can still choose.
//! A member that has the write and knows of the difference keeps it, unless the quorum needs that member.

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_membership::MemberId;
use etcd_raft::Agreement;
use etcd_storage::{Batch, KeepReason, KeptCopy, Storage, StorageOptions, Table};
use parking_lot::Mutex;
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
    /// As before, but one of the two needs a snapshot too. It keeps its state and stays behind, while the others serve.
    HeldBack(u64),
    /// Both good members have got the odd one's snapshot: before they knew of the difference, or for the quorum.
    KeptAside,
}

struct Scenario {
    cluster: Cluster,
    moment: Moment,
    odd: u64,
    good: BTreeSet<u64>,
    /// The good members that have reported the difference while they had the write.
    witnesses: Mutex<BTreeSet<u64>>,
    /// The member that was absent last.
    absent: Mutex<Option<u64>>,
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
        scenario.overfill_logs().await;
        assert_eq!(scenario.settle().await, Outcome::Repaired);
        assert!(!cluster.checker().lock().snapshot_receivers.is_disjoint(good));
    });
}

/// The odd member and a good one cannot tell which is right. The third is absent meanwhile, and needs no snapshot.
#[test]
fn the_log_is_kept_until_the_third_member_has_decided() {
    check(4, async {
        let scenario = Scenario::new(Moment::Running, choose([Role::Leader, Role::Follower])).await;
        let third = choose(scenario.good.clone());
        scenario.run_without(third).await;
        scenario.dispute().await;
        scenario.write(3 * MANY_WRITES).await;
        assert_eq!(scenario.settle().await, Outcome::Repaired);
        assert!(!scenario.cluster.checker().lock().snapshot_receivers.contains(&third));
    });
}

/// The other good member is a copy of the odd one, which leads.
#[test]
fn the_last_good_member_catches_up_without_a_snapshot() {
    check(4, async {
        let (scenario, last, copy) = Scenario::with_last_good_member().await;
        scenario.run_without(last).await;
        scenario.write(3 * MANY_WRITES).await;
        // The copy must have kept its log too, and each restart must leave the difference known.
        scenario.cluster.crash([scenario.odd, copy], Crash::Kill).await;
        scenario.run_without(choose([scenario.odd, copy])).await;
        scenario.cluster.assert_serves(last).await;
        assert_eq!(scenario.settle().await, Outcome::Undecided);
        assert!(has_write(&scenario.member(last)));
    });
}

#[test]
fn the_last_good_member_gets_a_snapshot_only_if_the_quorum_needs_it() {
    check(3, async {
        let (scenario, last, copy) = Scenario::with_last_good_member().await;
        let (cluster, odd) = (&scenario.cluster, scenario.odd);
        scenario.run_without(last).await;
        scenario.overfill_logs().await;
        cluster.start(last).await;
        for _ in 0..30 {
            cluster.assert_writable().await;
            sleep(Duration::from_secs(1)).await;
        }
        assert!(has_write(&scenario.member(last)));
        assert_eq!(scenario.settle().await, Outcome::HeldBack(last));

        scenario.run_without(choose([odd, copy])).await;
        cluster.assert_writable().await;
        assert_eq!(scenario.settle().await, Outcome::KeptAside);
        assert_eq!(kept_write(&scenario.member(last)), Some(KeepReason::Disputed));
    });
}

/// The leader has applied nothing since the move, so its snapshot does not say whose state it is.
#[test]
fn a_copy_is_no_witness_after_a_power_cut() {
    check(4, async {
        let scenario = Scenario::new(Moment::BeforeMove, Role::Leader).await;
        let Scenario { cluster, odd, good, .. } = &scenario;
        let [last, copy] = Vec::from_iter(good.clone())[..] else { panic!("two") };
        scenario.stop_before_change(vec![copy]).await;
        scenario.write(2 * MANY_WRITES).await;
        cluster.checker().lock().has_difference = true;
        delete_row(&scenario.member(*odd), Table::Meta, PRECIOUS);
        scenario.stop_before_change(vec![*odd, last]).await;
        scenario.run_without(last).await;
        cluster.assert_serves(copy).await;
        cluster.crash([copy], Crash::PowerCut).await;
        assert_eq!(scenario.settle().await, Outcome::Undecided);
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
    for _ in 0..rand::random_range(0..=4) {
        scenario.absence().await;
    }
    let outcome = scenario.settle().await;
    for id in scenario.cluster.ids().into_iter().filter(|id| outcome != Outcome::HeldBack(*id)) {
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

/// Why a member has kept a state with the write aside.
fn kept_write(member: &Member) -> Option<KeepReason> {
    let has_write = |copy: &KeptCopy| {
        let kept = Storage::open_to_read(&copy.path, StorageOptions::default());
        kept.expect("a readable state").is_some_and(|kept| precious(&kept).is_some())
    };
    member.storage.kept_copies().into_iter().find(has_write).map(|copy| copy.reason)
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
        let (witnesses, absent) = Default::default();
        let scenario = Scenario { cluster, moment, odd, good, witnesses, absent };
        eventually("all have the write", || scenario.running().iter().all(has_write)).await;
        scenario
    }

    /// Lets the odd leader and its copy differ from the last good member. Returns that one, and the copy.
    async fn with_last_good_member() -> (Scenario, u64, u64) {
        let scenario = Scenario::new(Moment::Running, Role::Leader).await;
        let [last, copy] = Vec::from_iter(scenario.good.clone())[..] else { panic!("two") };
        scenario.run_without(copy).await;
        scenario.write(2 * MANY_WRITES).await;
        scenario.dispute().await;
        assert_eq!(scenario.settle().await, Outcome::Undecided);
        assert!(!has_write(&scenario.member(copy)));
        (scenario, last, copy)
    }

    /// Takes the write from the odd member while a good one is absent, and waits until the other has noticed.
    async fn dispute(&self) {
        self.cluster.checker().lock().has_difference = true;
        delete_row(&self.member(self.odd), Table::Meta, PRECIOUS);
        self.cluster.assert_writable().await;
        let is_undecided = |member: &Member| member.raft.agreement() == Agreement::Undecided;
        eventually("the difference is found", || self.running().iter().all(is_undecided)).await;
    }

    /// Writes more than the running members have room to keep.
    async fn overfill_logs(&self) {
        self.running().iter().for_each(|member| member.raft.set_free_bytes(32 << 20));
        self.cluster.assert_writable().await;
        for _ in 0..6 {
            self.member(self.cluster.leader()).fill_a_message().await;
        }
        self.write(MANY_WRITES).await;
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
            *cluster.without_checksum.lock() = 1.0;
            for id in &ids {
                cluster.start(*id).await;
            }
            *cluster.without_checksum.lock() = 0.0;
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
        self.run_without(choose(self.cluster.ids())).await;
        self.load().await;
    }

    async fn run_without(&self, absent: u64) {
        self.check_witnesses();
        *self.absent.lock() = Some(absent);
        self.cluster.crash([absent], choose([Crash::Kill, Crash::PowerCut])).await;
        for id in self.cluster.ids().into_iter().filter(|id| *id != absent) {
            self.cluster.start(id).await;
        }
    }

    /// Checks that a snapshot has taken the write from no member that knew of the difference, unless another was absent.
    fn check_witnesses(&self) {
        let witnesses = &mut *self.witnesses.lock();
        for member in self.running().iter().filter(|member| self.good.contains(&member.id)) {
            if has_write(member) && member.raft.agreement().has_difference() {
                witnesses.insert(member.id);
            } else if !has_write(member) && witnesses.remove(&member.id) {
                let was_needed = self.absent.lock().is_some_and(|absent| absent != member.id);
                assert!(was_needed, "safety: a snapshot has replaced the witness {}", member.id);
                assert!(kept_write(member).is_some(), "safety: {} has kept nothing", member.id);
            }
        }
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
        self.check_witnesses();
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
                Some(Outcome::HeldBack(_)) if started.elapsed() < LIMIT / 2 => {}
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
            _ if copies == 0 || !all_find(Agreement::Undecided) => None,
            _ => {
                let applied = |member: &Member| member.raft.status().applied.index;
                let last = all.iter().map(applied).max()?;
                match all.iter().find(|member| applied(member) < last) {
                    Some(behind) if behind.raft.has_copied_state() => None,
                    Some(behind) => Some(Outcome::HeldBack(behind.id)),
                    None => Some(Outcome::Undecided),
                }
            }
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
        let keeps =
            |id: &u64| has_write(&self.member(*id)) || kept_write(&self.member(*id)).is_some();
        assert!(self.good.iter().any(keeps), "safety: the write is gone from all members");
        // Otherwise the majority may have confirmed the odd member just before, or the receiver kept no checksum.
        if self.moment == Moment::BeforeMove {
            assert!(self.good.iter().all(keeps), "safety: a member has kept nothing aside");
        }
    }
}
