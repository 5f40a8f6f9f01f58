//! Ranges that are measured first, and read page by page later.

use bytes::BytesMut;
use etcd_mvcc::{Content, FrozenRange, RangeQuery, SortOrder, SortTarget};

use crate::support::*;

/// Keys whose order is not that of their revisions.
fn filled(keys: usize, value_bytes: impl Fn(usize) -> usize) -> TestStore {
    let (mut store, numbers) = (TestStore::new(), Vec::from_iter(0..keys));
    for some in numbers.chunks(100) {
        store.txn(|txn| {
            for number in some {
                let key = format!("{:05}", number * 7919 % keys);
                txn.put(put(&key, &"v".repeat(value_bytes(*number)))).unwrap();
            }
        });
    }
    store
}

/// The fields of a range that is read whole.
fn whole(store: &TestStore, query: &RangeQuery) -> Vec<u8> {
    let mut fields = Vec::new();
    for record in store.range(query).unwrap().kvs {
        etcd_mvcc::put_field_header(record.len(), &mut fields);
        fields.extend_from_slice(&record);
    }
    fields
}

fn append_rest(range: &mut FrozenRange, pages: &mut BytesMut) {
    while !range.is_done() {
        range.fill(pages, pages.len() + 200_000).unwrap();
    }
    assert_eq!(pages.len(), range.bytes);
}

#[test]
fn the_pages_equal_the_whole_for_small_large_and_mixed_records() {
    for (keys, sizes) in [(17_000, [0, 3, 6]), (300, [5000, 5001, 9000]), (600, [5000, 9000, 10])] {
        let value_bytes = |number| sizes[number % 3];
        let (store, mut pages) = (filled(keys, value_bytes), BytesMut::new());
        let mut range = store.mvcc.frozen_range(&all()).unwrap().kvs;
        append_rest(&mut range, &mut pages);
        assert!(pages == whole(&store, &all()), "{keys} keys");
        let longest = store.range(&all()).unwrap().kvs.iter().map(|record| record.len()).max();
        assert_eq!((range.keys, Some(range.longest_bytes)), (keys, longest));
        assert_eq!(range.is_scattered(), keys == 17_000);
    }
}

#[test]
fn values_that_differ_only_after_a_long_prefix_are_sorted() {
    // More than a pass of the sort keeps in memory.
    let store = filled(200, |number| 45_000 + number % 50);
    for sort_order in [SortOrder::Ascend, SortOrder::Descend] {
        let query = RangeQuery { sort_target: SortTarget::Value, sort_order, ..all() };
        let mut pages = BytesMut::new();
        append_rest(&mut store.mvcc.frozen_range(&query).unwrap().kvs, &mut pages);
        assert!(pages == whole(&store, &query));
    }
}

#[test]
fn keys_come_from_the_index_and_outlive_a_compaction() {
    let (mut store, mut pages) = (filled(1000, |_| 1000), BytesMut::new());
    let keys = RangeQuery { content: Content::KeysOnly, ..all() };
    let expected = whole(&store, &keys);
    let mut range = store.mvcc.frozen_range(&keys).unwrap().kvs;
    assert!(range.longest_bytes < 100, "a record with its value was measured");
    range.fill(&mut pages, expected.len() / 2).unwrap();
    store.delete("0", "1");
    let revision = store.put("other", "");
    store.compact(revision).unwrap();
    store.run_compactions();
    append_rest(&mut range, &mut pages);
    assert!(pages == expected);
}

#[test]
fn keys_need_no_record_whether_they_are_sorted_filtered_or_read_by_a_write() {
    let (mut store, empty) = (filled(1000, |_| 10), TestStore::new());
    let keys = RangeQuery { content: Content::KeysOnly, ..all() };
    let descending = RangeQuery { sort_order: SortOrder::Descend, ..keys.clone() };
    for query in [
        RangeQuery { min_mod_revision: 5, ..keys.clone() },
        RangeQuery { sort_target: SortTarget::Create, limit: 600, ..descending.clone() },
        descending,
        keys,
    ] {
        let (mut selection, mut pages) = (None, BytesMut::new());
        store.txn(|txn| {
            txn.put(put("new", "")).unwrap();
            selection = txn.reader().selection(&query).ok();
        });
        // Each read of a record from the empty store would fail.
        let mut range =
            selection.unwrap().measure(empty.storage.internals().freeze_revisions()).unwrap().kvs;
        range.fill(&mut pages, range.bytes / 2).unwrap();
        append_rest(&mut range, &mut pages);
        assert!(pages == whole(&store, &query), "{query:?}");
    }
}

#[test]
fn the_keys_that_a_txn_has_read_do_not_show_its_later_changes() {
    for sort_order in [SortOrder::Ascend, SortOrder::Descend] {
        let query = RangeQuery { content: Content::KeysOnly, sort_order, ..all() };
        let (mut store, mut unchanged) = (filled(100, |_| 10), filled(100, |_| 10));
        unchanged.put("new", "");
        let (mut selection, mut pages) = (None, BytesMut::new());
        store.txn(|txn| {
            txn.put(put("new", "")).unwrap();
            selection = txn.reader().selection(&query).ok();
            txn.put(put("00010+", "added")).unwrap();
            txn.put(put("00070", "changed")).unwrap();
        });
        let mut range =
            selection.unwrap().measure(store.storage.internals().freeze_revisions()).unwrap().kvs;
        range.fill(&mut pages, range.bytes / 2).unwrap();
        append_rest(&mut range, &mut pages);
        assert!(pages == whole(&unchanged, &query));
    }
}
