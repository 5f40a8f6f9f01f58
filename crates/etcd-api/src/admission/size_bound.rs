//! Bounds the bytes of a request and its response before it is executed, from the index alone.

use etcd_apply::Views;
use etcd_auth::Identity;
use etcd_mvcc::KeyRange;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};

/// A longer branch of a txn is not measured: that would cost more than the request is worth.
const MAX_OPERATIONS: usize = 128;

/// Measures requests of one user. `None` means that there is no bound.
pub(crate) struct SizeBound<'a> {
    pub(super) views: &'a Views,
    pub(super) user: &'a str,
}

impl SizeBound<'_> {
    /// Only a get of one current key has a bound. Its user must be allowed to read it, or the delay would tell its size.
    pub(crate) fn of_range(&self, range: &RangeRequest) -> Option<usize> {
        if !range.range_end.is_empty() || range.revision > 0 {
            return None;
        }
        let revision = self.views.auth.store().revision();
        let identity = Identity { user: self.user.to_owned(), revision };
        self.views.check_range(&identity, &range.key, b"").ok()?;
        let key = KeyRange::new(range.key.clone(), range.range_end.clone());
        let bytes = self.views.mvcc.reader().measure(key).ok()?.bytes;
        usize::try_from(bytes).ok()
    }

    /// Values that are replaced or deleted are left out: each was charged when it was put, and is returned once.
    pub(crate) fn of_txn(&self, txn: &TxnRequest, request_bytes: usize) -> Option<usize> {
        let of_branch = |branch: &[RequestOp]| {
            if branch.len() > MAX_OPERATIONS {
                return None;
            }
            let writes = branch.iter().any(|it| matches!(it.request, Some(Request::RequestPut(_))));
            // A get may return what its own txn has put.
            let written = if writes { request_bytes } else { 0 };
            let responses = branch.iter().map(|operation| match &operation.request {
                Some(Request::RequestRange(range)) => Some(self.of_range(range)?.max(written)),
                Some(Request::RequestPut(put)) if put.ignore_value && put.prev_kv => None,
                Some(Request::RequestTxn(_)) => None,
                _ => Some(0),
            });
            responses.sum::<Option<usize>>()
        };
        Some(request_bytes + of_branch(&txn.success)?.max(of_branch(&txn.failure)?))
    }
}
