//! Whether the store has room for a request: the guard of a prefix's history, and the quota.

use etcd_apply::{LEASE_COST, Views, put_cost, txn_cost};
use etcd_grpc::deadline::Deadline;
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::{PutRequest, TxnRequest};

use crate::Error;
use crate::call::caller::Caller;
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::history_guard::ExcessHistory;

/// What a request may add to the store.
#[derive(Clone, Copy)]
pub(crate) enum Stored<'r> {
    Nothing,
    Lease,
    Put(&'r PutRequest),
    /// With the length of its compares and operations.
    Txn(&'r Deep<TxnRequest>, usize),
}

/// Why a request must be refused.
pub(super) enum NoRoom {
    /// With the bytes that the refusal costs the caller.
    History(Box<ExcessHistory>, usize),
    Quota,
}

impl Stored<'_> {
    /// What the request costs its caller, without its response.
    pub(crate) fn bytes(self) -> usize {
        match self {
            Stored::Nothing | Stored::Lease => 0,
            Stored::Put(put) => put.key.len() + put.value.len(),
            Stored::Txn(_, bytes) => bytes,
        }
    }

    pub(super) fn lack_of_room(self, views: &Views) -> Option<NoRoom> {
        let (excess, cost) = match self {
            Stored::Nothing => return None,
            Stored::Lease => (None, LEASE_COST),
            Stored::Put(put) => (ExcessHistory::of_put(views, put), put_cost(put)),
            Stored::Txn(txn, _) => {
                txn.visit(|txn| (ExcessHistory::of_txn(views, txn), txn_cost(txn)))
            }
        };
        match excess {
            Some(excess) => Some(NoRoom::History(excess, self.bytes())),
            None => (!views.quota.has_room(cost)).then_some(NoRoom::Quota),
        }
    }
}

impl NoRoom {
    /// The error for the caller. Box this future: it is rare, and would make that of every request larger.
    pub(super) async fn refuse(
        self,
        writer: &ClientWrites,
        caller: &Caller,
        deadline: Deadline,
    ) -> Error {
        match self {
            NoRoom::History(excess, bytes) => excess.refuse(writer, caller, bytes, deadline).await,
            NoRoom::Quota => writer.quota.refuse(caller, deadline).await,
        }
    }
}
