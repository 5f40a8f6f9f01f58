//! Removes the prefix from encoded key-values, without decoding them.
//!
//! A record is an encoded `mvccpb.KeyValue`, which starts with its key. A lowered length keeps its width, by bytes that
//! only continue it. So each record shrinks by exactly the prefix, and a response's length is known before it is read.

use std::ops::Deref;

use bytes::BufMut;

use crate::Namespace;

/// The first byte of the field `key`.
const KEY_TAG: u8 = 0x0a;
/// The bit of a varint's byte that says that another byte follows.
const CONTINUES: u8 = 0x80;
/// The bits of a number in each byte of its varint.
const VARINT_BITS: usize = 7;
/// A tag of one byte, and a length of 32 bits.
const MAX_HEAD_BYTES: usize = 6;

/// A record is malformed, or its key lacks the prefix. It must not be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a key is outside the keyspace")]
pub struct ForeignKey;

/// The tag and the length with which a field starts.
#[derive(Debug, Clone, Copy)]
pub struct RecordHead {
    bytes: [u8; MAX_HEAD_BYTES],
    width: usize,
}

impl Deref for RecordHead {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.bytes[..self.width]
    }
}

/// Lowers the length in the head of a field by `cut_bytes`. Returns the width of the head, and the length that it had.
#[inline]
fn shorten(field: &mut [u8], cut_bytes: usize) -> Option<(usize, usize)> {
    let rest = field.get_mut(1..)?;
    let last = rest.iter().take(MAX_HEAD_BYTES - 1).position(|byte| byte & CONTINUES == 0)?;
    let digits = &mut rest[..=last];
    let mut length = 0;
    for byte in digits.iter().rev() {
        length = (length << VARINT_BITS) | usize::from(byte & !CONTINUES);
    }
    let mut left = length.checked_sub(cut_bytes)?;
    for byte in digits {
        *byte = (*byte & CONTINUES) | (left as u8 & !CONTINUES);
        left >>= VARINT_BITS;
    }
    Some((last + 2, length))
}

impl Namespace {
    /// The new start of a record, and the offset in `record` of what follows it. `None` if its key lacks the prefix.
    pub fn split_record(&self, record: &[u8]) -> Option<(RecordHead, usize)> {
        let mut bytes = [0; MAX_HEAD_BYTES];
        bytes.iter_mut().zip(record).for_each(|(copy, byte)| *copy = *byte);
        let (width, _) = shorten(&mut bytes, self.prefix().len())?;
        let head = RecordHead { bytes, width };
        self.has_prefix(record, width).then_some((head, width + self.prefix().len()))
    }

    /// Whether a record starts with a key whose head has `head_width` bytes, and the prefix follows that head.
    #[inline]
    fn has_prefix(&self, record: &[u8], head_width: usize) -> bool {
        let split = record.split_at_checked(head_width);
        split.is_some_and(|(head, key)| head[0] == KEY_TAG && key.starts_with(self.prefix()))
    }

    /// Appends a record without the prefix.
    ///
    /// # Errors
    /// [`ForeignKey`]. Nothing was appended then.
    pub fn put_cut_record(
        &self,
        record: &[u8],
        target: &mut impl BufMut,
    ) -> Result<(), ForeignKey> {
        let (head, rest) = self.split_record(record).ok_or(ForeignKey)?;
        target.put_slice(&head);
        target.put_slice(&record[rest..]);
        Ok(())
    }

