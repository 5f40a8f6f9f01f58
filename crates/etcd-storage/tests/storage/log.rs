//! The log: order, durability, and the detection of damage.

use std::fs::{File, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::UNIX_EPOCH;

use bytes::Bytes;
use etcd_storage::{Error, Log, LogOperation, LogOptions};

fn open(path: &Path) -> Result<Log, Error> {
    Log::open(path, &LogOptions::default())
}

/// Submits and waits until the operations are on disk.
fn write(log: &Log, operations: Vec<LogOperation>) -> Result<(), Error> {
    let (done, written) = mpsc::channel();
    log.submit(
        operations,
        Some(Box::new(move |result| done.send(result).expect("the test waits"))),
    );
    written.recv().expect("the callback runs")
}

fn records(count: usize) -> Vec<Bytes> {
    (0..count).map(|number| Bytes::from(format!("record {number}"))).collect()
}

fn append(first_index: u64, count: usize) -> LogOperation {
    LogOperation::Append { first_index, records: records(count) }
}

#[test]
fn entries_and_marks_survive_a_restart() {
    let directory = tempfile::tempdir().expect("a directory");
    {
        let log = open(directory.path()).expect("a log");
        assert!(log.indexes().is_empty());
        let mark = LogOperation::Mark { name: "vote", value: Bytes::from_static(b"me") };
        write(&log, vec![append(0, 5), mark]).expect("written");
    }
    let log = open(directory.path()).expect("a log");
    assert_eq!(log.indexes(), 0..5);
    assert_eq!(log.read(0..5).expect("readable"), records(5));
    assert_eq!(log.mark("vote").as_deref(), Some(&b"me"[..]));
    assert_eq!(log.mark("other"), None);
}

#[test]
fn a_limited_read_returns_what_fits_and_at_least_one_entry() {
    let directory = tempfile::tempdir().expect("a directory");
    let log = open(directory.path()).expect("a log");
    write(&log, vec![append(0, 5)]).expect("written");
    let len = records(1)[0].len();
    let read = |range, bytes| log.read_up_to(range, bytes).expect("readable");
    assert_eq!(read(0..5, 0), records(5)[..1]);
    assert_eq!(read(0..5, 2 * len), records(5)[..2]);
    assert_eq!(read(1..5, 3 * len - 1), records(5)[1..3]);
    assert_eq!(read(0..5, 5 * len), records(5));
    assert!(read(3..3, 5 * len).is_empty());
}

#[test]
fn a_start_rewrites_entries_that_may_not_be_synced() {
    let directory = tempfile::tempdir().expect("a directory");
    write(&open(directory.path()).expect("a log"), vec![append(0, 5)]).expect("written");
    let [segment] = &files(directory.path(), "segment")[..] else { panic!("one segment") };
    let segment = File::options().write(true).open(segment).expect("a file");
    segment.set_modified(UNIX_EPOCH).expect("a time");
    let log = open(directory.path()).expect("a log");
    assert_ne!(segment.metadata().and_then(|file| file.modified()).expect("a time"), UNIX_EPOCH);
    assert_eq!(log.read(0..5).expect("readable"), records(5));
}

#[test]
fn truncation_and_purge_keep_the_entries_between_them() {
    let directory = tempfile::tempdir().expect("a directory");
    let log = open(directory.path()).expect("a log");
    let operations =
        vec![append(0, 10), LogOperation::TruncateFrom(7), LogOperation::PurgeThrough(2)];
    write(&log, operations).expect("written");
    assert_eq!(log.indexes(), 3..7);
    assert_eq!(log.read(3..7).expect("readable"), records(10)[3..7]);
    let missing = log.read(2..4);
    assert!(matches!(missing, Err(Error::Damaged { .. })), "{missing:?}");
    write(&log, vec![append(7, 1)]).expect("written");
    assert_eq!(log.read(7..8).expect("readable"), records(1));
}

#[test]
fn only_the_owner_can_read_the_log_in_a_directory_that_was_open_to_all() {
    let root = tempfile::tempdir().expect("a directory");
    let directory = root.path().join("log");
    std::fs::create_dir(&directory).expect("a directory");
    let set_mode = |path: &Path, mode| {
        std::fs::set_permissions(path, Permissions::from_mode(mode))
            .expect("the test owns the file");
    };
    set_mode(&directory, 0o755);
    write(&open(&directory).expect("a log"), vec![append(0, 5)]).expect("written");
    let modes = || -> Vec<(PathBuf, u32)> {
        let files = std::fs::read_dir(&directory).expect("a directory").flatten();
        files.map(|file| (file.path(), file.metadata().expect("a mode").mode() & 0o777)).collect()
    };
    let written = modes();
    assert!(written.len() >= 3, "a segment, the newest frame and a lock: {written:?}");
    assert!(written.iter().all(|(_, mode)| *mode == 0o600), "{written:?}");
    // Old directories have files with this mode.
    written.iter().for_each(|(path, _)| set_mode(path, 0o644));
    let log = open(&directory).expect("a log");
    let is_exposed = |(path, mode): &(PathBuf, u32)| *mode != 0o600 && !path.ends_with("LOCK");
    assert!(!modes().iter().any(is_exposed), "{:?}", modes());
    assert_eq!(log.read(0..5).expect("readable"), records(5));
}

/// The files of a log that end in `.extension`, sorted by name.
pub(crate) fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let files = std::fs::read_dir(directory).expect("a directory").flatten();
    let files = files.map(|file| file.path());
    let mut files: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|it| it == extension)).collect();
    files.sort();
    files
}

