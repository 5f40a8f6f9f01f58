//! Decodes a txn without recursion.

use std::ops::RangeInclusive;

use bytes::{Buf as _, Bytes};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RequestOp, TxnRequest};
use prost::encoding::{
    DecodeContext, WireType, check_wire_type, decode_key, decode_varint, skip_field,
};
use prost::{DecodeError, Message as _};

use crate::Deep;
use crate::nested::drop_nested;

/// The maximum nesting depth of messages, as in etcd's decoder. A txn and the operation that
/// contains it count as two.
pub const MAX_DEPTH: usize = 10_000;

/// The field of a txn that holds conditions.
const COMPARE: u32 = 1;
/// The fields of a txn that hold operations.
const SUCCESS: u32 = 2;
const FAILURE: u32 = 3;
/// The field of an operation that holds a txn.
const TXN: u32 = 4;
/// The fields of an operation that hold a range, a put or a delete.
const LEAVES: RangeInclusive<u32> = 1..=3;

/// A decoding error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// Messages are nested deeper than [`MAX_DEPTH`].
    #[error("messages are nested too deep")]
    TooDeep,
    /// A message is shorter than its declared length.
    #[error("a message is truncated")]
    Truncated,
    /// The bytes break the rules of protobuf in another way.
    #[error(transparent)]
    Wire(#[from] DecodeError),
}

/// Decodes a txn, whose fields share `bytes`.
///
/// # Errors
/// The bytes are not a valid txn, or it is nested too deeply.
pub fn decode_txn(bytes: Bytes) -> Result<Deep<TxnRequest>, Malformed> {
    merge_txn(TxnRequest::default(), bytes)
}

/// Counts the compares and operations of an encoded txn at all levels, without decoding them. Each takes two bytes on the
/// wire at least, and over a hundred decoded. Of malformed bytes it counts at least what [`decode_txn`] makes before it fails.
pub fn count_operations(mut rest: &[u8]) -> usize {
    // The length of `rest` at the end of each open message. Operations and txns alternate.
    let (mut ends, mut count) = (Vec::new(), 0);
    while ends.len() < MAX_DEPTH
        && let Ok((field, wire_type)) = decode_key(&mut rest)
    {
        let is_in_txn = ends.len().is_multiple_of(2);
        count += usize::from(is_in_txn && matches!(field, COMPARE | SUCCESS | FAILURE));
        if matches!((is_in_txn, field), (true, SUCCESS | FAILURE) | (false, TXN)) {
            let Ok(length) = decode_varint(&mut rest) else { break };
            ends.push((rest.len() as u64).saturating_sub(length));
        } else if skip_field(wire_type, field, &mut rest, DecodeContext::default()).is_err() {
            break;
        }
        while ends.pop_if(|end| rest.len() as u64 <= *end).is_some() {}
    }
    count
}

/// Merges `bytes` into `txn`, as protobuf does when a message field occurs twice.
pub(crate) fn merge_txn(txn: TxnRequest, bytes: Bytes) -> Result<Deep<TxnRequest>, Malformed> {
    let mut decoder = Decoder { txns: vec![OpenTxn { txn, rest: bytes }], operations: Vec::new() };
    loop {
        let depth = decoder.txns.len() + decoder.operations.len();
        if let Some(operation) = decoder.operation() {
            match operation.read(depth)? {
                Some(inner) => decoder.txns.push(inner),
                None => decoder.close_operation(),
            }
        } else {
            match decoder.txn().read(depth)? {
                Some(operation) => decoder.operations.push(operation),
                None => {
                    if let Some(txn) = decoder.close_txn() {
                        return Ok(Deep::new(txn));
                    }
                }
            }
        }
    }
}

/// The stack of partly decoded messages. Txns and operations alternate, and a txn is outermost.
struct Decoder {
    /// Invariant: there is at least one txn, and as many txns as operations or one more.
    txns: Vec<OpenTxn>,
    operations: Vec<OpenOperation>,
}

/// A partly decoded txn with its remaining bytes.
struct OpenTxn {
    txn: TxnRequest,
    rest: Bytes,
}

/// A partly decoded operation with its remaining bytes.
struct OpenOperation {
    operation: RequestOp,
    rest: Bytes,
    list: List,
}

/// Which list of a txn an operation is in.
#[derive(Clone, Copy)]
enum List {
    Success,
    Failure,
}

