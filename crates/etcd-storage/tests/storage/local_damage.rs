//! Damage of a revision file costs only the rows that it touches.

use std::fs;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use etcd_storage::{Batch, Maintainer, Storage, StorageOptions, Table};

const FIRST: &str = "00000001/revisions-0000000000000001";
const FIRST_INDEX: &str = "00000001/revisions-f000000000000001";
/// Several such values share a block.
const VALUE_BYTES: usize = 600;
const COMPRESSED_ROWS: u32 = 2000;

fn value(row: u32) -> Vec<u8> {
    static COMMON: LazyLock<String> = LazyLock::new(|| {
        let numbers: String = (0..200).map(|number| (number * 7919 % 1000).to_string()).collect();
        format!("{numbers:.<VALUE_BYTES$}")
    });
    format!("row {row:06} {}", *COMMON).into_bytes()
}

fn open(root: &Path) -> Storage {
    let storage = Storage::open(root, StorageOptions::default()).expect("a state");
    storage.internals().set_summarizer(|value, summary| summary.extend_from_slice(&value[..10]));
    storage.internals().set_only_copy(true);
    storage.skip_flush_at_drop();
    storage
}

fn put(storage: &Storage, rows: Range<u32>) {
    let mut batch = Batch::new();
    rows.for_each(|row| batch.put(Table::Key, &row.to_be_bytes(), &value(row)));
    storage.commit(batch).expect("written");
}

fn maintain(storage: &Storage) {
    let (mut maintainer, begin) = (Maintainer::new(storage.clone()), Instant::now());
    for step in 1..=10 {
        maintainer.step(begin + Duration::from_secs(30 * step));
    }
}

fn change(path: PathBuf, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(&path).expect("a file");
    change(&mut bytes);
    fs::write(path, bytes).expect("written");
}

fn zero_in_value(root: &Path, row: u32) {
    change(root.join(FIRST), |bytes| {
        let start = bytes.windows(10).position(|it| it == &value(row)[..10]).expect("the value");
        bytes[start + 100..][..100].fill(0);
    });
}

/// The rows that cannot be read. All must have their summaries.
fn lost(storage: &Storage, rows: u32) -> Vec<u32> {
    let mut expected = 0..rows;
    let scanned = storage.internals().summaries().scan(0, |found| {
        assert_eq!(found.summary[..10], value(expected.next().expect("no extra row"))[..10]);
        ControlFlow::Continue(())
    });
    assert!(scanned.is_ok() && expected.is_empty(), "{scanned:?}");
    let is_lost = |row: &u32| match storage.get(Table::Key, &row.to_be_bytes()) {
        Ok(found) => {
            assert!(found.expect("a row") == value(*row), "row {row}");
            false
        }
        Err(_) => true,
    };
    (0..rows).filter(is_lost).collect()
}

/// A state that has crashed after some flushes of one file.
fn crashed() -> tempfile::TempDir {
    let root = tempfile::tempdir().expect("a directory");
    let storage = open(root.path());
    for rows in [0..40, 40..41, 41..100] {
        put(&storage, rows);
        storage.flush().expect("flushed");
    }
    put(&storage, 100..120);
    root
}

#[test]
fn a_damaged_value_among_the_newest_costs_one_row_after_a_crash() {
    for row in [0, 39, 40, 99] {
        let root = crashed();
        zero_in_value(root.path(), row);
        assert_eq!(lost(&open(root.path()), 100), [row]);
    }
}

#[test]
fn a_damaged_start_of_a_file_costs_only_the_rows_in_it() {
    let root = crashed();
    change(root.path().join(FIRST), |bytes| bytes[..700].fill(0));
    assert_eq!(lost(&open(root.path()), 100), [0, 1]);
}