/// Entries of a megabyte each.
fn append_large(first_index: u64, count: usize) -> LogOperation {
    let record = |at| Bytes::from(vec![u8::try_from(at % 251).expect("a byte"); 1 << 20]);
    LogOperation::Append { first_index, records: (first_index..).take(count).map(record).collect() }
}

#[test]
fn segments_are_recycled_once_their_entries_are_purged() {
    let directory = tempfile::tempdir().expect("a directory");
    let log = open(directory.path()).expect("a log");
    let vote = LogOperation::Mark { name: "vote", value: Bytes::from_static(b"me") };
    write(&log, vec![vote]).expect("written");
    for first_index in (0..200).step_by(5) {
        write(&log, vec![append_large(first_index, 5)]).expect("written");
        if let Some(upto) = first_index.checked_sub(1) {
            write(&log, vec![LogOperation::PurgeThrough(upto)]).expect("purged");
        }
        assert!(log.segments() <= 3, "{} files", log.segments());
    }
    drop(log);
    let file_count =
        files(directory.path(), "segment").len() + files(directory.path(), "spare").len();
    assert!(file_count <= 5, "{file_count} files");
    let log = open(directory.path()).expect("a log");
    assert_eq!(log.indexes(), 195..200);
    let expected = append_large(195, 5);
    let LogOperation::Append { records, .. } = expected else { unreachable!("it appends") };
    assert_eq!(log.read(195..200).expect("readable"), records);
    assert_eq!(
        log.mark("vote").as_deref(),
        Some(&b"me"[..]),
        "the segment in which it was set is removed"
    );
}

#[test]
fn an_entry_can_be_longer_than_a_segment() {
    let directory = tempfile::tempdir().expect("a directory");
    let record = Bytes::from(vec![7; 20 << 20]);
    {
        let log = open(directory.path()).expect("a log");
        write(&log, vec![append(0, 3)]).expect("written");
        let oversized = LogOperation::Append { first_index: 3, records: vec![record.clone()] };
        write(&log, vec![oversized]).expect("written");
        write(&log, vec![append(4, 1)]).expect("written");
    }
    let log = open(directory.path()).expect("a log");
    assert_eq!(log.indexes(), 0..5);
    assert_eq!(log.read(3..4).expect("readable"), [record]);
}

