//! One member loses a write that all had. Then members are absent, and need snapshots.
//!
//! The write is never gone from all members, and no member that has it is outvoted. The members that have it serve by
//! themselves, unless one of them needs a snapshot before the three were compared: then an operator can still choose.

use std::collections::BTreeSet;
use std::time::Duration;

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
use crate::scenarios::PAIR;

const CONFIG: Config = Config { members: 3, snapshot_entries: 20, ..PAIR };
/// So many writes purge the entries that an absent member lacks.
const MANY_WRITES: u32 = 30;
/// After so long with all members, one that is still behind waits for a snapshot.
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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// All members serve the write.
    Repaired,
    /// The others serve the write. The odd member keeps its data, and refuses clients.
    Outnumbered,
    /// A good member gets no snapshot, since the other two differ.
    Undecided,
    /// A good member has become a copy of the odd one. Each member that has the write refuses clients.
    Copied,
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

async fn run() {
    let scenario = Scenario::new().await;
    scenario.plant().await;
    for _ in 0..rand::random_range(0..=3) {
        scenario.absence().await;
    }
    let outcome = scenario.settle().await;
    match outcome {
        Outcome::Repaired | Outcome::Outnumbered => scenario.assert_good_members_serve().await,
        Outcome::Undecided => scenario.choose_good_members().await,
        Outcome::Copied => scenario.assert_write_is_kept(),
    }
    tracing::info!(moment = ?scenario.moment, ?outcome, "ended");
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
    async fn new() -> Scenario {
        let cluster = Cluster::new(CONFIG).await;
        let odd = match rand::random_range(0..8) {
            0 => cluster.add(true).await,
            1..=4 => cluster.leader(),
            _ => cluster.leader() % 3 + 1,
        };
        let moment = choose([Moment::Running, Moment::BeforeMove, Moment::BeforeUpgrade]);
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

    /// Writes as far as servers would: a disputed member refuses clients, and without a majority an alarm stops all.
    async fn write(&self, count: u32) {
        for _ in 0..count {
            self.supervise().await;
            let running = self.running();
            if running.iter().all(|member| member.raft.agreement() != Agreement::Disputed) {
                let serving = running.iter().filter(|member| !member.raft.is_disputed());
                serving.choose(&mut rand::rng()).inspect(|member| member.spawn(Member::write));
            }
            drop(running);
            sleep(Duration::from_millis(30)).await;
        }
    }

    /// Lets outvoted members rejoin without their data.
    async fn supervise(&self) {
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
        let (all, odd) = (self.running(), self.member(self.odd));
        let good = || all.iter().filter(|member| self.good.contains(&member.id));
        let serves = |it: &Member| has_write(it) && it.raft.agreement() == Agreement::Agreed;
        let committed = self.cluster.checker().lock().committed();
        let is_behind = |member: &Member| member.raft.status().applied.index < committed;
        let has_copy = !self.cluster.checker().lock().snapshot_receivers.is_disjoint(&self.good);
        if all.iter().all(serves) {
            Some(Outcome::Repaired)
        } else if !self.cluster.voters().contains(&self.odd) {
            None
        } else if has_copy && good().all(serves) && odd.raft.is_disputed() {
            Some(Outcome::Outnumbered)
        } else if good().all(has_write) {
            let is_disputed = self.member(self.cluster.leader()).raft.is_disputed();
            (is_disputed && good().any(is_behind)).then_some(Outcome::Undecided)
        } else {
            let mut holders = all.iter().filter(|member| has_write(member));
            holders.all(|member| member.raft.is_disputed()).then_some(Outcome::Copied)
        }
    }

    async fn assert_good_members_serve(&self) {
        for id in &self.good {
            self.cluster.assert_serves(*id).await;
            let member = self.member(*id);
            assert!(has_write(&member) && !member.raft.is_disputed(), "{id} does not serve it");
        }
    }

    /// Does what the manual says: stops the odd member, restarts the others, and lets the odd one rejoin.
    async fn choose_good_members(&self) {
        self.cluster.crash(self.cluster.ids(), Crash::Kill).await;
        for id in &self.good {
            self.cluster.start(*id).await;
        }
        self.assert_good_members_serve().await;
        self.cluster.wipe_and_start(self.odd, Flags::Existing).await;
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
