//! The state: tables, atomicity, checkpoints, and foreign directories.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use etcd_storage::{Batch, Error, Storage, StorageInternals, StorageOptions, Table, TableId};

/// Dropping the state is like a crash.
fn open(path: &Path) -> Result<Storage, Error> {
    Storage::open(path, StorageOptions::default()).inspect(Storage::skip_flush_at_drop)
}

fn rows(storage: &Storage, table: Table, start: &[u8], end: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut rows = Vec::new();
    storage
        .scan(table, start..end, |key, value| {
            rows.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        })
        .expect("readable");
    rows
}

fn put(storage: &Storage, table: Table, key: &[u8], value: &[u8]) {
    let mut batch = Batch::new();
    batch.put(table, key, value);
    storage.commit(batch).expect("written");
}

#[test]
fn dropping_the_last_clone_keeps_all_commits() {
    let directory = tempfile::tempdir().expect("a directory");
    let storage = Storage::open(directory.path(), StorageOptions::default()).expect("a state");
    for table in [Table::Key, Table::Meta] {
        put(&storage, table, b"key", b"value");
    }
    drop((storage.clone(), storage.internals().pinned()));
    assert!(storage.internals().has_unflushed_changes(), "other handles do not flush");
    drop(storage);
    let storage = open(directory.path()).expect("a state");
    for table in [Table::Key, Table::Meta] {
        assert_eq!(rows(&storage, table, b"", b"").len(), 1, "{table:?}");
    }
}

#[test]
fn a_range_with_reversed_bounds_has_no_keys() {
    let directory = tempfile::tempdir().expect("a directory");
    let storage = open(directory.path()).expect("a state");
    for table in [Table::Key, Table::Meta] {
        put(&storage, table, b"m", b"value");
        let mut batch = Batch::new();
        batch.delete_range(table, b"z"..b"a");
        batch.delete_range(table, b"m"..b"m");
        storage.commit(batch).expect("committed");
        put(&storage, table, b"n", b"value");
        for _ in 0..2 {
            assert_eq!(rows(&storage, table, b"z", b"a"), []);
            assert_eq!(rows(&storage, table, b"", b"").len(), 2, "{table:?}");
            storage.flush().expect("flushed");
        }
    }
}

#[test]
fn custom_tables_are_separate_from_all_others() {
    let directory = tempfile::tempdir().expect("a directory");
    let storage = open(directory.path()).expect("a state");
    let tables = [0, 1, TableId::MAX_CUSTOM - 1].map(TableId::custom);
    let mut batch = Batch::new();
    for (value, table) in (1_u8..).zip(tables) {
        batch.put(table, b"key", &[value]);
    }
    batch.put(Table::Lease, b"key", &[9]);
    batch.delete_range(tables[1], b""..b"");
    storage.commit(batch).expect("committed");
    let values = tables.map(|table| storage.get(table, b"key").expect("readable"));
    assert_eq!(values.map(|value| value.map(|value| value[0])), [Some(1), None, Some(3)]);
    assert!(storage.get(Table::Lease, b"key").expect("readable").is_some());
}

#[test]
fn a_batch_with_a_revision_whose_key_is_too_long_is_rejected_as_a_whole() {
    let directory = tempfile::tempdir().expect("a directory");
    let storage = open(directory.path()).expect("a state");
    let mut batch = Batch::new();
    batch.put(Table::Meta, b"key", b"value");
    batch.put(Table::Key, &[7; 24], b"value");
    let error = storage.commit(batch).expect_err("24 bytes are too many");
    assert!(error.to_string().contains("24 bytes"), "{error}");
    assert_eq!(storage.get(Table::Meta, b"key").expect("readable"), None);
    let mut batch = Batch::new();
    batch.put(Table::Key, &[7; 23], b"value");
    storage.commit(batch).expect("later commits succeed");
}

#[test]
fn a_scan_stays_within_its_table_and_range() {
    let directory = tempfile::tempdir().expect("a directory");
    let storage = open(directory.path()).expect("a state");
    for table in Table::ALL {
        for key in [&b"a"[..], b"b", b"c", b"\xff\xff"] {
            put(&storage, table, key, &[table as u8]);
        }
    }
    for table in Table::ALL {
        let all = rows(&storage, table, b"", b"");
        assert_eq!(all.len(), 4);
        assert!(all.iter().all(|(_, value)| value == &[table as u8]));
        let some = rows(&storage, table, b"a", b"c");
        assert_eq!(some.iter().map(|(key, _)| &key[..]).collect::<Vec<_>>(), [b"a", b"b"]);
        let (last, _) = storage.last(table).expect("readable").expect("a row");
        assert_eq!(&last[..], b"\xff\xff");
    }
}

