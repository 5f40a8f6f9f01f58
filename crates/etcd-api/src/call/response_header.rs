//! Adds `leader_id`, a field of etcd 3.8, to the headers of encoded responses.
//!
//! The struct `ResponseHeader` cannot have it: programs construct that with its four fields. The
//! routes of Put, Range, DeleteRange, Txn and Watch encode a [`Header`]. The responses of the
//! generated servers are rewritten.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use etcd_proto::etcdserverpb::ResponseHeader;
use etcd_proto::grpc_framing::{PREFIX_BYTES, put_prefix};
use prost::Message as _;
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint, uint64};

use crate::Api;
use crate::state::limits::MAX_SENT_BYTES;

const LEADER_ID: u32 = 5;
/// The key of field 1 if that is a message: the header, or the response in a `RangeStreamResponse`.
const FIRST_MESSAGE: u8 = 0x0a;
/// The key of `cluster_id`, with which a header begins.
const CLUSTER_ID: u8 = 0x08;
/// The rest of a longer message becomes a frame of its own, so that it is not copied.
const COPIED_BYTES: usize = 8 << 10;

/// The first field of a response.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Header {
    pub(crate) fields: ResponseHeader,
    pub(crate) leader: Option<u64>,
}

impl Api {
    /// Adds the leader that this member knows.
    pub(crate) fn with_leader(&self, fields: ResponseHeader) -> Header {
        Header { fields, leader: self.leader_id() }
    }

    pub(crate) fn leader_id(&self) -> Option<u64> {
        self.raft.leader().filter(|_| self.health.extends_headers).map(|leader| leader.0)
    }

    /// The header of a response that has none in etcd 3.7.
    pub(crate) fn added_header(&self) -> Option<ResponseHeader> {
        self.complete_header(None).filter(|_| self.health.extends_headers)
    }
}

impl From<ResponseHeader> for Header {
    fn from(fields: ResponseHeader) -> Header {
        Header { fields, leader: None }
    }
}

impl Header {
    /// The length of the field, whose key and length take one byte each.
    pub(crate) fn field_len(&self) -> usize {
        2 + self.fields.encoded_len()
            + self.leader.map_or(0, |leader| uint64::encoded_len(LEADER_ID, &leader))
    }

    pub(crate) fn put_field(&self, target: &mut impl bytes::BufMut) {
        target.put_slice(&[FIRST_MESSAGE, (self.field_len() - 2) as u8]);
        self.fields.encode_raw(target);
        if let Some(leader) = &self.leader {
            uint64::encode(LEADER_ID, leader, target);
        }
    }
}

/// Rewrites the DATA frames of one response. Encoders never split the start of a message.
#[derive(Default)]
pub(crate) struct LeaderIdWriter {
    input: Bytes,
    /// How many bytes of the current message still pass unchanged.
    unchanged: usize,
}

impl LeaderIdWriter {
    /// Whether all input was returned.
    pub(crate) fn is_empty(&self) -> bool {
        self.input.is_empty()
    }

    /// Takes the next frame. It must be empty.
    pub(crate) fn push(&mut self, frame: Bytes) {
        self.input = frame;
    }

    /// The next frame to send.
    pub(crate) fn pop(&mut self, leader: Option<u64>) -> Bytes {
        let mut output = BytesMut::new();
        while self.unchanged == 0 && !self.input.is_empty() {
            let Some(mut len) = self.input.get(1..PREFIX_BYTES) else {
                self.unchanged = usize::MAX;
                break;
            };
            let len = len.get_u32() as usize;
            if output.is_empty() {
                let copied = if len <= COPIED_BYTES { self.input.len() } else { 0 };
                output.reserve(copied + copied / 4 + 80);
            }
            let message = &self.input[PREFIX_BYTES..self.input.len().min(PREFIX_BYTES + len)];
            let read = leader.and_then(|leader| put_start(message, len, leader, &mut output));
            let read = read.map_or(0, |read| PREFIX_BYTES + read);
            match self.input.get(read..PREFIX_BYTES + len).filter(|_| len <= COPIED_BYTES) {
                Some(rest) => {
                    output.put_slice(rest);
                    self.input.advance(PREFIX_BYTES + len);
                }
                None => {
                    self.unchanged = PREFIX_BYTES + len - read;
                    self.input.advance(read);
                }
            }
        }
        if !output.is_empty() {
            return output.freeze();
        }
        let len = self.unchanged.min(self.input.len());
        self.unchanged -= len;
        self.input.split_to(len)
    }
}

