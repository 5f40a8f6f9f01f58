//! Keeps the last tenth of the store from a prefix whose history fills it. The size of the store differs between
//! members, so this decides before the proposal.

use bytes::Bytes;
use etcd_apply::Views;
use etcd_auth::Right;
use etcd_grpc::deadline::Deadline;
use etcd_input::quote;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{PrefixUse, PutRequest, TxnRequest};

use crate::Error;
use crate::call::caller::Caller;
use crate::proposal::client_writes::ClientWrites;

/// The values that writes in progress have booked.
#[derive(Clone, Copy, Default)]
pub(crate) struct Copies {
    /// Those of one limited prefix.
    pub(crate) prefix_bytes: u64,
    /// Those of all limited prefixes.
    pub(crate) store_bytes: u64,
}

/// A put that must be refused.
pub(crate) struct ExcessHistory {
    key: Bytes,
    usage: PrefixUse,
    max_bytes: u64,
}

impl ExcessHistory {
    pub(crate) fn of_put(views: &Views, put: &PutRequest) -> Option<Box<ExcessHistory>> {
        let usage = views.tenants().usage_of(&put.key)?;
        ExcessHistory::after(views, &put.key, usage, Copies::default())
    }

    /// Like [`ExcessHistory::of_put`], once the `copies` are stored.
    pub(crate) fn after(
        views: &Views,
        key: &Bytes,
        usage: PrefixUse,
        copies: Copies,
    ) -> Option<Box<ExcessHistory>> {
        let max_bytes = views.quota.max_history_bytes()?;
        (usage.history_bytes.unsigned_abs() + copies.prefix_bytes > max_bytes
            && views.quota.is_nearly_full(copies.store_bytes))
        .then(|| Box::new(ExcessHistory { key: key.clone(), usage, max_bytes }))
    }

    /// Looks at both branches, as the store's quota does.
    pub(crate) fn of_txn(views: &Views, txn: &TxnRequest) -> Option<Box<ExcessHistory>> {
        if !views.tenants().has_prefixes() {
            return None;
        }
        txn.success.iter().chain(&txn.failure).find_map(|operation| match &operation.request {
            Some(Request::RequestPut(put)) => ExcessHistory::of_put(views, put),
            Some(Request::RequestTxn(nested)) => ExcessHistory::of_txn(views, nested),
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
            "the store is nearly full, and prefix {} has {} bytes of history, of {} allowed",
            quote(&self.usage.prefix),
            self.usage.history_bytes,
            self.max_bytes,
        );
        Error::PrefixQuota(cause.into())
    }
}