#[test]
fn changes_of_a_batch_apply_in_order_and_the_end_of_a_range_is_exclusive() {
    let directory = tempfile::tempdir().expect("a directory");
    let storage = open(directory.path()).expect("a state");
    let mut batch = Batch::new();
    for key in [b"a", b"b", b"c"] {
        batch.put(Table::Meta, key, b"old");
    }
    batch.delete_range(Table::Meta, b"a"..b"c");
    batch.put(Table::Meta, b"a", b"new");
    storage.commit(batch).expect("written");
    let found =
        storage.internals().get_many(Table::Meta, [&b"a"[..], b"b", b"c"]).expect("readable");
    let found: Vec<_> = found.iter().map(|value| value.as_deref()).collect();
    assert_eq!(found, [Some(&b"new"[..]), None, Some(b"old")]);
}

#[test]
fn a_flushed_state_survives_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    {
        let storage = open(directory.path()).expect("a state");
        put(&storage, Table::Meta, b"k", b"v");
        storage.flush().expect("flushed");
    }
    let storage = open(directory.path()).expect("a state");
    assert_eq!(storage.get(Table::Meta, b"k").expect("readable").as_deref(), Some(&b"v"[..]));
}

/// Without `CURRENT`, RocksDB would create an empty database, and remove all files that the empty
/// database does not list.
#[test]
fn a_state_without_its_current_file_is_damaged_at_every_start() {
    let directory = tempfile::tempdir().expect("a directory");
    let state = directory.path().join("state");
    {
        let storage = open(&state).expect("a state");
        put(&storage, Table::Key, b"k", b"v");
        storage.flush().expect("flushed");
    }
    let (current, kept) = (state.join("00000001/CURRENT"), directory.path().join("CURRENT"));
    std::fs::rename(&current, &kept).expect("the file exists");
    for has_pointer_file in [true, true, false, false] {
        if !has_pointer_file {
            drop(std::fs::remove_file(state.join("generation")));
        }
        let error = open(&state).expect_err("it is damaged");
        assert!(matches!(error, Error::Damaged { .. }), "{error}");
        assert!(error.to_string().contains("CURRENT"), "{error}");
    }
    std::fs::rename(&kept, &current).expect("restored");
    let storage = open(&state).expect("the state is intact");
    assert_eq!(storage.get(Table::Key, b"k").expect("readable").as_deref(), Some(&b"v"[..]));
}

#[test]
fn a_state_that_is_opened_to_read_is_unchanged_until_writes_begin() {
    let directory = tempfile::tempdir().expect("a directory");
    let read = |state: &Path| Storage::open_to_read(state, StorageOptions::default());
    let (state, copied) = (directory.path().join("state"), directory.path().join("copied"));
    assert!(read(&state).expect("readable").is_none(), "there is no state yet");
    let storage = open(&state).expect("a state");
    put(&storage, Table::Raft, b"k", b"v");
    std::fs::create_dir(&copied).expect("a new directory");
    storage.checkpoint(&copied.join("00000001")).expect("copied");
    put(&storage, Table::Key, b"k", &[7; 100_000]);
    storage.flush().expect("flushed");
    drop(storage);
    // A checkpoint that was copied there has no pointer file yet.
    for state in [&state, &copied] {
        std::fs::write(state.join("00000001/revisions-00000000000000ff"), "a leftover")
            .expect("ok");
        let before = contents(state);
        let storage = read(state).expect("readable").expect("the state exists");
        assert_eq!(storage.get(Table::Raft, b"k").expect("readable").as_deref(), Some(&b"v"[..]));
        assert_eq!(contents(state), before);
        storage.internals().begin_to_write().expect("writable");
        assert_eq!(storage.get(Table::Raft, b"k").expect("readable").as_deref(), Some(&b"v"[..]));
        put(&storage, Table::Raft, b"k", b"w");
        storage.flush().expect("flushed");
        drop(storage);
        let storage = open(state).expect("a state");
        assert_eq!(storage.get(Table::Raft, b"k").expect("readable").as_deref(), Some(&b"w"[..]));
    }
}