#[test]
fn a_reader_is_not_disturbed_by_the_recycling_of_segments() {
    let directory = tempfile::tempdir().expect("a directory");
    let log = std::sync::Arc::new(open(directory.path()).expect("a log"));
    write(&log, vec![append_large(0, 4)]).expect("written");
    let (reads, stop) =
        (log.clone(), std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false)));
    let stopped = stop.clone();
    let reader = std::thread::spawn(move || {
        let mut read = 0;
        while !stopped.load(std::sync::atomic::Ordering::Relaxed) || read == 0 {
            let indexes = reads.indexes();
            match reads.read(indexes.clone()) {
                Ok(records) => {
                    let firsts: Vec<_> =
                        records.iter().map(|record| u64::from(record[0])).collect();
                    let expected: Vec<_> = indexes.map(|index| index % 251).collect();
                    assert_eq!(firsts, expected);
                    read += 1;
                }
                // The entries were purged between the two calls.
                Err(error) => assert!(error.to_string().contains("missing"), "{error}"),
            }
        }
    });
    for first_index in (4..120).step_by(4) {
        let operations =
            vec![append_large(first_index, 4), LogOperation::PurgeThrough(first_index - 1)];
        write(&log, operations).expect("written");
    }
    stop.store(true, std::sync::atomic::Ordering::Relaxed);
    reader.join().expect("every record was what it should be");
}

#[test]
fn callbacks_are_called_in_the_order_of_the_submissions() {
    let directory = tempfile::tempdir().expect("a directory");
    let log = open(directory.path()).expect("a log");
    let (done, order) = mpsc::channel();
    for number in 0..100 {
        let done = done.clone();
        let callback = move |result: Result<(), Error>| {
            result.expect("written");
            done.send(number).expect("the test waits");
        };
        log.submit(vec![append(number, 1)], Some(Box::new(callback)));
    }
    drop(done);
    assert_eq!(order.iter().collect::<Vec<_>>(), (0..100).collect::<Vec<_>>());
}

/// Writes each entry in a frame of its own, and copies the only segment without its preallocated
/// space. Returns the copy, and the offset at which each frame ends.
fn write_and_copy_segment(directory: &Path) -> (PathBuf, Vec<usize>) {
    let copy = directory.join("copy");
    let log = open(&directory.join("log")).expect("a log");
    let file = || files(&directory.join("log"), "segment").pop().expect("a file");
    let ends = (0..20).map(|index| {
        write(&log, vec![append(index, 1)]).expect("written");
        let bytes = std::fs::read(file()).expect("readable");
        bytes.iter().rposition(|byte| *byte != 0).expect("written") + 1
    });
    let ends: Vec<_> = ends.collect();
    std::fs::create_dir(&copy).expect("a directory");
    let copy = copy.join(file().file_name().expect("a name"));
    let bytes = std::fs::read(file()).expect("readable");
    std::fs::write(&copy, &bytes[..*ends.last().expect("written")]).expect("copied");
    (copy, ends)
}

#[test]
fn a_torn_last_write_is_dropped_and_earlier_ones_are_kept() {
    let directory = tempfile::tempdir().expect("a directory");
    let (file, ends) = write_and_copy_segment(directory.path());
    let original = std::fs::read(&file).expect("readable");
    for cut in (0..=original.len()).rev().step_by(7) {
        let expected = ends.iter().filter(|end| **end <= cut).count() as u64;
        // The part that was not written is missing, or filled with zeros as preallocated.
        let zeros = [&original[..cut], &vec![0; 4096][..]].concat();
        for left in [&original[..cut], &zeros] {
            std::fs::write(&file, left).expect("written");
            // Format version 1 has no file `newest-frame`, and a crash can leave a shorter segment
            // there.
            drop(std::fs::remove_file(file.with_file_name("newest-frame")));
            let log = open(file.parent().expect("a directory")).expect("a log");
            assert_eq!(log.indexes(), 0..expected, "cut at {cut}");
            // The log can be continued from there.
            write(&log, vec![append(expected, 1)]).expect("written");
            drop(log);
            let log = open(file.parent().expect("a directory")).expect("a log");
            assert_eq!(log.indexes(), 0..expected + 1, "cut at {cut}");
        }
    }
}

