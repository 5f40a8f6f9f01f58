//! Compaction: what becomes unreadable, what is removed, what survives a restart.

use std::sync::mpsc;
use std::time::Duration;

use etcd_mvcc::{CompactorOptions, Error, Hashing, RangeQuery};
use etcd_storage::Batch;

use crate::support::*;

fn stored_revisions(store: &TestStore) -> Vec<i64> {
    store.rows().iter().map(|(key, _)| i64::from_str_radix(&key[..16], 16).unwrap()).collect()
}

#[test]
fn reads_below_the_compact_revision_fail_and_at_it_succeed() {
    let mut store = TestStore::new();
    for value in ["1", "2", "3", "4"] {
        store.put("k", value);
    }
    store.compact(4).unwrap();
    for is_finished in [false, true] {
        if is_finished {
            store.run_compactions();
        }
        let below = store.range(&RangeQuery { revision: 3, ..all() });
        assert!(matches!(below, Err(Error::Compacted)));
        let below = store.range(&RangeQuery { revision: 3, ..query("k", "") });
        assert!(matches!(below, Err(Error::Compacted)));
        assert_eq!(store.show("\0", "\0", 4), "k=3 of 1");
        assert_eq!(store.show("\0", "\0", 5), "k=4 of 1");
        assert_eq!(store.mvcc.compact_revision(), 4);
    }
    assert_eq!(stored_revisions(&store), [4, 5]);
}

#[test]
fn a_compaction_must_be_above_the_last_one_and_not_in_the_future() {
    let mut store = TestStore::new();
    store.put("k", "1");
    assert!(matches!(store.compact(3), Err(Error::FutureRevision)));
    store.compact(0).unwrap();
    assert_eq!(store.mvcc.compact_revision(), 0);
    assert!(matches!(store.compact(0), Err(Error::Compacted)));
    store.compact(2).unwrap();
    assert!(matches!(store.compact(2), Err(Error::Compacted)));
    assert!(matches!(store.compact(1), Err(Error::Compacted)));
    store.run_compactions();
    assert_eq!(store.show("k", "", 0), "k=1 of 1");
}

#[test]
fn a_compaction_applies_to_transactions_before_it_is_published() {
    let mut store = TestStore::new();
    store.put("k", "1");
    store.put("k", "2");
    let mut batch = Batch::new();
    store.writer.compact(3, &mut batch).unwrap();
    let old = RangeQuery { revision: 2, ..all() };
    assert!(matches!(store.writer.begin(&mut batch).range(&old), Err(Error::Compacted)));
    assert!(matches!(store.writer.compact(3, &mut batch), Err(Error::Compacted)));
    assert_eq!(show(&store.mvcc.range(&old).unwrap()), "k=1 of 1");
    store.commit(batch);
    assert!(matches!(store.mvcc.range(&old), Err(Error::Compacted)));
}

#[test]
fn a_compaction_removes_exactly_the_records_that_no_read_needs() {
    let mut store = TestStore::new();
    store.put("live", "1"); // 2: replaced at 3
    store.put("live", "2"); // 3: the current one at 6
    store.put("gone", "1"); // 4
    store.delete("gone", ""); // 5: ended before 6
    store.put("ends", "1"); // 6
    store.delete("ends", ""); // 7
    store.put("live", "3"); // 8
    store.compact(6).unwrap();
    store.run_compactions();
    assert_eq!(stored_revisions(&store), [3, 6, 7, 8]);
    assert_eq!(store.mvcc.indexed_keys(), 2);
    assert_eq!(store.show("\0", "\0", 6), "ends=1 live=2 of 2");
    store.compact(7).unwrap();
    store.run_compactions();
    assert_eq!(stored_revisions(&store), [3, 7, 8], "a tombstone at the revision stays");
    store.compact(8).unwrap();
    store.run_compactions();
    assert_eq!(stored_revisions(&store), [8]);
    assert_eq!(store.mvcc.indexed_keys(), 1);
}

#[test]
fn the_revision_never_moves_back() {
    let mut store = TestStore::new();
    store.put("k", "1");
    store.delete("k", "");
    store.put("k", "2");
    store.delete("k", ""); // 5
    store.put("other", ""); // 6
    store.delete("other", ""); // 7
    store.compact(7).unwrap();
    store.run_compactions();
    assert_eq!(stored_revisions(&store), [7]);
    let mut store = store.restarted();
    assert_eq!((store.mvcc.revision(), store.mvcc.compact_revision()), (7, 7));
    assert_eq!(store.put("k", "3"), 8);
}