/// All files below a directory, with their contents.
fn contents(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries =
        std::fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry"));
    let contents = entries.map(|entry| entry.path()).flat_map(|path| match path.is_dir() {
        true => contents(&path),
        false => [(path.clone(), std::fs::read(&path).expect("a file"))].into(),
    });
    contents.collect()
}

/// Damage must be found before the checkpoint replaces a good state.
#[test]
fn a_checkpoint_with_a_changed_byte_fails_verification() {
    let directory = tempfile::tempdir().expect("a directory");
    let storage = open(&directory.path().join("state")).expect("a state");
    for key in 0..200u8 {
        put(&storage, Table::Key, &[key], &[key; 400]);
        put(&storage, Table::Lease, &[key], &[key; 400]);
    }
    let copy = directory.path().join("copy");
    storage.checkpoint(&copy).expect("copied");
    StorageInternals::verify_checkpoint(&copy).expect("the state is intact");
    let files =
        std::fs::read_dir(&copy).expect("readable").map(|file| file.expect("an entry").path());
    let has_rows = |file: &PathBuf| {
        let name = file.file_name().expect("a name").to_string_lossy().into_owned();
        name.ends_with(".sst") || name.starts_with("revisions")
    };
    let files: Vec<_> = files.filter(has_rows).collect();
    assert!(files.len() >= 2, "{files:?}");
    for file in files {
        // The file may be a hard link into the state, which must not change: so it is replaced.
        let bytes = std::fs::read(&file).expect("readable");
        let mut damaged = bytes.clone();
        damaged[bytes.len() / 3] ^= 1;
        std::fs::remove_file(&file).expect("removed");
        std::fs::write(&file, damaged).expect("written");
        let error = StorageInternals::verify_checkpoint(&copy).expect_err("a byte was changed");
        assert!(matches!(error, Error::Damaged { .. }), "{}: {error}", file.display());
        std::fs::write(&file, bytes).expect("written");
    }
    StorageInternals::verify_checkpoint(&copy).expect("the state is intact again");
}

/// Copies the files as they are when a process is killed.
fn copy_files(from: &Path, to: &Path) {
    std::fs::create_dir(to).expect("a directory");
    for entry in std::fs::read_dir(from).expect("a directory") {
        let (path, to) = (entry.expect("an entry").path(), to);
        let to = to.join(path.file_name().expect("a name"));
        if path.is_dir() { copy_files(&path, &to) } else { drop(std::fs::copy(&path, &to)) }
    }
}

#[test]
fn a_crash_takes_all_tables_back_to_the_last_flush() {
    let directory = tempfile::tempdir().expect("a directory");
    let storage = open(&directory.path().join("state")).expect("a state");
    let write = |key: u8, value: &[u8]| {
        let mut batch = Batch::new();
        for table in Table::ALL {
            // A revision is put once.
            let key = if table == Table::Key { [key] } else { [0] };
            batch.put(table, &key, value);
        }
        storage.commit(batch).expect("written");
    };
    for round in 0..3u8 {
        write(2 * round, &[round]);
        storage.flush().expect("flushed");
        write(2 * round + 1, b"lost");
        let copy = directory.path().join(format!("copy-{round}"));
        copy_files(&directory.path().join("state"), &copy);
        let copy = open(&copy).expect("a state");
        for table in Table::ALL {
            let (_, value) = copy.last(table).expect("readable").expect("a row");
            assert_eq!(&value[..], [round], "{table:?}");
        }
    }
}