#[test]
fn the_parts_before_a_torn_one_of_an_index_file_are_used_and_the_rest_is_written_again() {
    let root = crashed();
    change(root.path().join(FIRST_INDEX), |bytes| bytes.truncate(bytes.len() - 30));
    zero_in_value(root.path(), 5);
    let storage = open(root.path());
    assert_eq!(lost(&storage, 100), [5]);
    maintain(&storage);
    drop(storage);
    zero_in_value(root.path(), 99);
    assert_eq!(lost(&open(root.path()), 100), [5, 99]);
}

#[test]
fn rows_that_are_too_many_for_a_flush_are_indexed_in_the_background_or_at_a_stop() {
    let indexers: [fn(&Storage); 2] =
        [maintain, |it| it.internals().flush_before_stop().expect("flushed")];
    for index in indexers {
        let root = tempfile::tempdir().unwrap();
        let storage = open(root.path());
        put(&storage, 0..8000);
        storage.flush().unwrap();
        assert!(!root.path().join(FIRST_INDEX).exists());
        index(&storage);
        drop(storage);
        zero_in_value(root.path(), 3);
        assert_eq!(lost(&open(root.path()), 8000), [3]);
    }
}

#[test]
fn an_index_file_of_format_2_is_used() {
    let root = tempfile::tempdir().unwrap();
    let storage = open(root.path());
    put(&storage, 0..8000);
    storage.internals().flush_before_stop().unwrap();
    drop(storage);
    // It has one part, and no footer.
    change(root.path().join(FIRST_INDEX), |bytes| bytes.truncate(bytes.len() - 24));
    zero_in_value(root.path(), 3);
    assert_eq!(lost(&open(root.path()), 8000), [3]);
}

/// A closed state whose only file is compressed, and that file's contents.
fn compressed() -> (tempfile::TempDir, Vec<u8>) {
    let root = tempfile::tempdir().expect("a directory");
    let storage = open(root.path());
    put(&storage, 0..COMPRESSED_ROWS);
    storage.flush().expect("flushed");
    drop(storage);
    // A file is compressed once there are enough newer ones. These are not flushed.
    let (storage, mut batch) = (open(root.path()), Batch::new());
    (0..34).for_each(|row| batch.put(Table::Key, &[0xff, row], &vec![0; 1 << 20]));
    storage.commit(batch).expect("written");
    maintain(&storage);
    drop(storage);
    drop(open(root.path()));
    let bytes = fs::read(root.path().join(FIRST)).expect("a file");
    assert!(bytes.starts_with(b"zst1"));
    (root, bytes)
}

fn copy_of(root: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().expect("a directory");
    fs::create_dir(copy.path().join("00000001")).expect("a new directory");
    for entry in root.join("00000001").read_dir().expect("a directory").flatten() {
        fs::copy(entry.path(), copy.path().join("00000001").join(entry.file_name()))
            .expect("a copy");
    }
    copy
}

#[test]
fn one_flipped_bit_anywhere_in_a_compressed_file_costs_nothing_and_is_repaired() {
    let (intact, bytes) = compressed();
    let trailer = u32::from_le_bytes(*bytes[24..].first_chunk().unwrap()) as usize;
    for offset in [1, 26, trailer / 2, trailer + 100, bytes.len() - 100] {
        let root = copy_of(intact.path());
        change(root.path().join(FIRST), |bytes| bytes[offset] ^= 4);
        let storage = open(root.path());
        assert_eq!(lost(&storage, COMPRESSED_ROWS), [0; 0], "byte {offset}");
        maintain(&storage);
        assert!(!root.path().join(FIRST).exists() && storage.damage().is_none(), "byte {offset}");
    }
}

#[test]
fn a_damaged_table_of_frames_costs_only_the_blocks_that_it_has_lost() {
    let (intact, bytes) = compressed();
    let start = bytes.len() - 800;
    for byte in [0, 0xff] {
        let root = copy_of(intact.path());
        change(root.path().join(FIRST), |bytes| bytes[start..][..16].fill(byte));
        let lost = lost(&open(root.path()), COMPRESSED_ROWS);
        assert!((1..=3 * 7).contains(&lost.len()), "{lost:?}");
    }
}
