//! Tests that write logs and read them back.

use std::path::Path;

use etcd_proto::raftpb::{ConfState, Entry, HardState};
use etcd_proto::walpb::{Metadata, Snapshot};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::{Error, Wal, WalWriter};

const METADATA: Metadata = Metadata { node_id: 0x1111, cluster_id: 0x2222 };

fn snapshot(index: u64, term: u64) -> Snapshot {
    let conf_state = ConfState { voters: vec![0x1111], ..ConfState::default() };
    Snapshot { index, term, conf_state: Some(conf_state) }
}

fn entry(index: u64, term: u64) -> Entry {
    Entry { term, index, data: format!("entry {index}").into(), ..Entry::default() }
}

fn state(term: u64, commit: u64) -> HardState {
    HardState { term, vote: 0, commit }
}

/// Begins a log in a new directory.
fn writer() -> (tempfile::TempDir, WalWriter) {
    let parent = tempfile::tempdir().expect("a temporary directory");
    let writer = WalWriter::create(&parent.path().join("wal"), METADATA).expect("it is new");
    (parent, writer)
}

fn names(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).expect("it exists");
    let name = |entry: std::io::Result<std::fs::DirEntry>| entry.expect("readable").file_name();
    let mut names: Vec<_> = entries.map(|entry| name(entry).to_string_lossy().into()).collect();
    names.sort();
    names
}

#[test]
fn a_log_has_the_bytes_that_etcd_writes() {
    let (parent, mut writer) = writer();
    writer.snapshot(&snapshot(100, 7)).expect("the write succeeds");
    writer.hard_state(&state(7, 100)).expect("the write succeeds");
    writer.finish().expect("the data are valid");
    let file = parent.path().join("wal/0000000000000000-0000000000000000.wal");
    let bytes = std::fs::read(file).expect("it exists");
    let expected = [
        0x8400_0000_0000_0004_u64.to_le_bytes(),
        0x0804_1000_0000_0000_u64.to_be_bytes(),
        0x10_u64.to_le_bytes(),
        0x0801_1080_adc5_9d0d_u64.to_be_bytes(),
        0x1a06_0891_2210_a244_u64.to_be_bytes(),
        0x8600_0000_0000_0012_u64.to_le_bytes(),
        0x0805_1089_d994_401a_u64.to_be_bytes(),
        0x0908_6410_071a_0308_u64.to_be_bytes(),
        0x9122_0000_0000_0000_u64.to_be_bytes(),
    ];
    assert_eq!(bytes[..expected.concat().len()], expected.concat());
}