#[test]
fn an_installed_checkpoint_replaces_the_state_for_every_handle_and_after_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    let source = open(&directory.path().join("source")).expect("a state");
    put(&source, Table::Key, b"1 theirs", b"1");
    let copy = directory.path().join("copy");
    source.checkpoint(&copy).expect("a checkpoint");
    let row = StorageInternals::read_checkpoint(&copy, Table::Key, b"1 theirs").expect("readable");
    assert_eq!(row.as_deref(), Some(&b"1"[..]));

    let target = directory.path().join("target");
    let storage = open(&target).expect("a state");
    let other_handle = storage.clone();
    put(&storage, Table::Key, b"1 ours", b"2");
    storage.install(&copy).expect("installed");
    put(&storage, Table::Key, b"2 later", b"3");
    storage.flush().expect("flushed");
    for storage in [&storage, &other_handle] {
        assert_eq!(storage.get(Table::Key, b"1 ours").expect("readable"), None);
        assert!(storage.get(Table::Key, b"1 theirs").expect("readable").is_some());
    }
    drop((storage, other_handle));
    let storage = open(&target).expect("a state");
    let keys: Vec<_> = rows(&storage, Table::Key, b"", b"").into_iter().map(|(k, _)| k).collect();
    assert_eq!(keys, [b"1 theirs".to_vec(), b"2 later".to_vec()]);
}

#[test]
fn a_directory_that_is_locked_or_has_foreign_files_is_rejected_unchanged() {
    let directory = tempfile::tempdir().expect("a directory");
    let _storage = open(&directory.path().join("ours")).expect("a state");
    let second = open(&directory.path().join("ours"));
    assert!(matches!(second, Err(Error::InUse { .. })), "{second:?}");

    let foreign = directory.path().join("foreign");
    std::fs::create_dir(&foreign).expect("a directory");
    std::fs::write(foreign.join("holiday.jpg"), b"precious").expect("a file");
    let refused = open(&foreign);
    assert!(matches!(refused, Err(Error::Foreign { .. })), "{refused:?}");
    assert_eq!(std::fs::read(foreign.join("holiday.jpg")).expect("still there"), b"precious");
}

#[test]
fn a_missing_generation_is_an_error_and_not_an_empty_state() {
    let directory = tempfile::tempdir().expect("a directory");
    drop(open(directory.path()).expect("a state"));
    std::fs::remove_dir_all(directory.path().join("00000001")).expect("removed");
    let opened = open(directory.path());
    assert!(matches!(opened, Err(Error::Damaged { .. })), "{opened:?}");
}

#[test]
fn a_running_scan_finishes_before_the_files_of_a_replaced_state_are_removed() {
    let directory = tempfile::tempdir().expect("a directory");
    let source = open(&directory.path().join("source")).expect("a state");
    let target = directory.path().join("target");
    let storage = open(&target).expect("a state");
    for number in 0..100u32 {
        put(&storage, Table::Key, &number.to_be_bytes(), b"old");
    }
    let copy = directory.path().join("copy");
    source.checkpoint(&copy).expect("a checkpoint");
    let mut seen = 0;
    storage
        .scan(Table::Key, b""..b"", |_, _| {
            if seen == 0 {
                storage.install(&copy).expect("installed");
                assert!(target.join("00000001").is_dir(), "a scan still reads it");
            }
            seen += 1;
            ControlFlow::Continue(())
        })
        .expect("readable");
    assert_eq!(seen, 100);
    assert!(!target.join("00000001").exists(), "the last user has dropped it");
    assert!(rows(&storage, Table::Key, b"", b"").is_empty());
}

#[test]
fn a_view_does_not_change() {
    let directory = tempfile::tempdir().expect("a directory");
    let storage = open(directory.path()).expect("a state");
    put(&storage, Table::Key, b"a", b"1");
    put(&storage, Table::Lease, b"l", b"1");
    storage.with_view(|view| {
        put(&storage, Table::Key, b"b", b"2");
        put(&storage, Table::Lease, b"l", b"2");
        let mut batch = Batch::new();
        batch.delete(Table::Key, b"a");
        storage.commit(batch).expect("written");
        storage.compact().expect("the disk works");
        let mut seen = Vec::new();
        let scanned = view.scan(Table::Key, &[]..&[], |key, value| {
            seen.push((key.to_vec(), value.to_vec()));
            ControlFlow::Continue(())
        });
        scanned.expect("readable");
        assert_eq!(seen, [(b"a".to_vec(), b"1".to_vec())]);
        assert_eq!(view.get(Table::Key, b"b").expect("readable"), None);
        let lease = view.get(Table::Lease, b"l").expect("readable");
        assert_eq!(lease.as_deref(), Some(&b"1"[..]));
    });
    assert_eq!(rows(&storage, Table::Key, b"", b""), [(b"b".to_vec(), b"2".to_vec())]);
}

