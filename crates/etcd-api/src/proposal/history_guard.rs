//! Keeps the last tenth of the store from a prefix whose history fills it. The size of the store differs between
//! members, so this decides before the proposal.

use bytes::Bytes;
use etcd_apply::Views;
use etcd_auth::Right;
use etcd_grpc::deadline::Deadline;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{PrefixUse, PutRequest, TxnRequest};

use crate::Error;
use crate::call::caller::Caller;
use crate::proposal::client_writes::ClientWrites;

/// A put that must be refused.
pub(crate) struct ExcessHistory {
    key: Bytes,
    usage: PrefixUse,
    max_bytes: u64,
}

impl ExcessHistory {
    pub(crate) fn of_put(views: &Views, put: &PutRequest) -> Option<Box<ExcessHistory>> {
        ExcessHistory::after(views, put, &mut 0)
    }

    /// A put that keeps its value stores that again, so a small request can add much. `copied` sums those bytes.
    fn after(views: &Views, put: &PutRequest, copied: &mut u64) -> Option<Box<ExcessHistory>> {
        let (usage, max_bytes) =
            (views.tenants().usage_of(&put.key)?, views.quota.max_history_bytes()?);
        if put.ignore_value
            && let Ok(Some(state)) = views.mvcc.reader().state(&put.key)
        {
            *copied += u64::from(state.record_bytes);
        }
        (usage.history_bytes.unsigned_abs() + *copied > max_bytes
            && views.quota.is_nearly_full(*copied))
        .then(|| Box::new(ExcessHistory { key: put.key.clone(), usage, max_bytes }))
    }

    /// Looks at both branches, as the store's quota does.
    pub(crate) fn of_txn(
        views: &Views,
        txn: &TxnRequest,
        copied: &mut u64,
    ) -> Option<Box<ExcessHistory>> {
        if !views.tenants().has_prefixes() {
            return None;
        }
        txn.success.iter().chain(&txn.failure).find_map(|operation| match &operation.request {
            Some(Request::RequestPut(put)) => ExcessHistory::after(views, put, copied),
            Some(Request::RequestTxn(nested)) => ExcessHistory::of_txn(views, nested, copied),
            _ => None,
        })
    }

    /// The error for the caller. Only one who may write the key learns about its prefix, and the request's
    /// `bytes` count against its rates.
    pub(crate) async fn refuse(
        self: Box<Self>,
        writer: &ClientWrites,
        caller: &Caller,
        bytes: usize,
        deadline: Deadline,
    ) -> Error {
        let may_write = writer.authorizer.permit(caller, deadline, |views, user| {
            Ok(views.auth.store().check_keys(user, Right::Write, &self.key, b"")?)
        });
        if let Err(error) = may_write.await {
            return error;
        }
        writer.admission.budget().report("prefix-history", &writer.admission.client(caller));
        writer.admission.record_cost(caller, "Refused", &self.key, bytes);
        let cause = format!(
            "the store is nearly full, and prefix {:?} has {} bytes of history, of {} allowed",
            String::from_utf8_lossy(&self.usage.prefix),
            self.usage.history_bytes,
            self.max_bytes,
        );
        Error::PrefixQuota(cause.into())
    }
}
