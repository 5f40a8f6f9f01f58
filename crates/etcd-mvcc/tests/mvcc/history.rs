//! Past changes, as watchers read them.

use etcd_mvcc::{Error, HistoryLimits, KeyRange, Previous, Revision};
use proptest::collection::vec;
use proptest::prelude::*;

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
fn only_the_wanted_changes_of_a_large_revision_are_read() {
    let mut store = TestStore::new();
    store.txn(|txn| (100..200).for_each(|key| drop(txn.put(put(&key.to_string(), "v")).unwrap())));
    store.delete("1", "2");
    let rows = std::cell::Cell::new(0);
    let wanted = |key: &[u8]| {
        rows.set(rows.get() + 1);
        key == b"110" || key == b"190"
    };
    let ranges = [&span("110", ""), &span("190", "")];
    let history = store.mvcc.history_within(2, &ranges, &wanted, HistoryLimits::default()).unwrap();
    assert_eq!(show_events(&history.events), "2.10:110=v 2.90:190=v 3.10:110- 3.90:190-");
    assert_eq!((rows.get(), history.next_revision), (4, 4));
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

#[test]
fn a_quiet_range_costs_only_its_own_changes() {
    let mut store = TestStore::new();
    // More keys than one step of the index visits.
    store
        .txn(|txn| (0..300).for_each(|key| drop(txn.put(put(&format!("q{key:03}"), "")).unwrap())));
    for round in 0..400 {
        store.put(if round == 200 { "q299" } else { "busy" }, "v");
    }
    for (range, expected) in [(span("q", "r"), 1), (span("x", "y"), 0)] {
        let rows = std::cell::Cell::new(0);
        let wanted = |key: &[u8]| {
            rows.update(|rows| rows + 1);
            range.contains(key)
        };
        let page = store.mvcc.history_within(3, &[&range], &wanted, Default::default()).unwrap();
        assert_eq!((page.events.len(), rows.get(), page.next_revision), (expected, expected, 403));
    }
}

#[test]
fn a_large_range_costs_only_its_own_changes_also_after_a_restart() {
    let (mut store, key) = (TestStore::new(), |number| format!("q{number:04}"));
    store.txn(|txn| (0..9000).for_each(|number| drop(txn.put(put(&key(number), "")).unwrap())));
    for round in 0..400 {
        store.put(&if round % 40 == 39 { key(round * 20) } else { "busy".into() }, "v");
    }
    let check = |store: &TestStore| {
        let (range, limits) = (span("q", "r"), HistoryLimits::default());
        // Every row that is read becomes an event.
        let page = store.mvcc.history_within(3, &[&range], &|_| true, limits).unwrap();
        assert_eq!((page.events.len(), page.next_revision), (10, 403));
        compare_with_scan(store, 3, &[&range], limits);
    };
    check(&store);
    check(&store.restarted());
}

#[test]
fn many_small_pages_are_scanned_since_each_would_walk_all_keys() {
    let mut store = TestStore::new();
    store
        .txn(|txn| (0..300).for_each(|key| drop(txn.put(put(&format!("q{key:03}"), "")).unwrap())));
    for round in 0..400 {
        let key = if round % 10 == 9 { format!("q{:03}", round * 3 / 4) } else { "busy".into() };
        store.put(&key, &"v".repeat(100));
    }
    let scans = |limits| {
        let has_scanned = std::cell::Cell::new(false);
        let wanted = |key: &[u8]| {
            has_scanned.update(|it| it || key == b"busy");
            key != b"busy"
        };
        store.mvcc.history_within(3, &[&span("q", "r")], &wanted, limits).unwrap();
        has_scanned.get()
    };
    let large = HistoryLimits::default();
    assert!(!scans(large));
    assert!(scans(HistoryLimits { bytes: 200, ..large }));
    assert!(scans(HistoryLimits { revisions: 2, ..large }));
}

/// Reads all pages in both ways that use the index, and compares them with one scan.
fn compare_with_scan(store: &TestStore, from: i64, ranges: &[&KeyRange], limits: HistoryLimits) {
    let (mvcc, end) = (&store.mvcc, store.mvcc.revision() + 1);
    let wanted = |key: &[u8]| ranges.iter().any(|range| range.contains(key));
    let mut scanned = mvcc.history(from, &wanted, HistoryLimits::default()).unwrap().events;
    let (mut events, mut next) = (Vec::new(), from);
    while next < end {
        let page = mvcc.history_within(next, ranges, &wanted, limits).unwrap();
        assert!((next + 1..=end).contains(&page.next_revision));
        events.extend(page.events);
        next = page.next_revision;
    }
    assert_eq!(events, scanned);

    let (mut events, mut next) = (Vec::new(), Revision { main: from, sub: 0 });
    while next.main < end {
        let (page, after) = mvcc.changes_within(next, ranges[0], limits).unwrap();
        assert!(after > next);
        events.extend(page);
        next = after;
    }
    scanned.retain(|event| ranges[0].contains(&event.key));
    assert_eq!(events, scanned);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn the_index_finds_the_changes_that_a_scan_finds(
        txns in vec(vec(("[a-h]", prop::option::weighted(0.3, "[a-h]?")), 1..4), 1..50),
        ranges in vec(("[a-h]", "[a-h\0]?"), 1..4),
        compacted in 1..20_i64,
        (revisions, bytes, looked_at) in (1..6_usize, 1..200_usize, 1..20_usize),
    ) {
        let mut store = TestStore::new();
        for changes in txns {
            store.txn(|txn| changes.iter().for_each(|(key, deleted_until)| match deleted_until {
                Some(end) => drop(txn.delete_range(span(key, end), Previous::Ignored).unwrap()),
                None => drop(txn.put(put(key, "v")).unwrap()),
            }));
        }
        let ranges = Vec::from_iter(ranges.iter().map(|(key, end)| span(key, end)));
        let compare = |store: &TestStore| for from in store.mvcc.compact_revision().max(1)..=store.mvcc.revision() {
            let limits = HistoryLimits { revisions, bytes, looked_at };
            compare_with_scan(store, from, &Vec::from_iter(&ranges), limits);
        };
        compare(&store);
        store.compact(compacted.min(store.mvcc.revision())).unwrap();
        store.run_compactions();
        compare(&store);
        compare(&store.restarted());
    }
}