#[test]
fn a_view_stays_readable_after_its_state_was_replaced() {
    let directory = tempfile::tempdir().expect("a directory");
    let storage = open(&directory.path().join("state")).expect("a state");
    put(&storage, Table::Key, b"a", b"1");
    let copy = storage.scratch_directory("copy");
    storage.checkpoint(&copy).expect("a checkpoint");
    put(&storage, Table::Key, b"b", b"2");
    storage.with_view(|view| {
        storage.install(&copy).expect("it was just made");
        let value = view.get(Table::Key, b"b").expect("readable");
        assert_eq!(value.as_deref(), Some(&b"2"[..]));
    });
    assert_eq!(rows(&storage, Table::Key, b"", b""), [(b"a".to_vec(), b"1".to_vec())]);
}

#[test]
fn a_deletion_reduces_the_size_in_use_at_once_and_a_compaction_the_total_size() {
    const ROW: u64 = 1000;
    let directory = tempfile::tempdir().expect("a directory");
    let storage = open(directory.path()).expect("a state");
    for n in 0..1000_u32 {
        put(&storage, Table::Key, &n.to_be_bytes(), &[b'x'; ROW as usize]);
    }
    let full = storage.sizes();
    assert!(full.in_use >= 1000 * ROW && full.total >= full.in_use, "{full:?}");
    let mut batch = Batch::new();
    for n in 0..900_u32 {
        batch.delete(Table::Key, &n.to_be_bytes());
    }
    storage.commit(batch).expect("written");
    let deleted = storage.sizes();
    assert!(deleted.total >= full.total, "{deleted:?}");
    assert!((100 * ROW..110 * ROW).contains(&deleted.in_use), "{deleted:?}");
    storage.compact().expect("the disk works");
    let compacted = storage.sizes();
    assert!((100 * ROW..130 * ROW).contains(&compacted.total), "{compacted:?}");
    assert!((100 * ROW..110 * ROW).contains(&compacted.in_use), "{compacted:?}");
    drop(storage);
    let storage = open(directory.path()).expect("the same state");
    let reopened = storage.sizes();
    assert!((100 * ROW..110 * ROW).contains(&reopened.in_use), "{reopened:?}");
}

#[test]
fn the_journal_and_the_authors_are_not_part_of_the_database_size() {
    let directory = tempfile::tempdir().expect("a directory");
    let open = || Storage::open(directory.path(), StorageOptions::default()).expect("a state");
    let check = |storage: &Storage| {
        let sizes = storage.internals().database_sizes();
        assert!(20_000 <= sizes.in_use && sizes.total < 21_000, "{sizes:?}");
    };
    let (storage, mut batch) = (open(), Batch::new());
    for table in [Table::Lease.into(), TableId::JOURNAL, TableId::AUTHORS, TableId::custom(11)] {
        batch.put(table, b"row", &[7; 10_000]);
    }
    batch.delete(TableId::JOURNAL, b"other");
    storage.commit(batch).expect("committed");
    check(&storage);
    storage.compact().expect("compacted");
    check(&storage);
    drop(storage);
    check(&open());
}

#[test]
fn a_start_keeps_the_spare_inodes() {
    let directory = tempfile::tempdir().expect("a directory");
    drop(open(directory.path()).expect("a state"));
    let spares = directory.path().join("spare-inodes");
    std::fs::create_dir(&spares).expect("a directory");
    std::fs::write(spares.join("0"), "").expect("a file");
    open(directory.path())
        .and_then(|storage| storage.internals().begin_to_write())
        .expect("a state");
    assert!(spares.join("0").exists());
}

/// A power cut can tear an append, and RocksDB does not open a manifest whose last record has a wrong checksum.
#[test]
fn no_flush_or_compaction_appends_to_the_manifest_that_a_start_would_read() {
    let directory = tempfile::tempdir().expect("a directory");
    let storage = open(directory.path()).expect("a state");
    let files = directory.path().join("00000001");
    for step in [Storage::flush, Storage::flush, Storage::compact] {
        let name = std::fs::read_to_string(files.join("CURRENT")).expect("a file");
        let manifest = std::fs::File::open(files.join(name.trim_end())).expect("a file");
        let length = || manifest.metadata().expect("it is open").len();
        let before = length();
        put(&storage, Table::Lease, b"key", b"value");
        step(&storage).expect("written");
        assert_eq!(length(), before);
    }
}