#[test]
fn the_rest_of_a_dropped_write_is_never_taken_for_a_later_one() {
    let directory = tempfile::tempdir().expect("a directory");
    let log = open(&directory.path().join("log")).expect("a log");
    write(&log, vec![append(0, 1)]).expect("written");
    // Two writes without a callback are not synced: a power failure may lose the first and not the
    // second.
    for index in 1..3 {
        log.submit(vec![append(index, 1)], None);
        while log.indexes().end <= index {
            std::thread::yield_now();
        }
    }
    let [file] = &files(&directory.path().join("log"), "segment")[..] else { panic!("one file") };
    let mut bytes = std::fs::read(file).expect("readable");
    let last_byte = bytes.iter().rposition(|byte| *byte != 0).expect("written");
    let frame = (last_byte + 1).next_multiple_of(8) / 3;
    bytes[last_byte - frame] ^= 0xff;
    let copy = directory.path().join("copy");
    std::fs::create_dir(&copy).expect("a directory");
    std::fs::write(copy.join(file.file_name().expect("a name")), &bytes).expect("copied");
    let copied = open(&copy).expect("neither was reported as written");
    assert_eq!(copied.indexes(), 0..1);
    // The new frame has exactly the offset and length of the lost one.
    write(&copied, vec![append(1, 1)]).expect("written");
    drop(copied);
    assert_eq!(open(&copy).expect("a log").indexes(), 0..2);
}

#[test]
fn damage_before_the_end_is_an_error_and_changes_nothing() {
    let directory = tempfile::tempdir().expect("a directory");
    let (file, ends) = write_and_copy_segment(directory.path());
    let original = std::fs::read(&file).expect("readable");
    for at in (0..ends[18]).step_by(11) {
        let is_padding = ends.iter().any(|end| (*end..end.next_multiple_of(8)).contains(&at));
        if is_padding {
            // The checksum does not cover padding.
            continue;
        }
        let mut bytes = original.clone();
        bytes[at] ^= 0xff;
        std::fs::write(&file, &bytes).expect("written");
        let opened = open(file.parent().expect("a directory"));
        assert!(matches!(opened, Err(Error::Damaged { .. })), "byte {at}: {opened:?}");
        assert_eq!(std::fs::read(&file).expect("still there"), bytes);
    }
}

#[test]
fn a_missing_segment_is_an_error_and_the_others_are_kept() {
    let directory = tempfile::tempdir().expect("a directory");
    {
        let log = open(directory.path()).expect("a log");
        for first_index in (0..60).step_by(5) {
            write(&log, vec![append_large(first_index, 5)]).expect("written");
        }
    }
    let segments = files(directory.path(), "segment");
    assert!(segments.len() >= 4, "{segments:?}");
    for missing in &segments {
        let aside = directory.path().with_extension("aside");
        std::fs::rename(missing, &aside).expect("moved");
        for _ in 0..2 {
            let error = open(directory.path()).expect_err("it is damaged");
            assert!(matches!(error, Error::Damaged { .. }), "{missing:?}: {error}");
            let name = missing.file_name().expect("a name").to_string_lossy().into_owned();
            assert!(error.to_string().contains(&name), "{missing:?}: {error}");
        }
        std::fs::rename(&aside, missing).expect("moved");
        assert_eq!(files(directory.path(), "segment"), segments);
    }
    assert_eq!(open(directory.path()).expect("a log").indexes(), 0..60);
}

#[test]
fn a_truncated_segment_is_an_error_wherever_it_was_cut() {
    let directory = tempfile::tempdir().expect("a directory");
    {
        let log = open(directory.path()).expect("a log");
        for index in 0..20 {
            write(&log, vec![append(index, 1)]).expect("written");
        }
    }
    let [file] = &files(directory.path(), "segment")[..] else { panic!("one file") };
    let original = std::fs::read(file).expect("readable");
    let used = original.iter().rposition(|byte| *byte != 0).expect("written");
    for cut in (0..used).step_by(97).chain([used + 1, original.len() - 1]) {
        std::fs::write(file, &original[..cut]).expect("written");
        for _ in 0..2 {
            let opened = open(directory.path());
            assert!(matches!(opened, Err(Error::Damaged { .. })), "cut at {cut}: {opened:?}");
        }
        assert_eq!(std::fs::read(file).expect("still there"), &original[..cut]);
    }
    std::fs::write(file, &original).expect("written");
    assert_eq!(open(directory.path()).expect("a log").indexes(), 0..20);
}