#[test]
fn an_unfinished_compaction_applies_after_a_restart_and_continues() {
    let mut store = TestStore::new();
    for value in ["1", "2", "3"] {
        store.put("k", value);
    }
    store.compact(4).unwrap();
    let store = store.restarted();
    assert_eq!((store.mvcc.revision(), store.mvcc.compact_revision()), (4, 4));
    let below = store.range(&RangeQuery { revision: 3, ..all() });
    assert!(matches!(below, Err(Error::Compacted)));
    assert_eq!(stored_revisions(&store), [2, 3, 4]);
    store.run_compactions();
    assert_eq!(stored_revisions(&store), [4]);
    let store = store.restarted();
    store.run_compactions();
    assert_eq!(store.mvcc.compact_revision(), 4);
    let record = decode(&store.range(&query("k", "")).unwrap().kvs[0]);
    assert_eq!((record.create_revision, record.version), (2, 3));
}

#[test]
fn versions_and_leases_survive_compaction_and_restart() {
    let mut store = TestStore::new();
    store.put("k", "1");
    store.txn(|txn| {
        let lease = etcd_mvcc::LeaseChange::Set(77);
        txn.put(etcd_mvcc::PutArgs { lease, ..put("k", "2") }).unwrap();
    });
    store.compact(3).unwrap();
    store.run_compactions();
    let mut store = store.restarted();
    assert_eq!(store.mvcc.leased_keys().unwrap(), [(bytes("k"), 77)]);
    store.txn(|txn| {
        let args = etcd_mvcc::PutArgs { value: None, ..put("k", "") };
        assert_eq!(txn.put(args).unwrap().previous_lease, 77);
    });
    let record = decode(&store.range(&query("k", "")).unwrap().kvs[0]);
    assert_eq!((record.create_revision, record.mod_revision, record.version), (2, 4, 3));
    assert_eq!((text(&record.value).as_str(), record.lease), ("2", 0));
}

#[test]
fn a_callback_is_called_when_its_compaction_is_finished() {
    let mut store = TestStore::new();
    store.put("k", "1");
    store.put("k", "2");
    let (sender, receiver) = mpsc::channel();
    let call = |name: &'static str| {
        let sender = sender.clone();
        Box::new(move || sender.send(name).unwrap())
    };
    store.mvcc.on_compacted(2, call("nothing to do"));
    assert_eq!(receiver.try_recv(), Ok("nothing to do"));
    store.compact(3).unwrap();
    store.mvcc.on_compacted(2, call("below"));
    assert_eq!(receiver.try_recv(), Ok("below"));
    store.mvcc.on_compacted(3, call("at it"));
    assert!(receiver.try_recv().is_err());
    store.run_compactions();
    assert_eq!(receiver.try_recv(), Ok("at it"));
    assert_eq!(stored_revisions(&store), [3]);
}

#[test]
fn the_compactor_runs_on_a_thread_and_stops_during_a_pause() {
    let mut store = TestStore::new();
    for value in 0..50 {
        store.put("k", &value.to_string());
    }
    let compactor = store.compactor();
    let running = compactor.clone();
    let thread = std::thread::spawn(move || running.run());
    let (sender, receiver) = mpsc::channel();
    store.compact(20).unwrap();
    store.mvcc.on_compacted(20, Box::new(move || sender.send(()).unwrap()));
    receiver.recv().unwrap();
    assert_eq!(stored_revisions(&store), (20..=51).collect::<Vec<_>>());
    compactor.stop();
    thread.join().unwrap().unwrap();
    drop(compactor);

    // Stopping ends a pause of an hour.
    let mut store = store.restarted();
    let sleep_interval = Duration::from_secs(3600);
    let options = CompactorOptions { batch_limit: 5, sleep_interval, hashing: Hashing::Off };
    let compactor = store.mvcc.compactor(options);
    let running = compactor.clone();
    store.compact(40).unwrap();
    let thread = std::thread::spawn(move || running.run());
    while stored_revisions(&store).len() == 32 {
        std::thread::yield_now();
    }
    compactor.stop();
    thread.join().unwrap().unwrap();
    assert_eq!(stored_revisions(&store).len(), 27, "one batch of five");
    drop(compactor);
    let store = store.restarted();
    store.run_compactions();
    assert_eq!(stored_revisions(&store), (40..=51).collect::<Vec<_>>());
}

#[test]
fn a_bump_raises_the_revision_keeps_the_keys_and_outlasts_a_restart() {
    const BUMPED: i64 = 1_000_000_000_000;
    let mut store = TestStore::new();
    store.put("k", "1");
    store.put("k", "2");
    // Only the second is above the current revision.
    for (revision, compacted) in [(3, -1), (BUMPED, BUMPED), (BUMPED, BUMPED), (4, BUMPED)] {
        let mut batch = Batch::new();
        store.writer.bump(revision, &mut batch).unwrap();
        store.commit(batch);
        assert_eq!(store.mvcc.compact_revision(), compacted);
    }
    assert_eq!(store.show("k", "", BUMPED), "k=2 of 1");
    assert!(matches!(store.range(&RangeQuery { revision: 3, ..all() }), Err(Error::Compacted)));
    let mut store = store.restarted();
    assert_eq!(store.put("l", "1"), BUMPED + 1);
    store.run_compactions();
    assert_eq!(stored_revisions(&store), [3, BUMPED + 1]);
}
