//! Tests of logs as etcd leaves them after leader changes, snapshots and restarts.

use std::path::{Path, PathBuf};

use etcd_proto::raftpb::{Entry, HardState};
use etcd_proto::walpb::{Metadata, Snapshot};
use prost::Message as _;

use crate::record::{Record, encode_entry, kind};
use crate::{Error, Log, Wal};

/// What a member appends to its log.
enum Step {
    Entries(std::ops::Range<u64>, u64),
    Snapshot(u64, u64),
    Commit(u64),
    /// Begins the next segment.
    Cut,
}
use Step::{Commit, Cut, Entries};

/// The segment that a member writes to.
struct Segment {
    path: PathBuf,
    bytes: Vec<u8>,
    crc: u32,
}

impl Segment {
    fn begin(directory: &Path, sequence: u64, index: u64, crc: u32) -> Segment {
        let path = directory.join(format!("{sequence:016x}-{index:016x}.wal"));
        let mut segment = Segment { path, bytes: Vec::new(), crc };
        segment.append(kind::CHECKSUM, &[]);
        let metadata = Metadata { node_id: 1, cluster_id: 2 };
        segment.append(kind::METADATA, &metadata.encode_to_vec());
        segment
    }

    fn append(&mut self, kind: i64, data: &[u8]) {
        self.crc = crc32c::crc32c_append(self.crc, data);
        self.bytes.extend(Record { kind, crc: self.crc, data }.encode());
    }

    fn end(self) {
        std::fs::write(self.path, self.bytes).expect("the write succeeds");
    }
}

/// Writes the log of a member that takes these steps, without validating them.
fn write(directory: &Path, steps: &[Step]) {
    let (mut sequence, mut last) = (0, 0);
    let mut segment = Segment::begin(directory, sequence, 0, 0);
    for step in steps {
        match step {
            Entries(indexes, term) => {
                for index in indexes.clone() {
                    let data = format!("{index} of term {term}").into();
                    let entry = Entry { term: *term, index, data, ..Entry::default() };
                    segment.append(kind::ENTRY, &encode_entry(&entry));
                }
                last = indexes.end - 1;
            }
            Step::Snapshot(index, term) => {
                let snapshot = Snapshot { index: *index, term: *term, conf_state: None };
                segment.append(kind::SNAPSHOT, &snapshot.encode_to_vec());
            }
            Commit(commit) => {
                let state = HardState { term: 9, vote: 1, commit: *commit };
                segment.append(kind::HARD_STATE, &state.encode_to_vec());
            }
            Cut => {
                sequence += 1;
                let next = Segment::begin(directory, sequence, last + 1, segment.crc);
                std::mem::replace(&mut segment, next).end();
            }
        }
    }
    // etcd preallocates the last segment.
    segment.bytes.extend([0; 4096]);
    segment.end();
}

fn open(steps: &[Step]) -> (tempfile::TempDir, Wal) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    write(directory.path(), steps);
    let wal = Wal::open(directory.path()).expect("the data are valid");
    (directory, wal)
}

/// Returns the index and term of each entry after a snapshot, and checks them against the file.
fn log(wal: &Wal, index: u64, term: u64) -> Vec<(u64, u64)> {
    let snapshot = Snapshot { index, term, conf_state: None };
    let log: Log<'_> = wal.log_after(&snapshot).expect("it has no gap");
    assert_eq!(log.indexes().start, index + 1);
    let entry = |index| {
        let entry = log.read(index).expect("it exists");
        assert_eq!(entry.data, format!("{index} of term {}", entry.term));
        assert_eq!((entry.index, Some(entry.term)), (index, log.term(index)));
        (index, entry.term)
    };
    log.indexes().map(entry).collect()
}

#[test]
fn an_entry_replaces_all_entries_from_its_index_on() {
    let (_directory, wal) = open(&[
        Step::Snapshot(0, 0),
        Entries(1..6, 1),
        Cut,
        Entries(3..5, 2),
        Entries(4..6, 3),
        Commit(3),
    ]);
    assert_eq!(log(&wal, 0, 0), [(1, 1), (2, 1), (3, 2), (4, 3), (5, 3)]);
}

#[test]
fn overwritten_entries_do_not_reappear_after_a_snapshot() {
    let (_directory, wal) = open(&[
        Step::Snapshot(0, 0),
        Entries(1..8, 1),
        Entries(4..6, 2),
        Commit(5),
        Step::Snapshot(5, 2),
    ]);
    assert_eq!(log(&wal, 5, 2), []);
    assert_eq!(log(&wal, 0, 0), [(1, 1), (2, 1), (3, 1), (4, 2), (5, 2)]);
}

