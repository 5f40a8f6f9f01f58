//! The fuzz target of etcd's write-ahead log.

use std::fs;

use etcd_proto::walpb::Record;
use etcd_wal::{SnapshotFile, Wal};
use prost::Message as _;

/// Reads a log, and returns the number of its entries. The input has records, each a type, a length
/// and data, which get right checksums here. Its rest is appended as it is.
pub fn run(mut input: &[u8]) -> usize {
    let (mut segment, mut crc) = (Vec::new(), 0);
    while let [kind @ 1..=6, length, rest @ ..] = input
        && let Some((data, rest)) = rest.split_at_checked(usize::from(*length))
    {
        crc = crc32c::crc32c_append(crc, data);
        let record = Record { r#type: (*kind).into(), crc, data: Some(data.to_vec().into()) };
        segment.extend((record.encoded_len() as u64).to_le_bytes());
        segment.extend(record.encode_to_vec());
        input = rest;
    }
    segment.extend(input);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("0000000000000000-0000000000000000.wal");
    fs::write(&path, segment).expect("room for it");
    let _ = SnapshotFile::read(&path);
    let Ok(wal) = Wal::open(directory.path()) else { return 0 };
    let logs = wal.snapshots().iter().flat_map(|snapshot| wal.log_after(snapshot));
    logs.map(|log| log.indexes().flat_map(|index| log.read(index)).count()).sum()
}

/// A checksum, metadata, a snapshot, two entries and a hard state.
pub fn seed() -> Vec<u8> {
    let records: [&[u8]; 6] = [
        b"\x04\x00",
        b"\x01\x04\x08\x01\x10\x02",
        b"\x05\x04\x08\x00\x10\x00",
        b"\x02\x07\x10\x01\x18\x01\x22\x01a",
        b"\x02\x04\x10\x01\x18\x02",
        b"\x03\x04\x08\x01\x18\x02",
    ];
    records.concat()
}
