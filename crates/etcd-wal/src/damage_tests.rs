//! Tests of reading logs that are corrupted at every byte or truncated at every length.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use etcd_proto::raftpb::{ConfState, Entry, HardState};
use etcd_proto::walpb::{Metadata, Snapshot};
use expect_test::{Expect, expect};

use crate::record::{LENGTH_BYTES, Length};
use crate::{Error, Wal, WalWriter};

const FILE: &str = "0000000000000000-0000000000000000.wal";

/// A log of one segment.
struct TestLog {
    directory: tempfile::TempDir,
    bytes: Vec<u8>,
    /// Where its frames begin, and where the last one ends.
    frames: Vec<usize>,
}

/// All that can be read of a log.
#[derive(Debug, PartialEq)]
struct Contents {
    metadata: Metadata,
    hard_state: HardState,
    snapshots: Vec<Snapshot>,
    entries: Vec<Entry>,
    torn_at: Option<u64>,
}

impl TestLog {
    /// Writes a log with entries of these sizes, each followed by a hard state.
    fn new(entries: &[usize]) -> TestLog {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("wal");
        let write = || {
            let mut writer = WalWriter::create(&path, Metadata { node_id: 1, cluster_id: 2 })?;
            let conf_state = Some(ConfState { voters: vec![1], ..ConfState::default() });
            writer.snapshot(&Snapshot { index: 4, term: 1, conf_state })?;
            writer.hard_state(&HardState { term: 1, vote: 1, commit: 4 })?;
            for (index, bytes) in (5..).zip(entries) {
                let data = vec![b'x'; *bytes].into();
                writer.entry(&Entry { term: 1, index, data, ..Entry::default() })?;
                writer.hard_state(&HardState { term: 1, vote: 1, commit: index })?;
            }
            writer.finish()
        };
        write().expect("the write succeeds");
        let bytes = std::fs::read(path.join(FILE)).expect("it exists");
        let mut frames = vec![0];
        let mut end = 0;
        while let Some(field) = bytes[end..].first_chunk() {
            let length = Length::decode(*field).expect("it is not empty");
            end += LENGTH_BYTES + (length.record + length.padding) as usize;
            frames.push(end);
        }
        TestLog { directory, bytes, frames }
    }

    fn read(&self, bytes: &[u8]) -> Result<Contents, Error> {
        let path = self.directory.path().join("wal");
        std::fs::write(path.join(FILE), bytes).expect("the write succeeds");
        read(&path)
    }
}

fn read(directory: &Path) -> Result<Contents, Error> {
    let wal = Wal::open(directory)?;
    let mut entries = Vec::new();
    if let Some(snapshot) = wal.snapshots().last() {
        let log = wal.log_after(snapshot)?;
        entries = log.indexes().map(|index| log.read(index)).collect::<Result<_, _>>()?;
    }
    let (metadata, hard_state) = (wal.metadata(), wal.hard_state());
    let torn_at = wal.torn_tail().map(|torn| torn.offset);
    Ok(Contents { metadata, hard_state, snapshots: wal.snapshots().to_vec(), entries, torn_at })
}

#[test]
fn a_truncated_log_is_read_up_to_its_last_complete_record() {
    let test_log = TestLog::new(&[0, 20, 600]);
    let after_metadata = test_log.frames[2];
    for frames in test_log.frames.windows(2) {
        let intact = test_log.read(&test_log.bytes[..frames[0]]);
        for length in frames[0]..frames[1] {
            let cut = test_log.read(&test_log.bytes[..length]);
            if frames[0] < after_metadata {
                assert!(matches!(cut, Err(Error::Damaged { .. })), "{cut:?} at {length}");
                continue;
            }
            let intact = intact.as_ref().expect("it ends with a complete record");
            let torn_at = (length > frames[0]).then_some(frames[0] as u64);
            let cut = cut.expect("it is only torn");
            assert_eq!(cut.torn_at, torn_at, "at {length}");
            assert_eq!(Contents { torn_at: None, ..cut }, *intact, "at {length}");
        }
    }
}

