//! What the pipeline asks of a txn.

use bytes::Bytes;
use etcd_apply::Views;
use etcd_grpc::methods::TXN;
use etcd_membership::MemberId;
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::{Compare, TxnRequest};
use etcd_spans::Step;
use prost::Message as _;

use crate::Error;
use crate::call::caller::Caller;
use crate::call::request_stats::RequestSummary;
use crate::call::span_attributes;
use crate::call::txn_kinds::is_guarded_delete;
use crate::kv::request_checks::check_txn;
use crate::kv::response_bound::ResponseBound;
use crate::kv::txn_duplicate_keys::check_overlaps;
use crate::pipeline::Admissible;
use crate::pipeline::room::Stored;

/// A txn with its real keys, and the result of its checks.
pub(super) struct CheckedTxn<'r> {
    request: &'r Deep<TxnRequest>,
    checked: Result<(), Error>,
    /// `None` once the pipeline has taken it.
    summary: Option<RequestSummary<'static>>,
    /// The key of its first operation.
    pub(super) key: Bytes,
    /// The length of its compares and operations.
    pub(super) bytes: usize,
}

impl<'r> CheckedTxn<'r> {
    /// Checks a txn, gives it its real keys, and notes those for the audit log.
    pub(super) fn translate(
        request: &'r mut Deep<TxnRequest>,
        caller: &Caller,
        max_ops: usize,
    ) -> CheckedTxn<'r> {
        // The checks see the caller's keys, since etcd lets a txn put a key that it deletes with an open end.
        let checked = request.visit(|request| {
            check_txn(request, max_ops)?;
            check_overlaps(request)
        });
        caller.translate(&mut **request);
        caller.audit(|call| call.note_txn(request));
        let summary = request.visit(RequestSummary::txn);
        let (key, operation_bytes) = summary.txn_cost();
        let compare_bytes: usize = request.compare.iter().map(Compare::encoded_len).sum();
        let bytes = operation_bytes + compare_bytes;
        CheckedTxn { request, checked, summary: Some(summary), key, bytes }
    }
}

impl<'c> Admissible<'c> for CheckedTxn<'_> {
    fn rated_key(&self) -> Option<&[u8]> {
        (!is_guarded_delete(self.request)).then_some(&self.key)
    }

    fn response_bound(&self, views: &Views, user: &str) -> Option<usize> {
        ResponseBound::new(views, user).of_txn(self.request)
    }

    fn summary(&mut self) -> Option<(&'static str, RequestSummary<'c>)> {
        Some((TXN, self.summary.take()?))
    }

    fn stored(&self) -> Stored<'_> {
        Stored::Txn(self.request, self.bytes)
    }

    fn check(&self, _: &Views, _: MemberId) -> Result<(), Error> {
        self.checked.clone()
    }

    fn span(&self, caller: &Caller) -> Option<Step> {
        caller.step("txn", || self.request.visit(span_attributes::txn))
    }
}
