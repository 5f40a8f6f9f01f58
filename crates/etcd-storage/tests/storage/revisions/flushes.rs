//! Tests flushes in the background, and those that fail.

use std::fs;
use std::ops::ControlFlow;
use std::path::Path;

use etcd_storage::{Batch, Storage, StorageOptions, Table};

use super::{TestStore, key, open, value};

/// Commits batches, and closes the state without a flush.
fn put_and_stop(path: &Path, options: StorageOptions) {
    let storage = Storage::open(path, options).inspect(Storage::skip_flush_at_drop).expect("open");
    let next = storage.get(Table::Meta, b"next").expect("readable");
    let next = next.map_or(2, |next| u64::from_be_bytes(next[..].try_into().expect("a number")));
    for number in next..next + 500 {
        let mut batch = Batch::new();
        batch.put(Table::Key, &key(number), &value(number));
        batch.put(Table::Meta, b"next", &(number + 1).to_be_bytes());
        storage.commit(batch).expect("written");
    }
}

#[test]
fn a_background_flush_during_commits_is_consistent() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut last = 2;
    // With the first limit commits need not wait for a flush, with the second they soon must.
    for write_buffer_bytes in [20_000, 1000] {
        for _ in 0..4 {
            put_and_stop(
                directory.path(),
                StorageOptions { write_buffer_bytes, ..Default::default() },
            );
            let storage = open(directory.path()).expect("the state is intact");
            let next = storage.get(Table::Meta, b"next").expect("readable").expect("it was put");
            let next = u64::from_be_bytes(next[..].try_into().expect("a number"));
            assert!(next > last, "nothing was flushed");
            last = next;
            let mut expected = 2..next;
            let scanned = storage.scan(Table::Key, &[]..&[], |row, bytes| {
                let wanted = expected.next().expect("no extra row");
                assert!(row == key(wanted) && bytes == value(wanted), "row {wanted}");
                ControlFlow::Continue(())
            });
            scanned.expect("readable");
            assert!(expected.is_empty(), "{expected:?} are missing");
        }
    }
}

#[test]
fn after_a_failed_flush_all_writes_fail() {
    let mut store = TestStore::new();
    store.put(100);
    fs::remove_dir_all(store.state().join("00000001")).expect("removed");
    let failed = store.storage().flush();
    assert!(failed.is_err());
    let mut batch = Batch::new();
    batch.put(Table::Meta, b"k", b"v");
    assert!(store.storage().commit(batch).is_err());
    assert!(store.storage().flush().is_err());
}
