//! Encodes txns from the last byte to the first. A message's length precedes it, so a forward
//! encoder computes the lengths of all inner levels at each level, which takes quadratic time.

use bytes::Bytes;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::response_op::Response;
use etcd_proto::etcdserverpb::{RequestOp, ResponseOp, TxnRequest, TxnResponse};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};

use crate::Nested;
use crate::nested::levels;
use crate::stack::with_stack;

/// Up to this depth the forward encoder is faster, as it copies each byte once. A command with a
/// txn that nests no other has this depth.
const FORWARD_LEVELS: usize = 2;

/// A message that can be encoded backwards.
pub trait Encode: Nested + Message {
    /// Writes the fields in reverse order.
    fn write(&self, target: &mut Backwards);
}

/// Encodes a message of any depth.
pub fn encode<T: Encode>(message: &T) -> Bytes {
    let levels = levels(message);
    if levels <= FORWARD_LEVELS {
        return message.encode_to_vec().into();
    }
    let mut target = Backwards::default();
    with_stack(levels, || {
        message.write(&mut target);
        debug_assert_eq!(target.reversed.len(), message.encoded_len(), "a field has vanished");
    });
    target.finish()
}

/// An output buffer that holds the encoded bytes in reverse order.
#[derive(Debug, Default)]
pub struct Backwards {
    reversed: Vec<u8>,
    scratch: Vec<u8>,
}

impl Backwards {
    /// Returns the bytes in their normal order.
    pub(crate) fn finish(mut self) -> Bytes {
        self.reversed.reverse();
        self.reversed.into()
    }

    /// Writes the fields of a message that is not deep.
    pub(crate) fn fields(&mut self, message: &impl Message) {
        self.write_reversed(|scratch| message.encode_raw(scratch));
    }

    /// Writes a message that is not deep, as a field.
    pub(crate) fn leaf(&mut self, field: u32, message: &impl Message) {
        self.message(field, |target| target.fields(message));
    }

    /// Writes a message as a field, whose own fields are written by `write`.
    pub(crate) fn message(&mut self, field: u32, write: impl FnOnce(&mut Backwards)) {
        let before = self.reversed.len();
        write(self);
        let length = self.reversed.len() - before;
        self.write_reversed(|scratch| {
            encode_key(field, WireType::LengthDelimited, scratch);
            encode_varint(length as u64, scratch);
        });
    }

    fn write_reversed(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        self.scratch.clear();
        write(&mut self.scratch);
        self.reversed.extend(self.scratch.iter().rev());
    }
}

// These patterns have no `..`, so that a new field does not compile until it is written here.
impl Encode for TxnRequest {
    fn write(&self, target: &mut Backwards) {
        let TxnRequest { compare, success, failure } = self;
        for (field, list) in [(3, failure), (2, success)] {
            for operation @ RequestOp { request } in list.iter().rev() {
                target.message(field, |target| match request {
                    Some(Request::RequestTxn(txn)) => target.message(4, |target| txn.write(target)),
                    _ => target.fields(operation),
                });
            }
        }
        for compare in compare.iter().rev() {
            target.leaf(1, compare);
        }
    }
}

impl Encode for TxnResponse {
    fn write(&self, target: &mut Backwards) {
        let TxnResponse { ref header, succeeded, ref responses } = *self;
        for operation @ ResponseOp { response } in responses.iter().rev() {
            target.message(3, |target| match response {
                Some(Response::ResponseTxn(txn)) => target.message(4, |target| txn.write(target)),
                _ => target.fields(operation),
            });
        }
        target.fields(&TxnResponse { succeeded, ..TxnResponse::default() });
        if let Some(header) = header {
            target.leaf(1, header);
        }
    }
}
