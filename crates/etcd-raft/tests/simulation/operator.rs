//! What operators do to data directories and flags, by mistake or to recover. Each act begins with a healthy
//! cluster, and asserts what must follow from it.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use etcd_membership::{Change, Member, MemberId};
use etcd_raft::{Applied, HardState, Identity, LogImport, Position};
use etcd_storage::{Log, LogOptions};
use parking_lot::Mutex;
use tokio::time::sleep;

use crate::checker::Checker;
use crate::cluster::{CLUSTER, Cluster, Flags, directory, eventually, membership, open_state};
use crate::disk::Crash;
use crate::hash_chain;
use crate::member::deadline;
use crate::network::url;

/// Long enough for members of different histories to meet, and for each side to hold elections.
const MEETING: Duration = Duration::from_secs(4);

/// The state that a restore gives to its members.
struct Snapshot {
    applied: Applied,
    hash: u64,
}

impl Snapshot {
    fn of(voters: &BTreeSet<u64>) -> Snapshot {
        let mut applied = Applied::default();
        applied.position = Position { term: 1, index: voters.len() as u64 };
        applied.membership = membership(voters.clone());
        applied.membership.position = applied.position;
        Snapshot { applied, hash: rand::random() }
    }

    /// The checker of the history that begins with this state.
    fn checker(&self) -> Arc<Mutex<Checker>> {
        Arc::new(Mutex::new(Checker::restored(&self.applied, self.hash)))
    }

    /// Writes the directory of a member.
    fn restore(&self, id: u64) {
        let Snapshot { applied, hash } = self;
        hash_chain::restore(&open_state(id), applied, *hash);
        let log = Log::open(&directory(id).join("log"), &LogOptions::default()).expect("a log");
        let identity = Identity { member: MemberId(id), cluster: CLUSTER };
        let state = HardState { term: 1, vote: MemberId(0), commit: applied.position };
        let import = LogImport::begin(&log, identity, applied.position).expect("a new log");
        import.finish(state).expect("a writable log");
        log.write(etcd_raft::mark_restored(&log, *hash)).expect("a writable log");
    }
}

impl Cluster {
    /// Adds a member and starts it.
    pub(crate) async fn add(&self, is_learner: bool) -> u64 {
        let id = self.new_id();
        let member = Member { is_learner, ..Member::unstarted(MemberId(id), vec![url(id)]) };
        self.change(Change::Add(member)).await;
        self.start(id).await;
        self.assert_serves(id).await;
        id
    }

    pub(crate) async fn change(&self, change: Change) {
        let leader = self.member(self.leader()).expect("it runs");
        leader.raft.change_members(change, deadline()).await.expect("liveness: a change");
    }

    pub(crate) async fn grow_to(&self, members: usize) {
        while self.ids().len() < members {
            self.add(false).await;
        }
        self.recover().await;
    }

    /// Starts a member on an empty directory.
    pub(crate) async fn wipe_and_start(&self, id: u64, flags: Flags) {
        self.crash([id], Crash::Kill).await;
        self.wipe(id);
        self.start_with(id, flags).await;
    }

    /// Wipes the first member of a grown cluster, which starts with its original flags while no other can reach it.
    pub(crate) async fn found_again_in_isolation(&self) {
        self.cut(|from, to| from == 1 || to == 1);
        self.crash([1], Crash::Kill).await;
        self.wipe(1);
        self.set_stray(1, Arc::default());
        self.start_with(1, Flags::Original).await;
        self.load(MEETING).await;
        self.assert_writable().await;
        self.heal();
        eventually("the second cluster ends", || self.has_exited(1)).await;
    }

    /// Puts the disks of followers back to an earlier copy. Returns when they know, or have caught up.
    pub(crate) async fn roll_back(&self, ids: &BTreeSet<u64>, outage: Duration) {
        for &id in ids {
            self.crash([id], Crash::Kill).await;
            copy(&id.to_string(), &format!("{id}.old"));
            self.start(id).await;
        }
        self.recover().await;
        sleep(Duration::from_millis(300)).await;
        let (ids, committed) = (ids - &[self.leader()].into(), self.checker().lock().committed());
        self.crash(ids.clone(), Crash::Kill).await;
        sleep(outage).await;
        for &id in &ids {
            copy(&format!("{id}.old"), &id.to_string());
            self.start(id).await;
        }
        for member in ids.iter().filter_map(|id| self.member(*id)) {
            let knows =
                || member.raft.is_rejoining() || member.raft.status().applied.index >= committed;
            eventually("a member notices its old data", knows).await;
        }
        // The status reaches the disk.
        sleep(Duration::from_millis(20)).await;
    }

    /// Starts a follower once without its volume, while the quorum needs it.
    pub(crate) async fn start_unmounted(&self, id: u64) {
        let (voters, leader) = (self.voters(), self.leader());
        let others = voters.iter().filter(|other| ![id, leader].contains(other));
        self.crash(others.copied().take((voters.len() - 1) / 2).chain([id]), Crash::Kill).await;
        copy(&id.to_string(), "volume");
        self.wipe_and_start(id, Flags::Existing).await;
        self.load(MEETING).await;
        self.crash([id], Crash::Kill).await;
        copy("volume", &id.to_string());
        self.start(id).await;
        self.assert_writable().await;
    }

