//! A run of records and their values, before compression.

use std::ops::Range;

use bytes::Bytes;
use etcd_proto::backuppb::Record;
use prost::Message as _;

/// The decoded records of a block.
#[derive(Debug, Default)]
pub(crate) struct Block {
    /// Invariant: each range lies in `values`.
    pub(crate) records: Vec<(Record, Range<usize>)>,
    pub(crate) values: Vec<u8>,
}

impl Block {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Record, &[u8])> {
        self.records.iter().map(|(record, place)| (record, &self.values[place.clone()]))
    }
}

/// Decodes the records that are `wanted`, each with the place of its value. Returns `None` unless the
/// values add up to `value_bytes`.
pub(crate) fn decode_records(
    mut encoded: Bytes,
    value_bytes: usize,
    mut wanted: impl FnMut(&Record) -> bool,
) -> Option<Vec<(Record, Range<usize>)>> {
    let (mut records, mut offset) = (Vec::new(), 0);
    while !encoded.is_empty() {
        let record = Record::decode_length_delimited(&mut encoded).ok()?;
        let place = offset..offset + record.value_bytes as usize;
        offset = place.end;
        if wanted(&record) {
            records.push((record, place));
        }
    }
    (offset == value_bytes).then_some(records)
}
