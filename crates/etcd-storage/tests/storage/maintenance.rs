//! Index files and compressed files: what they save, and what crashes and damage do to them.

use std::collections::BTreeSet;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use etcd_storage::{Batch, Error, Maintainer, Storage, StorageOptions, Table};

/// The rows of the first file, and those of a full one.
const OLD_ROWS: u32 = 200;
const FULL_ROWS: u32 = 2800;
const FIRST: &str = "revisions-0000000000000001";
const FIRST_INDEX: &str = "revisions-f000000000000001";

fn value(row: u32) -> Vec<u8> {
    // Some of the old rows share blocks.
    row.to_le_bytes().repeat(if row < OLD_ROWS && row % 10 < 3 { 20 } else { 3000 })
}

fn summarize(value: &[u8], summary: &mut Vec<u8>) {
    summary.extend_from_slice(&value[..4]);
}

fn open(root: &Path) -> Result<Storage, Error> {
    Storage::open(root, StorageOptions::default())
        .inspect(|storage| storage.internals().set_summarizer(summarize))
        .inspect(Storage::skip_flush_at_drop)
}

fn put(storage: &Storage, rows: std::ops::Range<u32>) {
    let mut batch = Batch::new();
    rows.for_each(|row| batch.put(Table::Key, &row.to_be_bytes(), &value(row)));
    storage.commit(batch).expect("written");
}

fn path(root: &Path, name: &str) -> PathBuf {
    root.join("00000001").join(name)
}

fn len(root: &Path, name: &str) -> u64 {
    fs::metadata(path(root, name)).expect("it exists").len()
}

fn names(root: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(path(root, "")).expect("a directory").flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name.starts_with("revisions-")).collect()
}

/// Lets a maintainer work for half a minute of its own time.
fn work(maintainer: &mut Maintainer, from: Instant) {
    for step in 1..=15 {
        maintainer.step(from + Duration::from_secs(2 * step));
    }
}

fn maintain(storage: &Storage) {
    work(&mut Maintainer::new(storage.clone()), Instant::now());
}

/// A state with a small old file, and a full young one that is not flushed.
fn filled(root: &Path) -> Storage {
    let storage = open(root).expect("a state");
    put(&storage, 0..OLD_ROWS);
    storage.flush().expect("flushed");
    drop(storage);
    let storage = open(root).expect("a state");
    put(&storage, OLD_ROWS..OLD_ROWS + FULL_ROWS);
    storage
}

/// A closed state with one file, which is compressed and indexed.
fn compressed() -> tempfile::TempDir {
    let root = tempfile::tempdir().expect("a directory");
    maintain(&filled(root.path()));
    drop(open(root.path()).expect("a state"));
    assert_eq!(names(root.path()), [FIRST, FIRST_INDEX].map(str::to_owned).into());
    assert!(len(root.path(), FIRST) < 100_000);
    root
}

/// Checks the rows by summaries and by a scan. Returns how many values the summaries have read.
fn check(storage: &Storage, rows: impl Iterator<Item = u32> + Clone) -> Result<usize, Error> {
    let (summaries, mut expected, mut read) = (storage.internals().summaries(), rows.clone(), 0);
    for part in 0..summaries.parts() {
        summaries.scan(part, |found| {
            let row = expected.next().expect("no extra row");
            assert_eq!(
                (found.key, &found.summary[..4]),
                (&row.to_be_bytes()[..], &row.to_le_bytes()[..])
            );
            if row < OLD_ROWS {
                assert_eq!(
                    found.append_to_crc(7),
                    crc32c::crc32c_append(7, &[found.key, &value(row)].concat())
                );
            }
            read += usize::from(found.summary.len() > 4);
            ControlFlow::Continue(())
        })?;
    }
    assert_eq!(expected.next(), None);
    let mut expected = rows;
    storage.scan(Table::Key, &[]..&[], |_, found| {
        assert!(found == value(expected.next().expect("no extra row")));
        ControlFlow::Continue(())
    })?;
    assert_eq!(expected.next(), None);
    Ok(read)
}

#[test]
fn compression_changes_neither_a_value_nor_the_quota() {
    let directory = tempfile::tempdir().unwrap();
    let (root, storage) = (directory.path(), filled(directory.path()));
    let sizes = storage.sizes();
    maintain(&storage);
    assert_eq!(storage.sizes(), sizes, "the quota counts plain bytes");
    assert!(len(root, FIRST) < 100_000);
    for row in 0..OLD_ROWS {
        assert!(storage.get(Table::Key, &row.to_be_bytes()).unwrap().unwrap() == value(row));
    }
    let copy = storage.scratch_directory("copy");
    storage.checkpoint(&copy).unwrap();
    assert!(copy.join(FIRST_INDEX).exists());
}