    /// Starts a host on a copy of another member's directory for a while.
    pub(crate) async fn start_on_copy(&self, host: u64, original: u64) {
        self.crash([host, original], Crash::Kill).await;
        copy(&original.to_string(), &host.to_string());
        self.start(original).await;
        self.assert_serves(original).await;
        self.start_with(host, Flags::DirectoryOf(original)).await;
        self.load(MEETING).await;
        self.assert_writable().await;
        self.wipe_and_start(host, Flags::Existing).await;
    }

    /// Runs a copy of a member's directory on a further host. Once it is refused, the members of `down` go down for a while.
    pub(crate) async fn run_copy_beside(&self, original: u64, down: &BTreeSet<u64>) {
        let host = self.new_id();
        self.crash([original], Crash::Kill).await;
        copy(&original.to_string(), &host.to_string());
        self.start(original).await;
        self.assert_serves(original).await;
        self.start_with(host, Flags::DirectoryOf(original)).await;
        let process = self.member(host).expect("it runs");
        let committed = process.raft.status().committed;
        let refuses =
            |id| self.member(id).is_some_and(|it| it.raft.refuses_copy_of(MemberId(original)));
        eventually("a refusal", || self.ids().into_iter().any(refuses)).await;
        self.crash(down.clone(), Crash::Kill).await;
        self.load(MEETING * 2).await;
        for id in down {
            self.start(*id).await;
        }
        self.assert_serves(original).await;
        assert!(!process.clone().write().await, "safety: a copy has acknowledged a write");
        let status = process.raft.status();
        assert_eq!(
            (status.committed, status.leader),
            (committed, None),
            "safety: a copy takes part"
        );
        drop(process);
        self.crash([host], Crash::Kill).await;
    }

    /// Restores a snapshot on some voters while the others run. The side with a quorum is the cluster afterwards.
    pub(crate) async fn restore(&self, ids: &BTreeSet<u64>) {
        let all = self.voters();
        let snapshot = Snapshot::of(&all);
        let restored = snapshot.checker();
        self.crash(ids.clone(), Crash::Kill).await;
        let has_quorum = ids.len() > all.len() / 2;
        if has_quorum {
            self.begin_history(restored.clone(), ids);
        }
        for &id in ids {
            self.wipe(id);
            snapshot.restore(id);
            if !has_quorum {
                self.set_stray(id, restored.clone());
            }
            self.start(id).await;
        }
        self.assert_writable().await;
        self.load(MEETING).await;
        self.assert_writable().await;
    }

    /// Restores a snapshot of all voters on the first one only. The others start empty, as members that join.
    pub(crate) async fn restore_first_and_wipe_the_others(&self) {
        let all = self.voters();
        let snapshot = Snapshot::of(&all);
        self.crash(all.clone(), Crash::Kill).await;
        self.begin_history(snapshot.checker(), &all);
        all.iter().for_each(|id| self.wipe(*id));
        snapshot.restore(*all.first().expect("a voter"));
        for id in all {
            self.start(id).await;
        }
    }

    /// Forces a new cluster of a member that is behind. The others of `down` start only afterwards.
    pub(crate) async fn force(&self, id: u64, down: &BTreeSet<u64>) {
        let (old, others) = (self.checker(), &self.ids() - &[id].into());
        self.crash([id], Crash::Kill).await;
        self.load(Duration::from_millis(500)).await;
        self.crash(down.clone(), Crash::Kill).await;
        let applied = Applied::load(&open_state(id)).expect("a readable state").position;
        let fork = old.lock().fork(applied.index);
        self.begin_history(Arc::new(Mutex::new(fork)), &[id].into());
        self.start_with(id, Flags::ForceNewCluster).await;
        self.assert_writable().await;
        let running = &others - down;
        eventually("the others are removed", || running.iter().all(|id| self.has_exited(*id)))
            .await;
        self.crash(running, Crash::Kill).await;
        old.lock().is_ended = true;
        for id in &others {
            self.start(*id).await;
        }
        self.load(MEETING).await;
        self.recover().await;
        self.grow_to(others.len().min(2) + 1).await;
    }

    /// Promotes a new learner. Then as many voters die as the members that the cluster lists tolerate.
    pub(crate) async fn promote_and_fail(&self) {
        let old = self.voters();
        let learner = (&self.ids() - &old).pop_first();
        let learner = match learner {
            Some(learner) => learner,
            None => self.add(true).await,
        };
        self.change(Change::Promote(MemberId(learner))).await;
        let voters = self.voters();
        assert!(voters.contains(&learner), "safety: a promoted member has no vote");
        self.crash(old.iter().copied().take(old.len() / 2), Crash::Kill).await;
        self.assert_writable().await;
    }
}

pub(crate) fn copy(from: &str, to: &str) {
    // It may not exist.
    let _ = fs::remove_dir_all(to);
    let mut command = Command::new("cp");
    command.env_remove("LD_PRELOAD").args(["-a", "--sparse=always", from, to]);
    assert!(command.status().expect("cp").success());
}
