//! A prefix of keys, and how single keys and ranges get and lose it.

use bytes::{Buf as _, Bytes};
use etcd_proto::mvccpb::KeyValue;
use prost::encoding::{encoded_len_varint, key_len};

/// A prefix of keys. An empty one changes no key.
#[derive(Clone, Debug)]
pub struct Namespace {
    prefix: Bytes,
    end: Bytes,
}

impl Namespace {
    /// The namespace of all keys that start with `prefix`.
    pub fn new(prefix: &str) -> Namespace {
        Namespace { prefix: prefix.to_owned().into(), end: prefix_end(prefix.as_bytes()) }
    }

    /// Whether the prefix is empty.
    pub fn is_empty(&self) -> bool {
        self.prefix.is_empty()
    }

    /// What all its keys start with.
    pub fn prefix(&self) -> &Bytes {
        &self.prefix
    }

    /// The `range_end` that an open end becomes.
    pub fn end(&self) -> &Bytes {
        &self.end
    }

    /// Moves a range into the namespace. An empty key stays empty, so that the member refuses it. Returns how many bytes
    /// the encoding of the two fields gains.
    pub fn prefix_range(&self, key: &mut Bytes, end: &mut Bytes) -> usize {
        if self.is_empty() || key.is_empty() {
            return 0;
        }
        let gain_of_end = match &end[..] {
            [0] => replace(end, self.end.clone()),
            _ => self.prefix_key(end),
        };
        self.prefix_key(key) + gain_of_end
    }

    /// Like [`Namespace::prefix_range`], for a single key.
    pub(crate) fn prefix_key(&self, key: &mut Bytes) -> usize {
        if key.is_empty() { 0 } else { self.prefix_name(key) }
    }

    /// Like [`Namespace::prefix_key`], for the name of a lock or an election, which may be empty.
    pub(crate) fn prefix_name(&self, name: &mut Bytes) -> usize {
        if self.is_empty() {
            return 0;
        }
        let prefixed = [&self.prefix[..], &name[..]].concat();
        replace(name, prefixed.into())
    }

    /// Removes the prefix. Returns whether the key had it.
    pub fn strip(&self, key: &mut Bytes) -> bool {
        let is_inside = key.starts_with(&self.prefix);
        if is_inside {
            key.advance(self.prefix.len());
        }
        is_inside
    }

    /// Removes the prefix from each key that has it.
    pub fn strip_all<'k>(&self, kvs: impl IntoIterator<Item = &'k mut KeyValue>) {
        for kv in kvs {
            self.strip(&mut kv.key);
        }
    }
}

/// The `range_end` of all keys that start with `prefix`: the first key after them, or `\0` if there is none.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    match prefix.iter().rposition(|byte| *byte < u8::MAX) {
        Some(last) => [&prefix[..last], &[prefix[last] + 1]].concat().into(),
        None => Bytes::from_static(b"\0"),
    }
}

/// Gives a field a value that is no shorter. Returns how many bytes its encoding gains.
fn replace(field: &mut Bytes, longer: Bytes) -> usize {
    let gain = field_bytes(&longer) - field_bytes(field);
    *field = longer;
    gain
}

/// The encoded length of a field whose number takes one byte. Protobuf leaves out an empty one.
fn field_bytes(value: &[u8]) -> usize {
    match value.len() {
        0 => 0,
        length => key_len(1) + encoded_len_varint(length as u64) + length,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_at_its_last_byte_that_can_grow() {
        assert_eq!(prefix_end(b"/a/"), "/a0");
        assert_eq!(prefix_end(b"a\xff\xff"), "b");
        assert_eq!(prefix_end(b"\xff"), "\0");
        assert_eq!(prefix_end(b""), "\0");
    }
}
