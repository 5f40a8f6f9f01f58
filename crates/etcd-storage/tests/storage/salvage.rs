//! Damage of RocksDB's files costs as few rows as it can.

use std::fs;
use std::path::{Path, PathBuf};

use etcd_storage::{Batch, Salvaged, Storage, StorageOptions, Table, salvage};

const ROWS: usize = 400;

/// A flushed state with rows that do not compress, in several blocks. Returns its file with this part in its name.
fn write_state(directory: &Path, name_part: &str) -> PathBuf {
    let storage = Storage::open(&directory.join("state"), StorageOptions::default())
        .expect("a usable directory");
    let mut batch = Batch::new();
    for number in 0..ROWS as u64 {
        let value = [3, 5, 7, 11].map(|it| (number + it).wrapping_pow(23).to_be_bytes()).concat();
        batch.put(Table::Lease, &number.to_be_bytes(), &value);
    }
    storage.commit(batch).and_then(|()| storage.flush()).expect("a usable directory");
    drop(storage);
    fs::create_dir(directory.join("log")).expect("a usable directory");
    let files = fs::read_dir(directory.join("state/00000001"))
        .expect("a usable directory")
        .map(|it| it.expect("a usable directory").path());
    files
        .filter(|path| path.to_string_lossy().contains(name_part))
        .max()
        .expect("a usable directory")
}

/// The rows that are read while a file has these contents, and whether a table is reported as incomplete.
fn rows_with(directory: &Path, file: &Path, contents: &[u8]) -> (usize, bool) {
    fs::write(file, contents).expect("a usable directory");
    let (mut rows, mut has_lost_rows) = (0, false);
    let read = salvage(&directory.join("state"), &directory.join("log"), |found| match found {
        Salvaged::Row { .. } => rows += 1,
        Salvaged::Damage(error) => has_lost_rows |= error.to_string().contains("table lease"),
        _ => {}
    });
    read.expect("a usable directory");
    assert_eq!(
        fs::read(file).expect("a usable directory"),
        contents,
        "the member's file has changed"
    );
    (rows, has_lost_rows)
}

#[test]
fn one_flipped_bit_costs_no_row() {
    // The footer of an SST file has no checksum.
    for (name_part, footer) in [(".sst", 53), ("MANIFEST", 0), ("CURRENT", 0)] {
        let directory = tempfile::tempdir().unwrap();
        let file = write_state(directory.path(), name_part);
        let intact = fs::read(&file).unwrap();
        let end = intact.len() - footer;
        // The last places are in the index and the properties.
        let last = [2, 30, 300, 900, 1400].into_iter().filter_map(|back| end.checked_sub(back));
        for at in [end / 5, end / 2].into_iter().chain(last) {
            let mut bytes = intact.clone();
            bytes[at] ^= 4;
            assert_eq!(
                rows_with(directory.path(), &file, &bytes),
                (ROWS, false),
                "{file:?} at {at}"
            );
        }
    }
}

#[test]
fn a_destroyed_block_costs_only_its_rows() {
    let directory = tempfile::tempdir().unwrap();
    let file = write_state(directory.path(), ".sst");
    let mut bytes = fs::read(&file).unwrap();
    bytes[5000..5020].fill(0);
    let (rows, has_lost_rows) = rows_with(directory.path(), &file, &bytes);
    assert!((ROWS * 2 / 3..ROWS).contains(&rows) && has_lost_rows, "{rows}");
}

/// A member repairs itself only from damage that is reported. Otherwise each of its starts meets the block again.
#[test]
fn a_damaged_block_that_only_a_compaction_reads_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let file = write_state(directory.path(), ".sst");
    let mut bytes = fs::read(&file).unwrap();
    bytes[5000] ^= 4;
    fs::write(&file, bytes).unwrap();
    let storage =
        Storage::open(&directory.path().join("state"), StorageOptions::default()).unwrap();
    let mut batch = Batch::new();
    batch.put(Table::Lease, &1_u64.to_be_bytes(), b"new");
    storage.commit(batch).unwrap();
    assert!(storage.damage().is_none());

    let error = storage.compact().unwrap_err();
    assert!(error.is_damage(), "{error}");
    assert_eq!(storage.damage().map(|it| it.to_string()), Some(error.to_string()));
}
