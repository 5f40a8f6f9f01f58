//! What a write holds until it is applied: the rates of kept values, memory, and the history of prefixes.

use bytes::Bytes;
use etcd_grpc::deadline::Deadline;
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest, request_op};

use super::needed_values::check_needed_values;
use super::room::Stored;
use crate::admission::accounting::{COMMAND_COPIES, SMALL_BYTES};
use crate::call::caller::Caller;
use crate::proposal::cancellation::CountedWrite;
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::history_booking::BookedHistory;
use crate::proposal::kept_values::KeptValues;
use crate::{Error, Limits};

/// A request that may store values.
pub(crate) struct Write<'r> {
    /// The key whose prefix is charged.
    pub(crate) key: &'r Bytes,
    pub(crate) stored: Stored<'r>,
    /// The memory of a large txn once it is decoded; otherwise zero.
    pub(crate) decoded_bytes: usize,
}

/// The permission to propose a write, with what the write holds.
pub(crate) struct Booked(pub(super) Option<CountedWrite>);

impl Booked {
    /// A delete stores nothing, and is exempt from rates: it is how a tenant gets below its limits.
    pub(crate) const DELETE: Booked = Booked(None);
}

impl Write<'_> {
    /// If the write gets memory, for which it may have waited, its deadline begins again.
    pub(super) async fn book(
        &self,
        writer: &ClientWrites,
        booked_history: &BookedHistory,
        limits: &Limits,
        caller: &Caller,
        deadline: &mut Deadline,
    ) -> Result<Booked, Error> {
        let admission = &writer.admission;
        let bytes = self.stored.bytes();
        let put_as_txn;
        let txn = match self.stored {
            Stored::Txn(txn, _) => Some(txn),
            Stored::Put(put) if put.ignore_value || bytes > SMALL_BYTES => {
                put_as_txn = as_txn(put);
                Some(&*put_as_txn)
            }
            // No step looks into a small put that sends its value.
            Stored::Put(_) | Stored::Lease | Stored::Nothing => None,
        };
        // Every member decodes a txn again, even if its client leaves.
        let proposed_bytes = bytes + self.decoded_bytes / COMMAND_COPIES;
        let mut kept = None;
        if let Some(txn) = txn
            && let Some(values) = txn.visit(|txn| KeptValues::of(&admission.views, txn))
        {
            let booking = values.book(writer, booked_history, caller, txn, proposed_bytes);
            kept = Box::pin(booking).await?;
        }
        let memory = match kept {
            Some(_) => None,
            None => admission.reserve_proposal(caller, proposed_bytes).await?,
        };
        let mut history = None;
        if let Some(txn) = txn
            && bytes > SMALL_BYTES
            && admission.views.tenants().has_prefixes()
        {
            let booking = booked_history.book_sent_values(writer, caller, txn, bytes);
            history = Box::pin(booking).await?;
        }
        let holds_memory = memory.is_some() || kept.is_some();
        if holds_memory {
            *deadline = caller.deadline(limits);
            // The writes that had the memory before may have filled the store.
            if let Some(lack) = self.stored.lack_of_room(&admission.views) {
                drop((memory, kept, history));
                return Err(Box::pin(lack.refuse(writer, caller, *deadline)).await);
            }
        }
        if let Some(txn) = txn {
            check_needed_values(&writer.authorizer, caller, txn, deadline).await?;
        }
        let is_counted = holds_memory || admission.budget().has_low_rate();
        Ok(Booked(is_counted.then(|| CountedWrite {
            key: self.key.clone(),
            bytes,
            memory,
            kept,
            history,
        })))
    }
}

fn as_txn(put: &PutRequest) -> Box<Deep<TxnRequest>> {
    let put = RequestOp { request: Some(request_op::Request::RequestPut(put.clone())) };
    Box::new(Deep::new(TxnRequest { success: vec![put], ..TxnRequest::default() }))
}