#[test]
fn an_older_copy_of_a_segment_is_an_error() {
    let directory = tempfile::tempdir().expect("a directory");
    let log = open(directory.path()).expect("a log");
    write(&log, vec![append(0, 1)]).expect("written");
    let [file] = &files(directory.path(), "segment")[..] else { panic!("one file") };
    let older = std::fs::read(file).expect("readable");
    write(&log, vec![append(1, 1)]).expect("written");
    drop(log);
    let newer = std::fs::read(file).expect("readable");
    std::fs::write(file, &older).expect("written");
    for _ in 0..2 {
        let opened = open(directory.path());
        assert!(matches!(opened, Err(Error::Damaged { .. })), "{opened:?}");
    }
    std::fs::write(file, &newer).expect("written");
    assert_eq!(open(directory.path()).expect("a log").indexes(), 0..2);
}

/// Without syncs a power failure may lose any frame, and the log must still open.
#[test]
fn unsynced_frames_do_not_prove_that_earlier_ones_were_synced() {
    let directory = tempfile::tempdir().expect("a directory");
    let no_sync = LogOptions { sync: false };
    for first_index in (0..120).step_by(20) {
        let log = Log::open(directory.path(), &no_sync).expect("a log");
        write(&log, vec![append(first_index, 20)]).expect("written");
    }
    let [file] = &files(directory.path(), "segment")[..] else { panic!("one file") };
    let mut bytes = std::fs::read(file).expect("readable");
    let used = bytes.iter().rposition(|byte| *byte != 0).expect("written");
    // All frames have about the same length, so this is in the middle of the log.
    bytes[used / 2 / 512 * 512..][..512].fill(0);
    std::fs::write(file, &bytes).expect("written");
    let log = open(directory.path()).expect("the intact prefix opens");
    let left = log.indexes();
    assert!((1..120).contains(&left.end), "{left:?}");
    write(&log, vec![append(left.end, 1)]).expect("the log accepts writes");
    drop(log);
    assert_eq!(open(directory.path()).expect("a log").indexes(), left.start..left.end + 1);
}

#[test]
fn an_empty_last_segment_does_not_hide_a_missing_one() {
    let directory = tempfile::tempdir().expect("a directory");
    {
        let log = open(directory.path()).expect("a log");
        for first_index in (0..30).step_by(5) {
            write(&log, vec![append_large(first_index, 5)]).expect("written");
        }
    }
    let segments = files(directory.path(), "segment");
    let [first, .., last] = &segments[..] else { panic!("several files: {segments:?}") };
    let empty = first.with_file_name(format!("{:016x}.segment", segments.len() + 1));
    std::fs::write(&empty, []).expect("written");
    let aside = directory.path().with_extension("aside");
    std::fs::rename(last, &aside).expect("moved");
    for _ in 0..2 {
        let opened = open(directory.path());
        assert!(matches!(opened, Err(Error::Damaged { .. })), "{opened:?}");
        assert!(first.exists() && empty.exists(), "nothing was changed");
    }
    std::fs::rename(&aside, last).expect("moved");
    std::fs::remove_file(&empty).expect("removed");
    assert_eq!(open(directory.path()).expect("a log").indexes(), 0..30);
}

#[test]
fn a_directory_that_is_locked_or_has_etcds_wal_is_rejected() {
    let directory = tempfile::tempdir().expect("a directory");
    let _log = open(&directory.path().join("ours")).expect("a log");
    let second = open(&directory.path().join("ours"));
    assert!(matches!(second, Err(Error::InUse { .. })), "{second:?}");
    let foreign = directory.path().join("foreign");
    std::fs::create_dir(&foreign).expect("a directory");
    std::fs::write(foreign.join("0000000000000000-0000000000000000.wal"), b"").expect("a file");
    let refused = open(&foreign);
    assert!(matches!(refused, Err(Error::Foreign { .. })), "{refused:?}");
}
