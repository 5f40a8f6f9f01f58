//! Checks requests before anything is read or proposed, like etcd's `checkRangeRequest` and its
//! siblings.

use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

use crate::Error;

/// Checks that a range has a key and a valid sort order.
pub(crate) fn check_range(request: &RangeRequest) -> Result<(), Error> {
    check_key(&request.key)?;
    let order = SortOrder::try_from(request.sort_order);
    let target = SortTarget::try_from(request.sort_target);
    if order.is_err() || target.is_err() {
        return Err(Error::InvalidSortOption);
    }
    Ok(())
}

/// Checks that a put has a key, and no value or lease if it keeps the stored one.
pub(crate) fn check_put(request: &PutRequest) -> Result<(), Error> {
    check_key(&request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(Error::ValueProvided);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(Error::LeaseProvided);
    }
    Ok(())
}

/// Checks that a delete has a key.
pub(crate) fn check_delete_range(request: &DeleteRangeRequest) -> Result<(), Error> {
    check_key(&request.key)
}

/// Checks each compare and operation of a txn. It may have `max_ops` compares, and as many
/// operations in each branch. A nested txn may use what this txn leaves of the limit.
pub(crate) fn check_txn(request: &TxnRequest, max_ops: usize) -> Result<(), Error> {
    let operations = request.compare.len().max(request.success.len()).max(request.failure.len());
    let rest = max_ops.checked_sub(operations).ok_or(Error::TooManyOps)?;
    for compare in &request.compare {
        check_key(&compare.key)?;
    }
    for operation in request.success.iter().chain(&request.failure) {
        check_operation(operation, rest)?;
    }
    Ok(())
}

fn check_operation(operation: &RequestOp, max_ops: usize) -> Result<(), Error> {
    match &operation.request {
        Some(Request::RequestRange(range)) => check_range(range),
        Some(Request::RequestPut(put)) => check_put(put),
        Some(Request::RequestDeleteRange(delete)) => check_delete_range(delete),
        Some(Request::RequestTxn(txn)) => check_txn(txn, max_ops),
        // etcd returns this error for an empty operation, although its text is misleading.
        None => Err(Error::KeyNotFound),
    }
}

pub(crate) fn check_key(key: &[u8]) -> Result<(), Error> {
    if key.is_empty() { Err(Error::EmptyKey) } else { Ok(()) }
}

#[cfg(test)]
#[path = "request_checks_tests.rs"]
mod tests;
