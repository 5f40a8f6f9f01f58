//! Generates transactions, including nested ones.
//!
//! For a put with `ignore_value` or `ignore_lease`, etcd checks that the key exists before it runs
//! the transaction. An open-ended delete in the same transaction can still remove the key, and the
//! put then crashes etcd. So these flags are cleared in transactions with such a delete.

use super::fields::{enum_value, key, key_number, numbered, range_end, short_value};
use super::ranges::range;
use super::writes::{delete_range, put};
use crate::parity::relative_revision::NEWEST;
use etcd_proto::etcdserverpb::compare::TargetUnion;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{Compare, PutRequest, RequestOp, TxnRequest};
use proptest::prelude::*;

/// How deep transactions are nested in others.
const DEPTH: u32 = 2;

pub(super) fn txn() -> impl Strategy<Value = TxnRequest> {
    nested(DEPTH).prop_map(|mut txn| {
        if has_open_ended_delete(&txn) {
            clear_ignore_flags(&mut txn);
        }
        txn
    })
}

/// Puts many keys at once, so that ranges are long. Sometimes exceeds etcd's operation limit.
pub(super) fn many_puts() -> impl Strategy<Value = TxnRequest> {
    let keys = prop_oneof![
        10 => prop::collection::vec(key_number(), 5..60),
        1 => prop::collection::vec(key_number(), 127..131),
    ];
    let sizes = prop::sample::select(vec![0, 0, 100, 1000, 3000usize]);
    (keys, sizes, prop::bool::weighted(0.1)).prop_map(|(mut keys, size, repeat)| {
        if !repeat && keys.len() < 100 {
            keys.sort_unstable();
            keys.dedup();
        }
        let put = |key| {
            Request::RequestPut(PutRequest {
                key: numbered(key),
                value: vec![b'm'; size].into(),
                ..PutRequest::default()
            })
        };
        let operation = |key| RequestOp { request: Some(put(key)) };
        TxnRequest { success: keys.into_iter().map(operation).collect(), ..TxnRequest::default() }
    })
}

fn nested(depth: u32) -> BoxedStrategy<TxnRequest> {
    let compares = prop::collection::vec(compare(), 0..3);
    let list = || prop::collection::vec(operation(depth), 0..4);
    (compares, list(), list(), prop::bool::weighted(0.3))
        .prop_map(|(compare, success, failure, reads)| {
            let only_reads = |mut list: Vec<RequestOp>| {
                list.retain(|op| matches!(op.request, Some(Request::RequestRange(_))));
                list
            };
            match reads {
                true => {
                    let (success, failure) = (only_reads(success), only_reads(failure));
                    TxnRequest { compare, success, failure }
                }
                false => TxnRequest { compare, success, failure },
            }
        })
        .boxed()
}

fn operation(depth: u32) -> BoxedStrategy<RequestOp> {
    let leaf = prop_oneof![
        60 => range().prop_map(|range| Some(Request::RequestRange(range))),
        120 => put().prop_map(|put| Some(Request::RequestPut(put))),
        50 => delete_range().prop_map(|delete| Some(Request::RequestDeleteRange(delete))),
        1 => Just(None),
    ];
    let request = match depth.checked_sub(1) {
        None => leaf.boxed(),
        Some(depth) => prop_oneof![
            5 => leaf,
            1 => nested(depth).prop_map(|txn| Some(Request::RequestTxn(txn))),
        ]
        .boxed(),
    };
    request.prop_map(|request| RequestOp { request }).boxed()
}

fn compare() -> impl Strategy<Value = Compare> {
    let number = || prop_oneof![0..4i64, (NEWEST - 4)..=NEWEST, Just(-1)];
    let with = prop_oneof![
        number().prop_map(|number| Some(TargetUnion::Version(number))),
        number().prop_map(|number| Some(TargetUnion::CreateRevision(number))),
        number().prop_map(|number| Some(TargetUnion::ModRevision(number))),
        number().prop_map(|number| Some(TargetUnion::Lease(number))),
        short_value().prop_map(|value| Some(TargetUnion::Value(value))),
        Just(None),
    ];
    (enum_value(4), enum_value(5), key(), range_end(), with, prop::bool::weighted(0.8)).prop_map(
        |(result, target, key, range_end, target_union, fits)| {
            // The target mostly matches the type of the value.
            let target = match &target_union {
                Some(TargetUnion::Version(_)) if fits => 0,
                Some(TargetUnion::CreateRevision(_)) if fits => 1,
                Some(TargetUnion::ModRevision(_)) if fits => 2,
                Some(TargetUnion::Value(_)) if fits => 3,
                Some(TargetUnion::Lease(_)) if fits => 4,
                _ => target,
            };
            Compare { result, target, key, range_end, target_union }
        },
    )
}

fn has_open_ended_delete(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|operation| match &operation.request {
        Some(Request::RequestDeleteRange(delete)) => delete.range_end[..] == [0],
        Some(Request::RequestTxn(txn)) => has_open_ended_delete(txn),
        _ => false,
    })
}

fn clear_ignore_flags(txn: &mut TxnRequest) {
    for operation in txn.success.iter_mut().chain(&mut txn.failure) {
        match &mut operation.request {
            Some(Request::RequestPut(put)) => {
                (put.ignore_value, put.ignore_lease) = (false, false);
            }
            Some(Request::RequestTxn(txn)) => clear_ignore_flags(txn),
            _ => {}
        }
    }
}