#[test]
fn a_crash_takes_a_compressed_file_back_to_the_last_flush() {
    let directory = tempfile::tempdir().unwrap();
    let (root, storage) = (directory.path(), open(directory.path()).unwrap());
    put(&storage, 0..OLD_ROWS);
    storage.flush().unwrap();
    put(&storage, OLD_ROWS..OLD_ROWS + 2 * FULL_ROWS);
    maintain(&storage);
    assert!(len(root, FIRST) < 1_000_000);
    drop(storage);
    fs::write(path(root, "revisions-e000000000000001"), "half a file").unwrap();
    let storage = open(root).unwrap();
    assert_eq!(names(root), [FIRST, FIRST_INDEX].map(str::to_owned).into());
    assert_eq!(check(&storage, 0..OLD_ROWS).unwrap(), 0, "its index file covers more than is left");
    put(&storage, OLD_ROWS..OLD_ROWS + 5);
    check(&storage, 0..OLD_ROWS + 5).unwrap();
}

/// Copies of `bytes` with one flipped bit each, and truncated ones.
fn damaged(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let len = bytes.len();
    let flipped = [0, 7, 21, 50, len / 20, len / 2, len - 1].map(|at| {
        let mut bytes = bytes.to_vec();
        bytes[at] ^= 0x40;
        bytes
    });
    flipped.into_iter().chain([0, len - 1].map(|len| bytes[..len].to_vec()))
}

#[test]
fn a_damaged_index_file_is_ignored_and_written_again() {
    let root = compressed();
    let index = path(root.path(), FIRST_INDEX);
    let original = fs::read(&index).unwrap();
    for bytes in damaged(&original) {
        fs::write(&index, bytes).unwrap();
        let storage = open(root.path()).unwrap();
        assert!(check(&storage, 0..OLD_ROWS).unwrap() > 0);
        maintain(&storage);
        assert!(check(&storage, 0..OLD_ROWS).unwrap() == 0 && storage.damage().is_none());
    }
    assert_eq!(check(&open(root.path()).unwrap(), 0..OLD_ROWS).unwrap(), 0);
}

#[test]
fn the_index_file_of_another_state_with_the_same_lengths_is_ignored() {
    let [one, other] = [1000, 2000].map(|first| {
        let root = tempfile::tempdir().unwrap();
        let storage = open(root.path()).unwrap();
        put(&storage, first..first + 100);
        storage.checkpoint(&storage.scratch_directory("closes-the-file")).unwrap();
        storage.internals().write_indexes().unwrap();
        root
    });
    fs::copy(path(other.path(), FIRST_INDEX), path(one.path(), FIRST_INDEX)).unwrap();
    assert_eq!(check(&open(one.path()).unwrap(), 1000..1100).unwrap(), 100);
}

#[test]
fn damaged_values_are_found_without_a_read_and_do_not_fail_the_next_start() {
    let (original, mut losses) = (fs::read(path(compressed().path(), FIRST)).unwrap(), 0);
    for bytes in damaged(&original) {
        let root = compressed();
        let file = path(root.path(), FIRST);
        fs::write(&file, bytes).unwrap();
        let start = || {
            let storage = open(root.path())?;
            storage.internals().summaries().scan(0, |_| ControlFlow::Continue(())).map(|()| storage)
        };
        let storage = match start() {
            Err(Error::Damaged { path, .. }) if Path::new(&path) == file => continue,
            started => started.unwrap(),
        };
        maintain(&storage);
        match (storage.damage(), check(&storage, 0..OLD_ROWS)) {
            (Some(_), Err(Error::Damaged { .. })) => losses += 1,
            (None, Ok(_)) => assert!(!file.exists(), "a file that has lost no row is rewritten"),
            other => panic!("{other:?}"),
        }
        drop(storage);
        start().unwrap();
    }
    assert!(losses > 0, "a start does not read the first block");
}

#[test]
fn a_rewrite_waits_until_it_pays_and_keeps_index_and_compression() {
    let root = compressed();
    let storage = open(root.path()).unwrap();
    let before = names(root.path());
    for deleted in [0..30, 30..60] {
        let mut batch = Batch::new();
        batch.defer_reclaim();
        deleted.clone().for_each(|row: u32| batch.delete(Table::Key, &row.to_be_bytes()));
        storage.commit(batch).unwrap();
        assert_eq!(names(root.path()), before);
        while storage.internals().reclaim().unwrap() {}
        assert_eq!(check(&storage, deleted.end..OLD_ROWS).unwrap(), 0);
    }
    let after = names(root.path());
    assert!(after.len() == 2 && after.is_disjoint(&before), "{after:?}");
    assert!(after.iter().all(|name| len(root.path(), name) < 100_000));
    drop(storage);
    assert_eq!(check(&open(root.path()).unwrap(), 60..OLD_ROWS).unwrap(), 0);
}

#[test]
fn a_file_is_plain_while_it_is_read_often() {
    let root = tempfile::tempdir().unwrap();
    let storage = filled(root.path());
    let (mut maintainer, begin) = (Maintainer::new(storage.clone()), Instant::now());
    let mut is_plain_at = |minutes: u64| {
        work(&mut maintainer, begin + Duration::from_secs(60 * minutes));
        len(root.path(), FIRST) > 1_000_000
    };
    assert!(!is_plain_at(0));
    for _ in 0..1000 {
        storage.get(Table::Key, &5_u32.to_be_bytes()).unwrap();
    }
    assert_eq!([1, 5, 15].map(is_plain_at), [true, true, false]);
}

