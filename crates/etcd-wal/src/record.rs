//! Encodes and decodes the records of a log and their frames.

use etcd_proto::raftpb::Entry;
use prost::encoding::{
    DecodeContext, WireType, decode_key, decode_varint, encode_varint, skip_field,
};

/// The size of a frame's length field, which is also the alignment of frames.
pub(crate) const LENGTH_BYTES: usize = 8;
/// An upper bound on the overhead of a record or an entry, including padding.
const FIELDS_BYTES: usize = 64;

/// The record types.
pub(crate) mod kind {
    pub(crate) const METADATA: i64 = 1;
    pub(crate) const ENTRY: i64 = 2;
    pub(crate) const HARD_STATE: i64 = 3;
    /// The running checksum, which the following records continue.
    pub(crate) const CHECKSUM: i64 = 4;
    pub(crate) const SNAPSHOT: i64 = 5;
}

/// The length field at the start of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Length {
    pub(crate) record: u64,
    /// At most 7 bytes.
    pub(crate) padding: u64,
}

/// A `walpb::Record` that borrows its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Record<'b> {
    /// One of [`kind`].
    pub(crate) kind: i64,
    /// CRC-32C over the data of all records up to this one.
    pub(crate) crc: u32,
    pub(crate) data: &'b [u8],
}

/// The term and index of an entry. Decoding skips the entry's data.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct EntryPosition {
    #[prost(uint64, tag = "2")]
    pub(crate) term: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) index: u64,
}

impl Length {
    /// Returns `None` for zero, which marks the end of the frames.
    pub(crate) fn decode(field: [u8; LENGTH_BYTES]) -> Option<Length> {
        let field = u64::from_le_bytes(field);
        let top = field >> 56;
        let padding = if top & 0x80 == 0 { 0 } else { top & 7 };
        (field != 0).then_some(Length { record: field & ((1 << 56) - 1), padding })
    }

    fn of(record: usize) -> Length {
        let padding = record.next_multiple_of(LENGTH_BYTES) - record;
        Length { record: record as u64, padding: padding as u64 }
    }

    fn encode(self) -> [u8; LENGTH_BYTES] {
        let top = if self.padding == 0 { 0 } else { 0x80 | self.padding };
        (self.record | top << 56).to_le_bytes()
    }
}

impl<'b> Record<'b> {
    /// Returns `None` if the bytes are not a valid record.
    pub(crate) fn decode(mut bytes: &'b [u8]) -> Option<Record<'b>> {
        let mut record = Record { kind: 0, crc: 0, data: &[] };
        while !bytes.is_empty() {
            let (field, wire_type) = decode_key(&mut bytes).ok()?;
            match (field, wire_type) {
                (1, WireType::Varint) => {
                    record.kind = decode_varint(&mut bytes).ok()?.cast_signed();
                }
                // Protobuf truncates a number that is too large for its field.
                (2, WireType::Varint) => record.crc = decode_varint(&mut bytes).ok()? as u32,
                (3, WireType::LengthDelimited) => {
                    let length = usize::try_from(decode_varint(&mut bytes).ok()?).ok()?;
                    record.data = bytes.split_off(..length)?;
                }
                (1..=3, _) => return None,
                _ => skip_field(wire_type, field, &mut bytes, DecodeContext::default()).ok()?,
            }
        }
        Some(record)
    }

    /// Encodes the record with its frame.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut frame = Vec::with_capacity(FIELDS_BYTES + self.data.len());
        frame.extend_from_slice(&[0; LENGTH_BYTES]);
        frame.push(0x08);
        encode_varint(self.kind.cast_unsigned(), &mut frame);
        frame.push(0x10);
        encode_varint(self.crc.into(), &mut frame);
        if !self.data.is_empty() {
            frame.push(0x1a);
            encode_varint(self.data.len() as u64, &mut frame);
            frame.extend_from_slice(self.data);
        }
        let length = Length::of(frame.len() - LENGTH_BYTES);
        frame[..LENGTH_BYTES].copy_from_slice(&length.encode());
        frame.resize(frame.len() + length.padding as usize, 0);
        frame
    }
}

/// The entry as etcd up to 3.6 writes it: with type, term and index even when they are zero.
pub(crate) fn encode_entry(entry: &Entry) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(FIELDS_BYTES + entry.data.len());
    bytes.push(0x08);
    encode_varint(i64::from(entry.r#type).cast_unsigned(), &mut bytes);
    bytes.push(0x10);
    encode_varint(entry.term, &mut bytes);
    bytes.push(0x18);
    encode_varint(entry.index, &mut bytes);
    if !entry.data.is_empty() {
        bytes.push(0x22);
        encode_varint(entry.data.len() as u64, &mut bytes);
        bytes.extend_from_slice(&entry.data);
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message as _;

    #[test]
    fn frames_are_padded_to_eight_bytes() {
        for bytes in 0..32 {
            let data = vec![1; bytes];
            let record = Record { kind: kind::ENTRY, crc: 7, data: &data };
            let frame = record.encode();
            assert_eq!(frame.len() % LENGTH_BYTES, 0);
            let (field, rest) = frame.split_first_chunk().expect("a frame begins with its length");
            let length = Length::decode(*field).expect("it is not empty");
            assert_eq!(length.record + length.padding, rest.len() as u64);
            assert_eq!(Record::decode(&rest[..length.record as usize]), Some(record));
        }
    }

    #[test]
    fn a_record_is_the_message_that_the_proto_file_describes() {
        let message = etcd_proto::walpb::Record { r#type: 5, crc: 1 << 31, data: Some("d".into()) };
        let bytes = message.encode_to_vec();
        let record = Record { kind: kind::SNAPSHOT, crc: 1 << 31, data: b"d" };
        assert_eq!(Record::decode(&bytes), Some(record));
        assert_eq!(record.encode()[LENGTH_BYTES..][..bytes.len()], bytes);
    }

    #[test]
    fn unknown_fields_are_skipped_and_invalid_ones_rejected() {
        let record = Record { kind: kind::ENTRY, crc: 3, data: &[] };
        assert_eq!(Record::decode(&[0x08, 2, 0x20, 9, 0x10, 3]), Some(record));
        for bytes in [&[0x0a, 0][..], &[0x1a, 2, 0], &[0x08], &[0, 0], &[0x1a, 0xff, 0xff, 0xff]] {
            assert_eq!(Record::decode(bytes), None, "{bytes:?}");
        }
    }

    #[test]
    fn an_entry_is_written_with_its_zeros() {
        let zeros = Entry { term: 1, ..Entry::default() };
        assert_eq!(encode_entry(&zeros), [0x08, 0, 0x10, 1, 0x18, 0]);
        let entry = Entry { r#type: 1, term: 300, index: 4, data: "data".into() };
        let bytes = encode_entry(&entry);
        assert_eq!(bytes, entry.encode_to_vec());
        let position = EntryPosition { term: 300, index: 4 };
        assert_eq!(EntryPosition::decode(&bytes[..]), Ok(position));
    }
}
