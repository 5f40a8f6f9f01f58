//! Encodes and decodes stored records, which are `mvccpb.KeyValue` messages.
//!
//! Fields are in ascending order, and zero fields are left out, as etcd encodes them. The bytes
//! must be the same, as the hash of a store covers them.

pub(crate) mod lost;
pub(crate) mod pending;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::encoding::{
    WireType, decode_varint, encode_key, encode_varint, encoded_len_varint, int64, key_len,
};

const KEY: u32 = 1;
const CREATE_REVISION: u32 = 2;
const MOD_REVISION: u32 = 3;
const VERSION: u32 = 4;
const VALUE: u32 = 5;
const LEASE: u32 = 6;

/// A decoded record, borrowed from its bytes.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Record<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) create_revision: i64,
    pub(crate) mod_revision: i64,
    pub(crate) version: i64,
    pub(crate) value: &'a [u8],
    pub(crate) lease: i64,
}

impl<'a> Record<'a> {
    /// Decodes a record, and skips unknown fields. The error says what is wrong.
    pub(crate) fn parse(mut bytes: &'a [u8]) -> Result<Record<'a>, &'static str> {
        let mut record = Record::default();
        while bytes.has_remaining() {
            let tag = decode_varint(&mut bytes).map_err(|_| "a field's tag is truncated")?;
            match (tag >> 3, tag & 7) {
                (1, 2) => record.key = take(&mut bytes)?,
                (2, 0) => record.create_revision = number(&mut bytes)?,
                (3, 0) => record.mod_revision = number(&mut bytes)?,
                (4, 0) => record.version = number(&mut bytes)?,
                (5, 2) => record.value = take(&mut bytes)?,
                (6, 0) => record.lease = number(&mut bytes)?,
                (_, 0) => drop(number(&mut bytes)?),
                (_, 2) => drop(take(&mut bytes)?),
                (_, 1) => skip(&mut bytes, 8)?,
                (_, 5) => skip(&mut bytes, 4)?,
                _ => return Err("a field has an unknown wire type"),
            }
        }
        Ok(record)
    }
}

fn number(bytes: &mut &[u8]) -> Result<i64, &'static str> {
    let number = decode_varint(bytes).map_err(|_| "a number is truncated")?;
    Ok(number.cast_signed())
}

fn take<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], &'static str> {
    let len = decode_varint(bytes).map_err(|_| "a length is truncated")?;
    let len = usize::try_from(len).map_err(|_| "a length is out of range")?;
    let (field, rest) = bytes.split_at_checked(len).ok_or("a field is truncated")?;
    *bytes = rest;
    Ok(field)
}

fn skip(bytes: &mut &[u8], len: usize) -> Result<(), &'static str> {
    *bytes = bytes.get(len..).ok_or("a field is truncated")?;
    Ok(())
}

/// Appends an encoded record.
pub(crate) fn encode(record: &Record<'_>, buffer: &mut Vec<u8>) {
    let Record { key, create_revision, mod_revision, version, value, lease } = *record;
    encode_without_value(key, create_revision, mod_revision, version, buffer);
    encode_bytes(VALUE, value, buffer);
    encode_number(LEASE, lease, buffer);
}

/// An encoded record, in a buffer of its own that it fills.
pub(crate) fn to_bytes(record: &Record<'_>) -> Bytes {
    let mut buffer = Vec::with_capacity(encoded_len(record) as usize);
    encode(record, &mut buffer);
    buffer.into()
}

/// The length of an encoded record.
pub(crate) fn encoded_len(record: &Record<'_>) -> u32 {
    let Record { key, create_revision, mod_revision, version, value, lease } = *record;
    let len = u32::try_from(field_len(KEY, key.len()) + field_len(VALUE, value.len()));
    len.expect("a record takes less than 4 GiB")
        + generation_bytes(create_revision, version)
        + number_bytes(MOD_REVISION, mod_revision)
        + number_bytes(LEASE, lease)
}

/// The length of the value in a record of `bytes`, which has a key and these numbers.
pub(crate) fn value_len(bytes: u32, key_bytes: usize, numbers: &Record<'_>) -> usize {
    let field =
        (bytes as usize).saturating_sub(encoded_len(numbers) as usize + field_len(KEY, key_bytes));
    (0..=field).rfind(|len| field_len(VALUE, *len) <= field).unwrap_or(0)
}

fn field_len(tag: u32, len: usize) -> usize {
    if len == 0 { 0 } else { key_len(tag) + encoded_len_varint(len as u64) + len }
}

/// What the create revision and the version add to the length of a record.
pub(crate) fn generation_bytes(create_revision: i64, version: i64) -> u32 {
    number_bytes(CREATE_REVISION, create_revision) + number_bytes(VERSION, version)
}

fn number_bytes(tag: u32, number: i64) -> u32 {
    if number == 0 { 0 } else { int64::encoded_len(tag, &number) as u32 }
}

/// Appends what the index needs of a stored record. An invalid one is kept whole, so that the reader
/// reports it. Index files store the result, so it must not change.
pub(crate) fn summarize(stored: &[u8], summary: &mut Vec<u8>) {
    match Record::parse(stored) {
        Ok(record) => encode(&Record { value: &[], mod_revision: 0, ..record }, summary),
        Err(_) => summary.extend_from_slice(stored),
    }
}