impl Decoder {
    fn txn(&mut self) -> &mut OpenTxn {
        self.txns.last_mut().expect("the outermost is closed last")
    }

    /// The innermost open message, if it is an operation.
    fn operation(&mut self) -> Option<&mut OpenOperation> {
        let is_innermost = self.operations.len() == self.txns.len();
        self.operations.last_mut().filter(|_| is_innermost)
    }

    fn close_operation(&mut self) {
        if let Some(OpenOperation { mut operation, list, .. }) = self.operations.pop() {
            if let Some(Request::RequestTxn(txn)) = &mut operation.request {
                // Free the spare capacity: a `Vec` with one element allocates room for four.
                txn.compare.shrink_to_fit();
                txn.success.shrink_to_fit();
                txn.failure.shrink_to_fit();
            }
            let parent = &mut self.txn().txn;
            match list {
                List::Success => parent.success.push(operation),
                List::Failure => parent.failure.push(operation),
            }
        }
    }

    /// Puts the txn into its operation; the outermost has none and is returned.
    fn close_txn(&mut self) -> Option<TxnRequest> {
        let txn = self.txns.pop()?.txn;
        match self.operations.last_mut() {
            Some(parent) => {
                parent.operation.request = Some(Request::RequestTxn(txn));
                None
            }
            None => Some(txn),
        }
    }
}

impl Drop for Decoder {
    /// After an error, the partly decoded messages may be too deep to drop recursively.
    fn drop(&mut self) {
        for OpenTxn { txn, .. } in &mut self.txns {
            drop_nested(txn);
        }
        for OpenOperation { operation, .. } in &mut self.operations {
            if let Some(Request::RequestTxn(txn)) = &mut operation.request {
                drop_nested(txn);
            }
        }
    }
}

impl OpenTxn {
    /// Decodes up to the next operation, or to the end. `depth` is the depth of this txn.
    fn read(&mut self, depth: usize) -> Result<Option<OpenOperation>, Malformed> {
        while self.rest.has_remaining() {
            let (field, wire_type) = decode_key(&mut self.rest)?;
            let list = match field {
                SUCCESS => List::Success,
                FAILURE => List::Failure,
                _ => {
                    if field == COMPARE {
                        check_depth(depth + 1)?;
                    }
                    let context = DecodeContext::default();
                    self.txn.merge_field(field, wire_type, &mut self.rest, context)?;
                    continue;
                }
            };
            let rest = inner(wire_type, &mut self.rest)?;
            check_depth(depth + 1)?;
            return Ok(Some(OpenOperation { operation: RequestOp::default(), rest, list }));
        }
        Ok(None)
    }
}

impl OpenOperation {
    /// Decodes up to the next txn, or to the end. `depth` is the depth of this operation.
    fn read(&mut self, depth: usize) -> Result<Option<OpenTxn>, Malformed> {
        while self.rest.has_remaining() {
            let (field, wire_type) = decode_key(&mut self.rest)?;
            if field == TXN {
                let rest = inner(wire_type, &mut self.rest)?;
                check_depth(depth + 1)?;
                // As in any oneof, an earlier txn is merged, and another kind of request is
                // replaced.
                let txn = match self.operation.request.take() {
                    Some(Request::RequestTxn(txn)) => txn,
                    _ => TxnRequest::default(),
                };
                return Ok(Some(OpenTxn { txn, rest }));
            }
            if LEAVES.contains(&field) {
                check_depth(depth + 1)?;
                if let Some(Request::RequestTxn(txn)) = &mut self.operation.request {
                    drop_nested(txn);
                }
            }
            let context = DecodeContext::default();
            self.operation.merge_field(field, wire_type, &mut self.rest, context)?;
        }
        Ok(None)
    }
}

fn check_depth(depth: usize) -> Result<(), Malformed> {
    if depth > MAX_DEPTH { Err(Malformed::TooDeep) } else { Ok(()) }
}

/// Splits a length-delimited message off the front of `rest`.
pub(crate) fn inner(wire_type: WireType, rest: &mut Bytes) -> Result<Bytes, Malformed> {
    check_wire_type(WireType::LengthDelimited, wire_type)?;
    let length = usize::try_from(decode_varint(rest)?).unwrap_or(usize::MAX);
    if length > rest.len() {
        return Err(Malformed::Truncated);
    }
    Ok(rest.split_to(length))
}

#[cfg(test)]
#[path = "decode_tests.rs"]
pub(crate) mod tests;
