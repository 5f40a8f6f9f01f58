//! Past changes, as watchers read them.

use etcd_mvcc::{Error, HistoryLimits, Previous};

use crate::support::*;

fn read(store: &TestStore, from: i64, limits: HistoryLimits) -> (String, i64) {
    let history = store.mvcc.history(from, &|_| true, limits).unwrap();
    (show_events(&history.events), history.next_revision)
}

fn sample() -> TestStore {
    let mut store = TestStore::new();
    store.put("a", "1");
    store.txn(|txn| {
        txn.put(put("b", "2")).unwrap();
        txn.put(put("c", "3")).unwrap();
    });
    store.delete("a", "c");
    store
}

#[test]
fn changes_are_returned_in_order_from_a_revision_on() {
    let store = sample();
    let all_events = "2.0:a=1 3.0:b=2 3.1:c=3 4.0:a- 4.1:b-";
    assert_eq!(read(&store, 0, HistoryLimits::default()), (all_events.into(), 5));
    assert_eq!(read(&store, 4, HistoryLimits::default()), ("4.0:a- 4.1:b-".into(), 5));
    assert_eq!(read(&store, 5, HistoryLimits::default()), (String::new(), 5));
    assert_eq!(read(&store, 9, HistoryLimits::default()), (String::new(), 9));
}

#[test]
fn a_limit_never_splits_a_revision() {
    let store = sample();
    let limits = HistoryLimits { revisions: 1, ..HistoryLimits::default() };
    assert_eq!(read(&store, 3, limits), ("3.0:b=2 3.1:c=3".into(), 4));
    let limits = HistoryLimits { bytes: 1, ..HistoryLimits::default() };
    assert_eq!(read(&store, 3, limits), ("3.0:b=2 3.1:c=3".into(), 4));
    let limits = HistoryLimits { looked_at: 2, ..HistoryLimits::default() };
    assert_eq!(read(&store, 2, limits), ("2.0:a=1 3.0:b=2 3.1:c=3".into(), 4));
}

#[test]
fn unwanted_keys_are_skipped_and_do_not_count_as_revisions() {
    let store = sample();
    let limits = HistoryLimits { revisions: 2, ..HistoryLimits::default() };
    let history = store.mvcc.history(2, &|key| key == b"b", limits).unwrap();
    assert_eq!(show_events(&history.events), "3.0:b=2 4.1:b-");
    assert_eq!(history.next_revision, 5);
}

#[test]
fn changes_below_the_compact_revision_cannot_be_read() {
    let mut store = sample();
    store.compact(3).unwrap();
    store.run_compactions();
    let below = store.mvcc.history(2, &|_| true, HistoryLimits::default());
    assert!(matches!(below, Err(Error::Compacted)));
    let (events, _) = read(&store, 3, HistoryLimits::default());
    assert_eq!(events, "3.0:b=2 3.1:c=3 4.0:a- 4.1:b-");
}

#[test]
fn unpublished_changes_are_not_returned() {
    let mut store = sample();
    let mut batch = etcd_storage::Batch::new();
    let mut txn = store.writer.begin(&mut batch);
    txn.delete_range(span("\0", "\0"), Previous::Ignored).unwrap();
    txn.finish();
    store.storage.commit(batch).unwrap();
    assert_eq!(read(&store, 5, HistoryLimits::default()), (String::new(), 5));
    store.writer.publish();
    assert_eq!(read(&store, 5, HistoryLimits::default()), ("5.0:c-".into(), 6));
}