fn entries() -> impl Strategy<Value = Vec<Entry>> {
    let data = prop_oneof![
        4 => vec(any::<u8>(), 0..40),
        1 => (500..9000_usize, any::<u8>()).prop_map(|(length, byte)| vec![byte; length]),
    ];
    let entry = (0..3_i32, 0..10_u64, data);
    (1..u64::from(u32::MAX), vec(entry, 0..60)).prop_map(|(first, entries)| {
        let mut term = 1;
        let entry = |(index, (kind, step, data)): (u64, (i32, u64, Vec<u8>))| {
            term += step / 9;
            Entry { r#type: kind, term, index, data: data.into() }
        };
        (first..).zip(entries).map(entry).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn what_is_written_is_read_back(
        entries in entries(),
        segment_bytes in 1..10_000_u64,
        committed in any::<prop::sample::Index>(),
    ) {
        let (parent, mut writer) = writer();
        writer.segment_bytes = segment_bytes;
        let first = entries.first().map_or(5, |entry| entry.index);
        let last = entries.last().map_or((4, 1), |entry| (entry.index, entry.term));
        let snapshot = snapshot(first - 1, 1);
        writer.snapshot(&snapshot).expect("the write succeeds");
        for entry in &entries {
            writer.entry(entry).expect("the write succeeds");
        }
        let commit = first - 1 + committed.index(entries.len() + 1) as u64;
        let state = HardState { term: last.1, vote: 3, commit };
        writer.hard_state(&state).expect("the write succeeds");
        writer.finish().expect("the data are valid");

        let wal = Wal::open(&parent.path().join("wal")).expect("the data are valid");
        prop_assert_eq!(wal.metadata(), METADATA);
        prop_assert_eq!(wal.hard_state(), state);
        prop_assert_eq!(wal.snapshots(), std::slice::from_ref(&snapshot));
        prop_assert_eq!(wal.torn_tail(), None);
        let log = wal.log_after(&snapshot).expect("it has no gap");
        prop_assert_eq!(log.indexes(), first..last.0 + 1);
        for entry in &entries {
            prop_assert_eq!(log.term(entry.index), Some(entry.term));
            prop_assert_eq!(&log.read(entry.index).expect("it exists"), entry);
        }
        prop_assert_eq!(log.term(first - 1), None);
        let behind = log.read(last.0 + 1);
        prop_assert!(matches!(behind, Err(Error::NoEntry { .. })), "{:?}", behind);
    }
}

#[test]
fn a_full_segment_is_followed_by_one_named_after_its_first_entry() {
    let (parent, mut writer) = writer();
    writer.segment_bytes = 150;
    writer.snapshot(&snapshot(0, 0)).expect("the write succeeds");
    for index in 1..=8 {
        writer.entry(&entry(index, 1)).expect("the write succeeds");
    }
    writer.hard_state(&state(1, 8)).expect("the write succeeds");
    writer.finish().expect("the data are valid");
    let expected = [
        "0000000000000000-0000000000000000.wal",
        "0000000000000001-0000000000000003.wal",
        "0000000000000002-0000000000000006.wal",
    ];
    assert_eq!(names(&parent.path().join("wal")), expected);
}

#[test]
fn a_log_is_created_atomically() {
    let (parent, mut writer) = writer();
    let directory = parent.path().join("wal");
    assert_eq!(names(parent.path()), ["wal.tmp"]);
    assert!(!Wal::exists(&directory).expect("readable"));
    let second = WalWriter::create(&directory, METADATA);
    assert!(matches!(second, Err(Error::AlreadyExists { .. })), "{second:?}");
    writer.snapshot(&snapshot(0, 0)).expect("the write succeeds");
    drop(writer);
    assert_eq!(names(parent.path()), [""; 0]);

    // An empty directory is treated like a missing one.
    std::fs::create_dir(&directory).expect("the write succeeds");
    let mut writer = WalWriter::create(&directory, METADATA).expect("it is empty");
    writer.snapshot(&snapshot(0, 0)).expect("the write succeeds");
    writer.finish().expect("the data are valid");
    assert!(Wal::exists(&directory).expect("readable"));
    assert_eq!(names(parent.path()), ["wal"]);
    let third = WalWriter::create(&directory, METADATA);
    assert!(matches!(third, Err(Error::AlreadyExists { .. })), "{third:?}");
}

#[test]
fn a_log_that_etcd_would_not_start_from_is_rejected() {
    let rejected = |write: fn(WalWriter) -> Result<(), Error>, expected: &str| {
        let (parent, writer) = writer();
        match write(writer) {
            Err(Error::Unusable(reason)) => assert_eq!(reason, expected),
            outcome => panic!("{outcome:?} instead of the error: {expected}"),
        }
        assert_eq!(names(parent.path()), [""; 0]);
    };
    rejected(|writer| writer.finish(), "it has no snapshot");
    rejected(|mut writer| writer.entry(&entry(1, 1)), "no snapshot comes before the entries");
    rejected(
        |mut writer| writer.snapshot(&Snapshot { index: 1, term: 1, conf_state: None }),
        "snapshot 1 has no voter configuration",
    );
    rejected(
        |mut writer| {
            writer.snapshot(&snapshot(4, 1))?;
            writer.entry(&entry(6, 1))
        },
        "entry 6 follows 4",
    );
    rejected(
        |mut writer| {
            writer.snapshot(&snapshot(4, 1))?;
            writer.hard_state(&state(1, 5))?;
            writer.finish()
        },
        "5 is committed, but its snapshot is 4, its last entry 4",
    );
    rejected(
        |mut writer| {
            writer.snapshot(&snapshot(4, 1))?;
            writer.entry(&entry(5, 3))?;
            writer.hard_state(&state(2, 5))?;
            writer.finish()
        },
        "its term is 2, but its last entry's 3",
    );
}