#[test]
fn a_leaders_snapshot_replaces_a_conflicting_log() {
    let (_directory, wal) = open(&[
        Step::Snapshot(0, 0),
        Entries(1..9, 1),
        Step::Snapshot(6, 2),
        Commit(6),
        Cut,
        Entries(7..8, 3),
    ]);
    assert_eq!(log(&wal, 6, 2), [(7, 3)]);
}

#[test]
fn entries_after_a_local_snapshot_are_kept() {
    let (_directory, wal) =
        open(&[Step::Snapshot(0, 0), Entries(1..9, 1), Commit(8), Step::Snapshot(6, 1)]);
    assert_eq!(log(&wal, 6, 1), [(7, 1), (8, 1)]);
    assert_eq!(wal.snapshots().len(), 2);
}

#[test]
fn entries_skipped_by_a_snapshot_are_a_gap_after_an_older_one() {
    let (_directory, wal) = open(&[
        Step::Snapshot(0, 0),
        Entries(1..3, 1),
        Step::Snapshot(6, 2),
        Commit(6),
        Entries(7..9, 2),
    ]);
    assert_eq!(log(&wal, 6, 2), [(7, 2), (8, 2)]);
    let outcome = wal.log_after(&Snapshot::default());
    assert!(matches!(outcome, Err(Error::Gap { expected: 3, found: 7, .. })), "{outcome:?}");
}

#[test]
fn an_uncommitted_snapshot_is_ignored() {
    let (_directory, wal) =
        open(&[Step::Snapshot(0, 0), Entries(1..4, 1), Commit(3), Step::Snapshot(6, 2)]);
    assert_eq!(wal.snapshots(), [Snapshot::default()]);
    assert_eq!(log(&wal, 0, 0), [(1, 1), (2, 1), (3, 1)]);
    for (index, term) in [(6, 2), (0, 1), (2, 1)] {
        let outcome = wal.log_after(&Snapshot { index, term, conf_state: None });
        assert!(matches!(outcome, Err(Error::NoSnapshot { .. })), "{outcome:?}");
    }
}

#[test]
fn a_log_whose_first_segments_are_purged_is_read_from_the_rest() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let steps = [
        Step::Snapshot(0, 0),
        Entries(1..4, 1),
        Cut,
        Entries(4..9, 1),
        Step::Snapshot(6, 1),
        Commit(8),
    ];
    write(directory.path(), &steps);
    let first = directory.path().join("0000000000000000-0000000000000000.wal");
    std::fs::remove_file(first).expect("it exists");
    let wal = Wal::open(directory.path()).expect("the data are valid");
    assert_eq!(wal.snapshots().len(), 1);
    assert_eq!(log(&wal, 6, 1), [(7, 1), (8, 1)]);
}

/// Opens a damaged log. Returns the file's name and what is wrong with it.
fn damage(directory: &Path) -> (String, String) {
    match Wal::open(directory) {
        Err(Error::Damaged { file, reason, .. }) => {
            (file.file_name().expect("it is a file").to_string_lossy().into_owned(), reason)
        }
        outcome => panic!("{outcome:?} where the log is damaged"),
    }
}

#[test]
fn a_missing_segment_is_damage() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    write(directory.path(), &[Step::Snapshot(0, 0), Cut, Entries(1..3, 1), Cut, Commit(2)]);
    let second = directory.path().join("0000000000000001-0000000000000001.wal");
    std::fs::remove_file(second).expect("it exists");
    let third = "0000000000000002-0000000000000003.wal".to_owned();
    assert_eq!(damage(directory.path()), (third, "the segment before it is missing".to_owned()));
}

#[test]
fn a_segment_of_another_member_is_damage() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut crc = 0;
    let names = ["0000000000000000-0000000000000000.wal", "0000000000000001-0000000000000001.wal"];
    for (node_id, name) in (1..).zip(names) {
        let data = Metadata { node_id, cluster_id: 7 }.encode_to_vec();
        crc = crc32c::crc32c_append(crc, &data);
        let record = Record { kind: kind::METADATA, crc, data: &data };
        std::fs::write(directory.path().join(name), record.encode()).expect("the write succeeds");
    }
    let expected = (names[1].to_owned(), "earlier segments belong to another member".to_owned());
    assert_eq!(damage(directory.path()), expected);
}

#[test]
fn a_directory_without_segments_holds_no_log() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    for path in [directory.path().to_owned(), directory.path().join("none")] {
        assert!(!Wal::exists(&path).expect("readable"));
        assert!(matches!(Wal::open(&path), Err(Error::NoLog { .. })));
    }
    std::fs::write(directory.path().join("0.tmp"), [0; 100]).expect("the write succeeds");
    assert!(!Wal::exists(directory.path()).expect("readable"));
    write(directory.path(), &[]);
    assert!(Wal::exists(directory.path()).expect("readable"));
    assert!(Wal::exists(&directory.path().join("0.tmp")).is_err());
}
