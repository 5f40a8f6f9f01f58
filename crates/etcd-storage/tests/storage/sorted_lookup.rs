//! Lookups of many rows in frozen revisions.

use std::ops::ControlFlow;

use etcd_storage::{Batch, FrozenRevisions, Storage, StorageOptions, Table};

const ROWS: u32 = 3000;

/// Most rows share a block, and some are longer than one read.
fn value(row: u32) -> Vec<u8> {
    row.to_le_bytes().repeat(if row % 700 == 350 { 20_000 } else { 1 + row as usize % 150 })
}

/// Checks the values, and returns how many were found.
fn look_up(rows: &FrozenRevisions, wanted: impl IntoIterator<Item = u32>) -> usize {
    let (keys, mut calls) = (Vec::from_iter(wanted.into_iter().map(u32::to_be_bytes)), 0);
    let found = rows.look_up(&keys, |index, found| {
        assert!(index == calls && found == value(u32::from_be_bytes(keys[index])));
        calls += 1;
        ControlFlow::Continue(())
    });
    assert_eq!(found.expect("the files are whole"), calls);
    calls
}

#[test]
fn rows_are_found_in_all_files_up_to_the_first_missing_one() {
    let directory = tempfile::tempdir().expect("a directory");
    let storage = Storage::open(directory.path(), StorageOptions::default()).expect("a state");
    assert_eq!(look_up(&storage.internals().freeze_revisions(), [1]), 0);
    for row in 1..=ROWS {
        let mut batch = Batch::new();
        batch.put(Table::Key, &row.to_be_bytes(), &value(row));
        storage.commit(batch).expect("written");
        if row == ROWS / 2 {
            // A checkpoint closes the file.
            storage.checkpoint(&storage.scratch_directory("copy")).expect("a checkpoint");
        }
    }
    let (rows, mut batch) = (storage.internals().freeze_revisions(), Batch::new());
    batch.delete(Table::Key, &100_u32.to_be_bytes());
    storage.commit(batch).expect("written");
    for step in [1, 2, 10, 25, 1000] {
        assert_eq!(look_up(&rows, (1..=ROWS).step_by(step)), ROWS as usize / step);
    }
    assert_eq!([[0, 1], [ROWS, ROWS + 1]].map(|wanted| look_up(&rows, wanted)), [0, 1]);
    assert_eq!(look_up(&storage.internals().freeze_revisions(), 1..=ROWS), 99);
    let stopped = rows.look_up(&[1, 2].map(u32::to_be_bytes), |_, _| ControlFlow::Break(()));
    assert_eq!(stopped.expect("the files are whole"), 1);
}