    /// Removes the prefix, in place, from whole fields that each hold a record and have a number below 16. Returns
    /// their new length, which is less by the prefix's length for each.
    ///
    /// # Errors
    /// [`ForeignKey`]. The buffer is garbled then.
    pub fn cut_fields(&self, fields: &mut [u8]) -> Result<usize, ForeignKey> {
        let cut_bytes = self.prefix().len();
        let mut next_field = 0;
        // All that lies between two prefixes moves at once: from `unmoved` to `written`.
        let mut unmoved = 0;
        let mut written = 0;
        while next_field < fields.len() {
            let (field_width, record_bytes) =
                shorten(&mut fields[next_field..], cut_bytes).ok_or(ForeignKey)?;
            let start = next_field + field_width;
            let record = fields[start..].get_mut(..record_bytes).ok_or(ForeignKey)?;
            let (key_width, _) = shorten(record, cut_bytes).ok_or(ForeignKey)?;
            if !self.has_prefix(record, key_width) {
                return Err(ForeignKey);
            }
            let key_start = start + key_width;
            fields.copy_within(unmoved..key_start, written);
            written += key_start - unmoved;
            unmoved = key_start + cut_bytes;
            next_field = start + record_bytes;
        }
        fields.copy_within(unmoved.., written);
        Ok(written + fields.len() - unmoved)
    }
}

#[cfg(test)]
mod tests {
    use etcd_proto::etcdserverpb::RangeResponse;
    use etcd_proto::mvccpb::KeyValue;
    use prost::Message as _;

    use super::*;
    use crate::Keyed as _;

    const PREFIX: &str = "/clusters/17/";

    fn key_value(key: String, value_bytes: usize) -> KeyValue {
        let value = vec![b'v'; value_bytes].into();
        KeyValue { key: key.into(), value, mod_revision: 7, ..KeyValue::default() }
    }

    /// Keys and records whose lengths lie on both sides of each width of a varint, with and without the prefix.
    fn key_values() -> Vec<KeyValue> {
        let lengths = (1..4).chain(90..150).chain(16_340..16_400);
        let pair = |length| {
            let long_key = key_value(format!("{PREFIX}{}", "k".repeat(length)), 0);
            [long_key, key_value(format!("{PREFIX}k"), length)]
        };
        lengths.flat_map(pair).collect()
    }

    #[test]
    fn cut_fields_decode_as_the_stripped_ones() {
        let namespace = Namespace::new(PREFIX);
        let mut response = RangeResponse { kvs: key_values(), ..RangeResponse::default() };
        let mut fields = response.encode_to_vec();
        let length = namespace.cut_fields(&mut fields).unwrap();
        assert_eq!(length, fields.len() - response.kvs.len() * PREFIX.len());
        response.strip_prefix(&namespace);
        assert!(RangeResponse::decode(&fields[..length]).unwrap() == response);
    }

    #[test]
    fn a_cut_record_decodes_as_the_stripped_one() {
        let namespace = Namespace::new(PREFIX);
        for mut kv in key_values() {
            let mut cut = Vec::new();
            namespace.put_cut_record(&kv.encode_to_vec(), &mut cut).unwrap();
            assert_eq!(cut.len(), kv.encoded_len() - PREFIX.len());
            assert!(namespace.strip(&mut kv.key));
            assert_eq!(KeyValue::decode(&cut[..]).unwrap(), kv);
        }
    }

    #[test]
    fn a_key_without_the_prefix_is_refused() {
        let namespace = Namespace::new("/a/\x18");
        // The field after the last key starts with the prefix's last byte.
        for key in ["/b/\x18k", "", "/a/"] {
            let kvs = vec![key_value(key.to_owned(), 20)];
            assert!(namespace.split_record(&kvs[0].encode_to_vec()).is_none(), "{key:?}");
            let mut fields = RangeResponse { kvs, ..RangeResponse::default() }.encode_to_vec();
            assert_eq!(namespace.cut_fields(&mut fields), Err(ForeignKey), "{key:?}");
        }
    }

    #[test]
    fn a_truncated_field_is_refused() {
        let kvs = vec![key_value(format!("{PREFIX}k"), 200)];
        let mut fields = RangeResponse { kvs, ..RangeResponse::default() }.encode_to_vec();
        for length in 1..fields.len() {
            assert_eq!(Namespace::new(PREFIX).cut_fields(&mut fields[..length]), Err(ForeignKey));
        }
    }
}