/// Writes the prefix and the longer header of a message of `len` bytes that begins with `start`.
/// Returns how many bytes of it they replace, or `None` if it has no header.
fn put_start(start: &[u8], len: usize, leader: u64, output: &mut BytesMut) -> Option<usize> {
    let mut rest = start;
    let first = enter_first_field(&mut rest)?;
    let (wrapper, header_len) = match enter_first_field(&mut rest) {
        Some(header_len) => (Some(first), header_len),
        None => (None, first),
    };
    let header = rest.get(..header_len).filter(|header| header.starts_with(&[CLUSTER_ID]))?;
    let read = start.len() - rest.len() + header_len;
    // A header stays under 128 bytes, so its length stays one byte long.
    let added = uint64::encoded_len(LEADER_ID, &leader);
    let lengths = wrapper.into_iter().chain([header_len]).map(|len| (len + added) as u64);
    let keys: usize = lengths.clone().map(|len| 1 + encoded_len_varint(len)).sum();
    let len = len - read + keys + header_len + added;
    if len > MAX_SENT_BYTES {
        return None;
    }
    put_prefix(len, output);
    for len in lengths {
        output.put_u8(FIRST_MESSAGE);
        encode_varint(len, output);
    }
    output.put_slice(header);
    uint64::encode(LEADER_ID, &leader, output);
    Some(read)
}

/// Skips the key and the length of field 1, if that is a message. Returns its length.
fn enter_first_field(bytes: &mut &[u8]) -> Option<usize> {
    let mut rest = bytes.strip_prefix(&[FIRST_MESSAGE])?;
    let len = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
    *bytes = rest;
    Some(len)
}

#[cfg(test)]
mod tests {
    use etcd_proto::grpc_framing::with_prefix;

    use super::*;

    fn field(number: u32, content: &[u8]) -> Vec<u8> {
        let mut field = Vec::new();
        prost::encoding::bytes::encode(number, &content.to_vec(), &mut field);
        field
    }

    /// A response, the same in a wrapper, both without a header, and an empty message.
    fn messages(header: &[u8], value_bytes: usize) -> [Bytes; 5] {
        let value = field(2, &vec![FIRST_MESSAGE; value_bytes]);
        let response = [field(1, header), value.clone()].concat();
        [field(1, &response), response, field(1, &value), value, vec![]].map(|it| with_prefix(&it))
    }

    fn rewrite<'f>(frames: impl Iterator<Item = &'f [u8]>, leader: Option<u64>) -> Vec<u8> {
        let (mut writer, mut output) = (LeaderIdWriter::default(), Vec::new());
        for frame in frames {
            writer.push(Bytes::copy_from_slice(frame));
            while !writer.is_empty() {
                output.extend(writer.pop(leader));
            }
        }
        output
    }

    #[test]
    fn each_header_gets_the_leader_whatever_the_lengths_of_messages_and_frames() {
        for value_bytes in (0..140).chain(16_370..16_390) {
            let input = messages(b"\x08\x01", value_bytes);
            let expected = messages(b"\x08\x01\x28\x80\x01", value_bytes).concat();
            let whole = input.concat();
            assert_eq!(rewrite([&whole[..]].into_iter(), Some(128)), expected);
            assert_eq!(rewrite(input.iter().flat_map(|it| it.chunks(50)), Some(128)), expected);
            assert_eq!(rewrite([&whole[..]].into_iter(), None), whole);
        }
    }
}
