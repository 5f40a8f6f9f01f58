//! The cache of blocks holds nothing of files that are gone.

use std::ops::Range;

use etcd_storage::{Batch, Storage, StorageOptions, Table};

const VALUE_BYTES: usize = 1000;

fn put_and_get(storage: &Storage, rows: Range<u32>) {
    let mut batch = Batch::new();
    rows.clone().for_each(|row| batch.put(Table::Key, &row.to_be_bytes(), &[7; VALUE_BYTES]));
    storage.commit(batch).expect("written");
    storage.flush().expect("flushed");
    for row in rows {
        assert!(storage.get(Table::Key, &row.to_be_bytes()).expect("read").is_some());
    }
}

fn delete_and_reclaim(storage: &Storage, rows: Range<u32>) {
    let mut batch = Batch::new();
    rows.for_each(|row| batch.delete(Table::Key, &row.to_be_bytes()));
    storage.commit(batch).expect("deleted");
    storage.compact().expect("reclaimed");
}

#[test]
fn the_blocks_of_a_rewritten_or_removed_file_leave_the_cache() {
    let root = tempfile::tempdir().expect("a directory");
    let storage = Storage::open(root.path(), StorageOptions::default()).expect("a state");
    for (rows, deleted) in [(0..1000, 0..900), (1000..2000, 900..2000)] {
        put_and_get(&storage, rows);
        let cached = storage.internals().cache_bytes();
        assert!((1000 * VALUE_BYTES..1300 * VALUE_BYTES).contains(&cached), "{cached}");
        delete_and_reclaim(&storage, deleted);
        assert_eq!(storage.internals().cache_bytes(), 0);
    }
}
