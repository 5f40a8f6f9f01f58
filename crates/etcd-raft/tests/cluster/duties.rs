//! What a program may forget or mix up, on a cluster of one member.

use std::path::Path;

use etcd_membership::{ClusterId, MemberId};
use etcd_raft::{
    Applied, Entry, Error, Identity, Membership, Options, Raft, StateMachine, StateMachineError,
};
use etcd_storage::{Batch, Log, LogOptions, Storage, StorageOptions, Table};
use etcd_transport::{DialOptions, Dialer};

use crate::register::default_deadline;

const OWN: Identity = Identity { member: MemberId(1), cluster: ClusterId(7) };

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Habit {
    Saves,
    NeverSaves,
    /// It commits nothing for a batch that changes nothing.
    SkipsIdleBatches,
    CommitsTwice,
}

/// Counts the commands `count`, and replies with the number.
struct Counter(Storage, Habit);

impl StateMachine for Counter {
    type Reply = u8;

    fn storage(&self) -> &Storage {
        &self.0
    }

    fn apply(
        &mut self,
        entries: &[Entry],
        applied: &Applied,
    ) -> Result<Vec<u8>, StateMachineError> {
        let before = self.0.get(Table::Meta, b"count")?.map_or(0, |it| it[0]);
        let mut count = before;
        let replies = entries.iter().flat_map(Entry::proposals).map(|proposal| {
            count += u8::from(proposal.command == "count");
            count
        });
        let replies = replies.collect();
        let mut batch = Batch::new();
        batch.put(Table::Meta, b"count", &[count]);
        match self.1 {
            Habit::SkipsIdleBatches if count == before => return Ok(replies),
            Habit::Saves | Habit::SkipsIdleBatches => applied.save(&mut batch),
            Habit::NeverSaves => {}
            Habit::CommitsTwice => self.0.commit(Batch::new())?,
        }
        self.0.commit(batch)?;
        assert_eq!(Applied::load(&self.0)?.position, applied.position, "one commit has both");
        Ok(replies)
    }

    fn reload(&mut self) -> Result<(), StateMachineError> {
        Ok(())
    }
}

fn open_log(directory: &Path) -> Log {
    Log::open(&directory.join("log"), &LogOptions::default()).expect("a log")
}

/// Starts the member, counts once, reads, and stops it with a flushed state. Returns the count.
async fn count(directory: &Path, identity: Identity, habit: Habit) -> Result<u8, Error> {
    let storage = Storage::open(&directory.join("state"), StorageOptions::default())?;
    let dialer = Dialer::new(DialOptions::default());
    let mut options = Options::new(identity.member, identity.cluster, open_log(directory), &dialer);
    // A member never dials itself.
    options.bootstrap =
        Some(Membership::of_voters([(OWN.member, "http://127.0.0.1:0".to_owned())]));
    let raft = Raft::start_with_dialer(options, Counter(storage.clone(), habit), dialer).await?;
    if raft.propose("count".into(), default_deadline()).await.is_err() {
        return Err(raft.failed().await);
    }
    let count = raft.propose("read".into(), default_deadline()).await.expect("applied");
    raft.shutdown().await;
    storage.flush()?;
    Ok(count)
}

#[tokio::test]
async fn no_command_is_applied_twice_whoever_saves_the_position() {
    for habit in [Habit::Saves, Habit::NeverSaves, Habit::SkipsIdleBatches] {
        let home = tempfile::tempdir().expect("a directory");
        for expected in 1..=2 {
            assert_eq!(
                count(home.path(), OWN, habit).await.expect("a start"),
                expected,
                "{habit:?}"
            );
        }
    }
}

#[tokio::test]
async fn a_directory_belongs_to_the_first_member_that_starts_on_it() {
    let home = tempfile::tempdir().expect("a directory");
    let other_member = Identity { member: MemberId(2), ..OWN };
    count(home.path(), other_member, Habit::Saves).await.expect_err("it is no founder");
    assert_eq!(count(home.path(), OWN, Habit::Saves).await.expect("a start"), 1);
    assert_eq!(Identity::load(&open_log(home.path())).expect("readable"), Some(OWN));
    for other in [Identity { cluster: ClusterId(8), ..OWN }, other_member] {
        let error = count(home.path(), other, Habit::Saves).await.expect_err("it is refused");
        assert!(error.to_string().contains("log of member 1 in cluster 7"), "{error}");
    }
    assert_eq!(count(home.path(), OWN, Habit::Saves).await.expect("a start"), 2);
}

#[tokio::test]
async fn a_second_commit_in_one_apply_stops_the_member() {
    let home = tempfile::tempdir().expect("a directory");
    let error =
        count(home.path(), OWN, Habit::CommitsTwice).await.expect_err("a crash would lose it");
    assert!(error.to_string().contains("in one batch"), "{error}");
}

#[tokio::test]
async fn a_state_without_its_log_is_damaged() {
    let home = tempfile::tempdir().expect("a directory");
    count(home.path(), OWN, Habit::Saves).await.expect("a start");
    std::fs::remove_dir_all(home.path().join("log")).expect("a log");
    assert!(matches!(count(home.path(), OWN, Habit::Saves).await, Err(Error::Damaged(_))));
}
