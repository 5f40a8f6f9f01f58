//! Key-values that are encoded as fields of a response, many in one buffer.

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};

/// The number of the field `kvs` of `RangeResponse`.
pub(crate) const KVS: u32 = 2;
/// The length of a buffer that several fields share.
const BUFFER_BYTES: usize = 64 << 10;

/// The key-values of a long response, in order. Each is encoded as a field of `RangeResponse`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Fields {
    /// Buffers of one or more whole fields.
    pub chunks: Vec<Bytes>,
    /// The number of key-values in all buffers.
    pub keys: usize,
}

/// Consecutive fields in one buffer, with the index of the first one.
pub(crate) type Run = (usize, Bytes);

/// Encodes records as fields. They can come in any order, but neighbours that come one after the
/// other share a buffer.
#[derive(Debug)]
pub(crate) struct FieldWriter {
    runs: Vec<Run>,
    /// How many records are still to come.
    left: usize,
    /// The run that is written.
    current: BytesMut,
    /// The indexes of its fields.
    indexes: Range<usize>,
}

/// The length of a field with a key-value of `record_bytes`, header included.
pub fn field_bytes(record_bytes: usize) -> usize {
    key_len(KVS) + encoded_len_varint(record_bytes as u64) + record_bytes
}

/// Appends the header of a field with a key-value of `record_bytes`.
pub fn put_field_header(record_bytes: usize, target: &mut impl BufMut) {
    put_header(KVS, record_bytes, target);
}

/// Like [`put_field_header`], for any field number below 16.
pub(crate) fn put_header(field_number: u32, record_bytes: usize, target: &mut impl BufMut) {
    // Most lengths take two bytes, and one write is cheaper than three.
    if let 0x80..0x4000 = record_bytes {
        let key = (field_number << 3 | WireType::LengthDelimited as u32) as u8;
        return target.put_slice(&[key, record_bytes as u8 | 0x80, (record_bytes >> 7) as u8]);
    }
    encode_key(field_number, WireType::LengthDelimited, target);
    encode_varint(record_bytes as u64, target);
}

impl Fields {
    pub(crate) fn new(mut runs: Vec<Run>, keys: usize) -> Fields {
        runs.sort_unstable_by_key(|(index, _)| *index);
        Fields { chunks: runs.into_iter().map(|(_, chunk)| chunk).collect(), keys }
    }
}

impl FieldWriter {
    /// A writer for about `keys` records.
    pub(crate) fn with_capacity(keys: usize) -> FieldWriter {
        FieldWriter { runs: Vec::new(), left: keys, current: BytesMut::new(), indexes: 0..0 }
    }

    /// Adds the record with this index. It joins the current run if its index is the next one.
    pub(crate) fn push(&mut self, index: usize, record: &[u8]) {
        let len = field_bytes(record.len());
        let has_room = self.current.capacity() - self.current.len() >= len;
        if index != self.indexes.end || !has_room {
            self.end_run();
            self.indexes = index..index;
        }
        if !has_room {
            // Assume that the other records are about as long as this one.
            let expected = len.saturating_mul(self.left).saturating_mul(9) / 8;
            self.current.reserve(len.max(expected.min(BUFFER_BYTES)));
        }
        self.left = self.left.saturating_sub(1);
        put_field_header(record.len(), &mut self.current);
        self.current.extend_from_slice(record);
        self.indexes.end += 1;
    }

    pub(crate) fn finish(mut self) -> Vec<Run> {
        self.end_run();
        self.runs
    }

    fn end_run(&mut self) {
        if !self.current.is_empty() {
            self.runs.push((self.indexes.start, self.current.split().freeze()));
        }
    }
}

#[cfg(test)]
mod tests {
    use etcd_proto::etcdserverpb::RangeResponse;
    use etcd_proto::mvccpb::KeyValue;
    use prost::Message as _;

    use super::*;

    fn record(number: usize, value_bytes: usize) -> KeyValue {
        let key = number.to_string().into();
        KeyValue { key, value: vec![7; value_bytes].into(), ..KeyValue::default() }
    }

    /// Adds records in the order of `indexes`, and expects them in ascending order in `chunks`
    /// chunks.
    fn check(indexes: &[usize], value_bytes: usize, chunks: usize) {
        let mut writer = FieldWriter::with_capacity(indexes.len());
        for &index in indexes {
            writer.push(index, &record(index, value_bytes).encode_to_vec());
        }
        let fields = Fields::new(writer.finish(), indexes.len());
        assert_eq!((fields.keys, fields.chunks.len()), (indexes.len(), chunks));
        let kvs = (0..indexes.len()).map(|index| record(index, value_bytes)).collect();
        let expected = RangeResponse { kvs, ..RangeResponse::default() };
        assert_eq!(fields.chunks.concat(), expected.encode_to_vec());
    }

    #[test]
    fn a_header_is_the_key_and_the_length() {
        for len in [0, 127, 128, 300, 0x3fff, 0x4000] {
            let (mut header, mut expected) = (Vec::new(), vec![0x12]);
            put_field_header(len, &mut header);
            encode_varint(len as u64, &mut expected);
            assert_eq!(header, expected);
        }
    }

    #[test]
    fn neighbours_share_a_chunk() {
        check(&[], 0, 0);
        check(&[0, 1, 2], 5, 1);
        check(&[1, 0], 5, 2);
        check(&[3, 4, 0, 1, 2, 5], 5, 3);
    }

    #[test]
    fn a_chunk_is_bounded_unless_it_is_a_single_field() {
        check(&[0, 1, 2, 3], BUFFER_BYTES / 2 - 20, 2);
        check(&[0, 1, 2], BUFFER_BYTES, 3);
        check(&[2, 1, 0], BUFFER_BYTES * 3, 3);
    }
}
