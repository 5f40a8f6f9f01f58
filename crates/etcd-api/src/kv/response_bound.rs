//! Bounds the bytes of a response before its request is executed, from the index alone.

use etcd_apply::Views;
use etcd_auth::Identity;
use etcd_proto::etcdserverpb::range_request::SortTarget;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};

use crate::kv::estimates::{estimate_range_keys, max_keys};

/// A longer branch of a txn is not measured: that would cost more than the request is worth.
const MAX_OPERATIONS: usize = 128;
/// The most keys that are visited to measure a request, which happens on its task. A lock visits all its waiters.
const MAX_KEYS: usize = 4096;
/// The most bytes of a range's response beside its key-values.
const RANGE_BYTES: usize = 128;
/// The most bytes of a key-value that the index does not know: its framing, and the lease of a key without its value.
const KEY_BYTES: usize = 16;

/// Measures one request. `None` means that there is no bound.
pub(super) struct ResponseBound<'v> {
    views: &'v Views,
    user: Identity,
    keys_left: usize,
}

impl<'v> ResponseBound<'v> {
    pub(super) fn new(views: &'v Views, user: &str) -> ResponseBound<'v> {
        // No change of the auth store makes this identity old. It grants nothing.
        let user = Identity { revision: u64::MAX, ..views.auth.store().identity_of(user) };
        ResponseBound { views, user, keys_left: MAX_KEYS }
    }

    /// The user must be allowed to read the range, or the delay would tell its size.
    pub(super) fn of_range(&mut self, range: &RangeRequest) -> Option<usize> {
        self.views.check_range(&self.user, &range.key, &range.range_end).ok()?;
        if range.count_only {
            return Some(RANGE_BYTES);
        }
        let mut range = range.clone();
        if range.sort_target == SortTarget::Value as i32 {
            // The index does not know which values the limit leaves.
            range = RangeRequest { sort_target: SortTarget::Key as i32, limit: 0, ..range };
        }
        let keys = match range.revision {
            1.. => max_keys(self.views, &range),
            _ => usize::try_from(estimate_range_keys(self.views, &range)).ok()?,
        };
        self.keys_left = self.keys_left.checked_sub(keys)?;
        let kvs = self.views.frozen_range(&range).ok()?.kvs;
        Some(RANGE_BYTES + kvs.keys * KEY_BYTES + kvs.bytes)
    }

    /// Values that are replaced or deleted are left out: each was charged when it was put, and is returned once.
    pub(super) fn of_txn(&mut self, txn: &TxnRequest) -> Option<usize> {
        Some(self.of_branch(&txn.success)?.max(self.of_branch(&txn.failure)?))
    }

    fn of_branch(&mut self, branch: &[RequestOp]) -> Option<usize> {
        if branch.len() > MAX_OPERATIONS {
            return None;
        }
        // A range may return what its own txn has put before it.
        let mut written = 0;
        let mut bytes = 0;
        for operation in branch {
            match &operation.request {
                Some(Request::RequestRange(range)) => bytes += self.of_range(range)? + written,
                Some(Request::RequestPut(put)) => written += put.key.len() + put.value.len(),
                Some(Request::RequestTxn(_)) => return None,
                Some(Request::RequestDeleteRange(_)) | None => {}
            }
        }
        Some(bytes)
    }
}