/// What is read when a byte is changed: all (`.`), what was before the record (`t`, torn), an error
/// that names the record (`D`) or one behind it (`d`), a gap (`g`), or other contents (`?`). Etcd
/// does the same: its checksums cover neither a record's type nor padding.
fn outcome(test_log: &TestLog, frame: usize, at: usize, change: u8) -> char {
    let mut bytes = test_log.bytes.clone();
    bytes[at] ^= change;
    match test_log.read(&bytes) {
        Err(Error::Damaged { file, offset, .. }) => {
            assert_eq!(file.file_name(), Some(FILE.as_ref()));
            if offset == frame as u64 { 'D' } else { 'd' }
        }
        Err(Error::Gap { .. }) => 'g',
        Err(error) => panic!("{error} at {at}"),
        Ok(contents) if contents.torn_at == Some(frame as u64) => {
            let before =
                test_log.read(&test_log.bytes[..frame]).expect("it ends with a complete record");
            assert_eq!(Contents { torn_at: None, ..contents }, before, "at {at}");
            't'
        }
        Ok(contents) => {
            let intact = test_log.read(&test_log.bytes).expect("the data are valid");
            if contents == intact { '.' } else { '?' }
        }
    }
}

/// Prints a line of outcomes for each record: first for its length field, then for its other bytes.
fn check(change: u8, expected: Expect) {
    let test_log = TestLog::new(&[0, 20]);
    let mut map = String::new();
    for frame in test_log.frames.windows(2) {
        for at in frame[0]..frame[1] {
            if at == frame[0] + LENGTH_BYTES {
                map.push(' ');
            }
            map.push(outcome(&test_log, frame[0], at, change));
        }
        writeln!(map).expect("writing to a string cannot fail");
    }
    expected.assert_eq(&map);
}

#[test]
fn a_changed_byte_is_damage_unless_a_record_looks_torn() {
    check(
        0xff,
        expect![[r#"
        DDDDDDDd DDDD....
        DDDDDDD? DDDDDDDDDDDDDD..
        ttttttt? DDDDDDDDDDDDDDDDDD......
        ttttttt? DDDDDDDDDDDDDDDD
        ttttttt? DDDDDDDDDDDDDDDD
        ttttttt? DDDDDDDDDDDDDDDD
        ttttttt? DDDDDDDDDDDDDDDDDDDDDDDDDDDDDDDDDDDDDD..
        tttttttt DDDDDDDDDDDDDDDD
    "#]],
    );
    check(
        0x01,
        expect![[r#"
        DDDDDDDd D?Dd....
        DDDDDDD? DDDDDDDDDDDDDD..
        Dttttttd DDDDDDDDDDDDDDDDDD......
        Dtttttt. D.DDDDDDDDDDDDDD
        Dtttttt. DgDDDDDDDDDDDDDD
        Dtttttt. D?DDDDDDDDDDDDDD
        Dttttttd D?DDDDDDDDDDDDDDDDDDDDDDDDDDDDDDDDDDDD..
        ttttttt. D?DDDDDDDDDDDDDD
    "#]],
    );
}

#[test]
fn a_record_with_an_empty_sector_is_torn() {
    let test_log = TestLog::new(&[20, 1600]);
    // The entry of 1600 bytes, which covers the entire sector at offset 1024.
    let frame = test_log.frames[6];
    assert!(frame < 512 && test_log.frames[7] > 1536);
    let zeroed = |range: std::ops::Range<usize>| {
        let mut bytes = test_log.bytes.clone();
        bytes[range].fill(0);
        test_log.read(&bytes)
    };
    for range in [1024..1536, frame + LENGTH_BYTES..512, 512..test_log.bytes.len()] {
        let contents = zeroed(range.clone()).expect("it is only torn");
        assert_eq!(contents.torn_at, Some(frame as u64), "{range:?}");
        assert_eq!(contents.entries.len(), 1, "{range:?}");
    }
    for range in [1024..1535, 1025..1536, 700..724] {
        let outcome = zeroed(range.clone());
        assert!(matches!(outcome, Err(Error::Damaged { .. })), "{outcome:?} {range:?}");
    }
}

#[test]
fn only_the_last_segment_can_be_torn() {
    let test_log = TestLog::new(&[20]);
    let cut = &test_log.bytes[..test_log.bytes.len() - 1];
    assert!(test_log.read(cut).expect("it is only torn").torn_at.is_some());
    let next: PathBuf = test_log.directory.path().join("wal/0000000000000001-0000000000000006.wal");
    std::fs::write(next, []).expect("the write succeeds");
    let outcome = test_log.read(cut);
    assert!(matches!(outcome, Err(Error::Damaged { .. })), "{outcome:?}");
    test_log.read(&test_log.bytes).expect("the data are valid");
}

#[test]
fn what_follows_an_empty_length_field_is_ignored() {
    let test_log = TestLog::new(&[20]);
    let intact = test_log.read(&test_log.bytes).expect("the data are valid");
    let rest = [&[0; LENGTH_BYTES][..], &[0xff; 100]].concat();
    let longer = test_log.read(&[&test_log.bytes[..], &rest].concat()).expect("the data are valid");
    assert_eq!(longer, intact);
}
