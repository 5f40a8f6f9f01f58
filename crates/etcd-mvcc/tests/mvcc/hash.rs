//! HashKV: hashes that a real etcd has computed, and the hashes of compactions.

use etcd_mvcc::{Error, KeyValueHash, LeaseChange, Previous, PutArgs};

use crate::support::*;

fn check(store: &TestStore, revision: i64, hash: u32, compact_revision: i64, hash_revision: i64) {
    let expected = KeyValueHash { hash, compact_revision, hash_revision };
    assert_eq!(store.mvcc.hash_kv(revision).unwrap(), expected);
}

fn long_history() -> TestStore {
    let mut store = TestStore::new();
    store.put("foo", "bar");
    store.delete("foo", "");
    for (key, value) in [("a", "1"), ("b", "2"), ("c", "3"), ("a", "4")] {
        store.put(key, value);
    }
    store.txn(|txn| {
        txn.put(put("a", "x")).unwrap();
        assert_eq!(txn.delete_range(span("a", "\0"), Previous::Ignored).unwrap().deleted, 3);
    });
    store.txn(|txn| {
        let lease = LeaseChange::Set(0x4ee7_a201_b659_9619);
        txn.put(PutArgs { lease, ..put("lock/4ee7a201b6599619", "") }).unwrap();
    });
    store
}

#[test]
fn hashes_equal_those_of_etcd_on_the_same_history() {
    let mut store = TestStore::new();
    check(&store, 0, 1_084_519_789, -1, 1);
    store.put("foo", "bar");
    check(&store, 0, 3_305_255_506, -1, 2);
    store.delete("foo", "");
    check(&store, 0, 2_489_925_301, -1, 3);
    check(&store, 2, 3_305_255_506, -1, 2);
    let mut store = TestStore::new();
    store.put("foo", "bar");
    store.put("foo", "bar2");
    check(&store, 0, 3_581_052_765, -1, 3);
}

#[test]
fn hashes_after_a_compaction_equal_those_of_etcd() {
    let mut store = long_history();
    store.compact(6).unwrap();
    for is_finished in [false, true] {
        if is_finished {
            store.run_compactions();
        }
        check(&store, 7, 1_311_410_638, 6, 7);
        check(&store, 8, 1_179_139_755, 6, 8);
        check(&store, 9, 1_035_257_213, 6, 9);
        check(&store, 0, 1_035_257_213, 6, 9);
        assert!(matches!(store.mvcc.hash_kv(5), Err(Error::Compacted)));
        assert!(matches!(store.mvcc.hash_kv(10), Err(Error::FutureRevision)));
    }
}

#[test]
fn a_compaction_caches_the_hash_of_the_records_before_it() {
    let mut store = long_history();
    let before = store.mvcc.hash_kv(6).unwrap();
    store.compact(6).unwrap();
    let computed = store.mvcc.hash_kv(6).unwrap();
    assert_eq!((computed.compact_revision, computed.hash_revision), (6, 6));
    store.run_compactions();
    assert_eq!(store.mvcc.hash_kv(6).unwrap(), before, "it has the previous compact revision");
    assert_eq!(before.compact_revision, -1);

    // At 8 no key is live, so a client's hash covers all records that a compaction at 6 keeps. But
    // the compaction at 8 also keeps the tombstones at its own revision, so its hash skips the
    // older records.
    check(&store, 8, 1_179_139_755, 6, 8);
    store.compact(8).unwrap();
    store.compact(9).unwrap();
    store.run_compactions();
    check(&store, 8, 724_032_081, 6, 8);
    assert_eq!(store.mvcc.hash_kv(9).unwrap().compact_revision, 8);
}

/// As in etcd, a later request for 0, which means the current revision, returns the cached hash.
#[test]
fn a_compaction_at_zero_caches_its_hash_too() {
    let mut store = TestStore::new();
    store.compact(0).unwrap();
    store.run_compactions();
    store.put("foo", "bar");
    check(&store, 0, 1_084_519_789, -1, 0);
    check(&store, 2, 3_305_255_506, 0, 2);
    assert_eq!(store.mvcc.hash_now().unwrap(), store.mvcc.hash_kv(2).unwrap());
}

#[test]
fn a_key_deleted_and_put_again_by_one_transaction_is_not_kept_at_its_revision() {
    let mut store = TestStore::new();
    store.put("a", "");
    store.put("c", "");
    store.txn(|txn| {
        assert_eq!(txn.delete_range(span("\0", "\0"), Previous::Ignored).unwrap().deleted, 2);
        txn.put(put("c", "")).unwrap();
    });
    store.compact(2).unwrap();
    check(&store, 0, 2_354_145_911, 2, 4);
    let mut store = TestStore::new();
    store.put("a", "");
    store.compact(2).unwrap();
    store.txn(|txn| {
        assert_eq!(txn.delete_range(span("\0", "\0"), Previous::Ignored).unwrap().deleted, 1);
        txn.put(put("a", "")).unwrap();
    });
    check(&store, 0, 2_108_271_305, 2, 3);
}

#[test]
fn the_hash_of_an_interrupted_compaction_is_not_cached() {
    let mut store = long_history();
    store.compact(6).unwrap();
    let store = store.restarted();
    store.run_compactions();
    assert_eq!(store.mvcc.hash_kv(6).unwrap().compact_revision, 6);
}

#[test]
fn ten_hashes_of_compactions_are_cached() {
    let mut store = TestStore::new();
    for value in 0..13 {
        store.put("k", &value.to_string());
    }
    for revision in 2..=13 {
        store.compact(revision).unwrap();
        store.run_compactions();
    }
    assert!(matches!(store.mvcc.hash_kv(3), Err(Error::Compacted)));
    assert_eq!(store.mvcc.hash_kv(4).unwrap().compact_revision, 3);
    assert_eq!(store.mvcc.hash_kv(13).unwrap().compact_revision, 12);
}

#[test]
fn a_negative_revision_covers_nothing() {
    let mut store = TestStore::new();
    store.put("foo", "bar");
    check(&store, -4, 1_084_519_789, -1, -4);
}

#[test]
fn index_files_give_the_same_keys_and_hashes_as_the_records() {
    let [from_records, from_indexes] = [false, true].map(|is_indexed| {
        let mut store = TestStore::new();
        for number in 0..300 {
            let key = format!("k{}", number * 7 % 40);
            let lease = etcd_mvcc::LeaseChange::Set(number as i64 % 3 - 1);
            let value = "v".repeat(number * 70);
            let put = crate::support::put(&key, &value);
            store.txn(|txn| drop(txn.put(etcd_mvcc::PutArgs { lease, ..put }).unwrap()));
            if number % 9 == 0 {
                store.delete(&key, "");
            }
        }
        store = store.restarted();
        if is_indexed {
            etcd_mvcc::write_indexes(&store.storage).unwrap();
        }
        store = store.restarted();
        let scanned = store.storage.internals().summaries().scan(0, |row| {
            assert!(!is_indexed || row.summary.len() < 40);
            std::ops::ControlFlow::Continue(())
        });
        scanned.unwrap();
        for revision in [100, 200, 320] {
            store.compact(revision).unwrap();
            store.run_compactions();
        }
        let leased = store.mvcc.leased_keys().unwrap();
        // The new records get their versions and create revisions from the index.
        for key in 0..40 {
            store.put(&format!("k{key}"), "");
        }
        (leased, store.mvcc.compaction_hashes(), store.mvcc.hash_now().unwrap())
    });
    assert_eq!(from_indexes.1.len(), 3);
    assert_eq!(from_indexes, from_records);
}