#[test]
fn the_index_of_small_rows_waits_while_much_is_read() {
    check_that_small_index_waits_for(|storage| {
        for _ in 0..50 {
            storage.scan(Table::Key, &[]..&[], |_, _| ControlFlow::Continue(())).unwrap();
        }
    });
}

#[test]
fn the_index_of_small_rows_waits_while_the_cache_serves_many_lookups() {
    check_that_small_index_waits_for(|storage| {
        for _ in 0..50_000 {
            storage.get(Table::Key, &7_u32.to_be_bytes()).unwrap().unwrap();
        }
    });
}

fn check_that_small_index_waits_for(read: fn(&Storage)) {
    let root = tempfile::tempdir().expect("a directory");
    let (storage, mut batch) = (open(root.path()).expect("it opens"), Batch::new());
    // These are more than a flush indexes.
    (0..12_000_u32).for_each(|row| batch.put(Table::Key, &row.to_be_bytes(), &[7; 400]));
    storage.commit(batch).expect("committed");
    storage.flush().expect("flushed");
    drop(storage);
    let storage = open(root.path()).expect("it opens again");
    let (mut maintainer, begin) = (Maintainer::new(storage.clone()), Instant::now());
    read(&storage);
    maintainer.step(begin + Duration::from_secs(1));
    assert!(!path(root.path(), FIRST_INDEX).exists());
    work(&mut maintainer, begin + Duration::from_secs(1));
    assert!(path(root.path(), FIRST_INDEX).exists());
}

#[test]
fn a_conversion_that_cannot_write_loses_nothing_and_is_tried_again() {
    let root = tempfile::tempdir().unwrap();
    let storage = filled(root.path());
    let obstacle = path(root.path(), "revisions-e000000000000001");
    fs::create_dir(&obstacle).unwrap();
    let (mut maintainer, begin) = (Maintainer::new(storage.clone()), Instant::now());
    work(&mut maintainer, begin);
    assert!(len(root.path(), FIRST) > 100_000);
    fs::remove_dir(obstacle).unwrap();
    work(&mut maintainer, begin + Duration::from_secs(60));
    assert!(len(root.path(), FIRST) < 100_000);
    storage.flush().unwrap();
    check(&storage, 0..OLD_ROWS + FULL_ROWS).unwrap();
}

#[test]
fn a_pause_delays_compression_but_not_for_ever() {
    let root = tempfile::tempdir().unwrap();
    let storage = filled(root.path());
    let _pause = storage.internals().pause_conversions();
    let (mut maintainer, begin) = (Maintainer::new(storage), Instant::now());
    let is_plain_at = |minutes: u64| {
        work(&mut maintainer, begin + Duration::from_secs(60 * minutes));
        len(root.path(), FIRST) > 1_000_000
    };
    assert_eq!([0, 29, 31].map(is_plain_at), [true, true, false]);
}

#[test]
fn an_install_does_not_truncate_a_file_of_the_replaced_state() {
    let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [sender, receiver] = roots.each_ref().map(|root| open(root.path()).unwrap());
    for storage in [&sender, &receiver] {
        put(storage, 0..10);
        storage.flush().unwrap();
    }
    put(&receiver, 10..20);
    receiver.flush().unwrap();
    let snapshot = receiver.scratch_directory("snapshot");
    sender.checkpoint(&snapshot).unwrap();
    fs::remove_file(snapshot.join(FIRST)).unwrap();
    fs::hard_link(path(roots[1].path(), FIRST), snapshot.join(FIRST)).unwrap();
    let replaced = receiver.internals().pinned();
    receiver.install(&snapshot).unwrap();
    check(&replaced, 0..20).unwrap();
    check(&receiver, 0..10).unwrap();
}

#[test]
fn slow_readers_keep_one_old_copy_at_most_and_only_of_the_files_that_they_need() {
    let root = tempfile::tempdir().unwrap();
    let storage = filled(root.path());
    let removed_but_open = || {
        let targets =
            fs::read_dir("/proc/self/fd").unwrap().flatten().flat_map(|it| it.path().read_link());
        targets.filter(|it| it.starts_with(root.path()) && !it.exists()).count()
    };
    let mut readers = Vec::new();
    for kept in [1200_u32, 600, 300] {
        let mut reader = storage.internals().freeze_revisions();
        reader.retain(&0_u32.to_be_bytes(), &9_u32.to_be_bytes());
        readers.push(reader);
        let mut batch = Batch::new();
        batch.delete_range(Table::Key, &kept.to_be_bytes()[..]..&[]);
        storage.commit(batch).unwrap();
        storage.flush().unwrap();
        assert_eq!(removed_but_open(), 1);
    }
    assert_eq!(
        readers[0].look_up(&[9_u32.to_be_bytes()], |_, _| ControlFlow::Continue(())).unwrap(),
        1
    );
    readers.clear();
    while storage.internals().reclaim().unwrap() {}
    assert!(storage.sizes().total < 4 << 20);
    check(&storage, 0..300).unwrap();
}
