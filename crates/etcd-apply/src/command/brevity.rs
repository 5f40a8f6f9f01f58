//! Tells from an encoded command whether it touches only a few keys.

use prost::encoding::{WireType, decode_key, decode_varint};

/// The most comparisons and operations of a brief txn. Kubernetes sends three.
const MAX_TXN_STEPS: usize = 4;

/// Numbers of protobuf fields.
mod field {
    pub(super) const PUT: u32 = 4;
    pub(super) const DELETE_RANGE: u32 = 5;
    pub(super) const TXN: u32 = 6;
    pub(super) const LEASE_GRANT: u32 = 8;
    pub(super) const TXN_COMPARE: u32 = 1;
    pub(super) const COMPARE_RANGE_END: u32 = 64;
    pub(super) const OP_RANGE: u32 = 1;
    pub(super) const OP_PUT: u32 = 2;
    pub(super) const OP_DELETE_RANGE: u32 = 3;
    /// Of a range and of a deletion.
    pub(super) const RANGE_END: u32 = 2;
}

/// Whether it is a put, a lease grant, the deletion of one key, or a short txn of single keys. Fields are
/// encoded in the order of their numbers, so the request comes before the header.
pub(crate) fn is_brief(command: &[u8]) -> bool {
    match fields(command).next() {
        Some((field::PUT | field::LEASE_GRANT, _)) => true,
        Some((field::DELETE_RANGE, request)) => lacks(request, field::RANGE_END),
        Some((field::TXN, txn)) => {
            fields(txn).enumerate().all(|(at, step)| at < MAX_TXN_STEPS && has_one_key(step))
        }
        _ => false,
    }
}

fn has_one_key((number, step): (u32, &[u8])) -> bool {
    if number == field::TXN_COMPARE {
        return lacks(step, field::COMPARE_RANGE_END);
    }
    match fields(step).next() {
        Some((field::OP_PUT, _)) => true,
        Some((field::OP_RANGE | field::OP_DELETE_RANGE, request)) => {
            lacks(request, field::RANGE_END)
        }
        _ => false,
    }
}

fn lacks(message: &[u8], number: u32) -> bool {
    fields(message).all(|(other, _)| other != number)
}

/// The number and the bytes of each field; no bytes for a varint. Commands have no other wire types.
fn fields(mut message: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        // An error of prost would allocate.
        message.first()?;
        let (number, wire_type) = decode_key(&mut message).ok()?;
        let varint = decode_varint(&mut message).ok()?;
        let length = if wire_type == WireType::LengthDelimited { varint } else { 0 };
        Some((number, message.split_off(..usize::try_from(length).ok()?)?))
    })
}