/// The encoded record of a tombstone. It has only the key.
pub(crate) fn tombstone(key: &[u8]) -> Bytes {
    to_bytes(&Record { key, ..Record::default() })
}

/// Appends an encoded record without value and lease, as `keys_only` requests return it.
pub(crate) fn encode_without_value(
    key: &[u8],
    create_revision: i64,
    mod_revision: i64,
    version: i64,
    buffer: &mut impl BufMut,
) {
    encode_bytes(KEY, key, buffer);
    encode_number(CREATE_REVISION, create_revision, buffer);
    encode_number(MOD_REVISION, mod_revision, buffer);
    encode_number(VERSION, version, buffer);
}

fn encode_bytes(tag: u32, bytes: &[u8], buffer: &mut impl BufMut) {
    if !bytes.is_empty() {
        encode_key(tag, WireType::LengthDelimited, buffer);
        encode_varint(bytes.len() as u64, buffer);
        buffer.put_slice(bytes);
    }
}

fn encode_number(tag: u32, number: i64, buffer: &mut impl BufMut) {
    if number != 0 {
        int64::encode(tag, &number, buffer);
    }
}

/// Encodes a record without its value.
pub(crate) fn strip_value(record: &Record<'_>) -> Bytes {
    let mut buffer = BytesMut::with_capacity(record.key.len() + 48);
    let Record { key, create_revision, mod_revision, version, lease, .. } = *record;
    encode_without_value(key, create_revision, mod_revision, version, &mut buffer);
    encode_number(LEASE, lease, &mut buffer);
    buffer.freeze()
}

#[cfg(test)]
mod tests {
    use etcd_proto::mvccpb::KeyValue;
    use prost::Message as _;

    use super::*;

    #[test]
    fn the_length_of_a_value_follows_from_that_of_its_record() {
        let numbers = Record {
            create_revision: 2,
            mod_revision: 300,
            version: 1,
            lease: -1,
            ..Record::default()
        };
        for len in [0, 1, 126, 127, 128, 129, 16_383, 16_384] {
            let bytes = encoded_len(&Record { key: b"key", value: &vec![0; len], ..numbers });
            assert_eq!(value_len(bytes, 3, &numbers), len);
        }
    }

    /// Encodes a record, and compares it with prost's encoding.
    fn put(kv: &KeyValue) -> Bytes {
        let KeyValue { create_revision, mod_revision, version, lease, .. } = *kv;
        let (key, value) = (&kv.key[..], &kv.value[..]);
        let record = Record { key, create_revision, mod_revision, version, value, lease };
        let mut buffer = Vec::new();
        encode(&record, &mut buffer);
        assert_eq!(buffer, kv.encode_to_vec());
        assert_eq!(encoded_len(&record) as usize, buffer.len());
        buffer.into()
    }

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn sample() -> KeyValue {
        KeyValue {
            key: "foo".into(),
            create_revision: 2,
            mod_revision: 2,
            version: 1,
            value: "bar".into(),
            lease: 0,
        }
    }

    #[test]
    fn a_put_is_canonical_protobuf() {
        assert_eq!(hex(&put(&sample())), "0a03666f6f1002180220012a03626172");
    }

    #[test]
    fn a_tombstone_holds_only_the_key() {
        assert_eq!(hex(&tombstone(b"foo")), "0a03666f6f");
    }

    #[test]
    fn parsing_gives_every_field_back() {
        let lease = -7;
        let bytes = put(&KeyValue { lease, mod_revision: 1 << 50, ..sample() });
        let expected = Record {
            key: b"foo",
            create_revision: 2,
            mod_revision: 1 << 50,
            version: 1,
            value: b"bar",
            lease,
        };
        assert_eq!(Record::parse(&bytes), Ok(expected));
    }

    #[test]
    fn an_empty_record_has_the_empty_key() {
        assert_eq!(Record::parse(b""), Ok(Record::default()));
    }

    #[test]
    fn unknown_fields_are_skipped() {
        let mut bytes = put(&sample()).to_vec();
        bytes.extend_from_slice(&[0x38, 5, 0x42, 1, 9, 0x49, 1, 2, 3, 4, 5, 6, 7, 8, 0x55, 1, 2]);
        bytes.extend_from_slice(&[3, 4]);
        assert_eq!(Record::parse(&bytes).unwrap().value, b"bar");
    }

    #[test]
    fn a_truncated_record_is_rejected() {
        let bytes = put(&sample());
        let field_ends = [5, 7, 9, 11, 16];
        for len in 0..bytes.len() {
            let parsed = Record::parse(&bytes[..len]);
            assert_eq!(parsed.is_ok(), len == 0 || field_ends.contains(&len), "{len} bytes");
        }
    }

    #[test]
    fn records_without_a_value_are_canonical_too() {
        let mut buffer = BytesMut::new();
        encode_without_value(b"foo", 2, 3, 2, &mut buffer);
        let expected = KeyValue { value: Bytes::new(), mod_revision: 3, version: 2, ..sample() };
        assert_eq!(buffer.freeze(), put(&expected));
        let leased = put(&KeyValue { lease: 9, ..sample() });
        let stripped = strip_value(&Record::parse(&leased).unwrap());
        assert_eq!(stripped, put(&KeyValue { lease: 9, value: Bytes::new(), ..sample() }));
    }
}
