//! Tells txns that only read, or only delete, from others.

use bytes::Bytes;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RequestOp, TxnRequest};

/// Whether a txn only reads. One with a nested txn counts as a write, as in etcd 3.7.5.
pub(crate) fn is_read_only(request: &TxnRequest) -> bool {
    operations(request).all(|operation| matches!(operation.request, Some(Request::RequestRange(_))))
}

/// Whether all ranges of a read-only txn are serializable; true for a txn without ranges.
pub(crate) fn is_serializable(request: &TxnRequest) -> bool {
    operations(request).all(|operation| {
        matches!(&operation.request, Some(Request::RequestRange(range)) if range.serializable)
    })
}

/// Whether a txn only deletes if its comparisons succeed, and at most gets one key if they fail. Kubernetes
/// deletes in this way.
pub(crate) fn is_guarded_delete(request: &TxnRequest) -> bool {
    let deletes = |it: &RequestOp| matches!(it.request, Some(Request::RequestDeleteRange(_)));
    let gets = |it: &RequestOp| match &it.request {
        Some(Request::RequestRange(range)) => range.range_end.is_empty(),
        _ => false,
    };
    !request.success.is_empty()
        && request.success.iter().all(deletes)
        && request.failure.len() <= 1
        && request.failure.iter().all(gets)
}

pub(crate) fn operations(request: &TxnRequest) -> impl Iterator<Item = &RequestOp> {
    request.success.iter().chain(&request.failure)
}

/// The keys and range ends that a read-only txn compares or reads, in either branch.
pub(crate) fn read_ranges(request: &TxnRequest) -> impl Iterator<Item = (&Bytes, &Bytes)> {
    let compared = request.compare.iter().map(|compare| (&compare.key, &compare.range_end));
    compared.chain(operations(request).filter_map(|operation| match &operation.request {
        Some(Request::RequestRange(range)) => Some((&range.key, &range.range_end)),
        _ => None,
    }))
}
