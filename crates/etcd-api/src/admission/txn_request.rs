//! Decodes a txn once the budget has room for its decoded form, which can be a hundred times its length.

use bytes::Bytes;
use etcd_budget::{Pool, Reservation};
use etcd_grpc::decoder;
use etcd_namespace::Keyed;
use etcd_nesting::{Deep, count_operations};
use etcd_proto::etcdserverpb::TxnRequest;
use tonic::Status;

use crate::Error;
use crate::admission::accounting::{Admission, SMALL_BYTES};
use crate::audit::subject::Subject;
use crate::call::caller::Caller;

/// The memory of a compare or an operation: decoded, in the plan that applies it, and as its result.
const OPERATION_BYTES: usize = 512;

/// A txn that has arrived.
pub(crate) enum ReceivedTxn {
    /// It is counted with its stream.
    Small(Deep<TxnRequest>),
    Large(LargeTxn),
}

pub(crate) struct LargeTxn {
    message: Bytes,
    decoded_bytes: usize,
}

impl ReceivedTxn {
    pub(crate) fn new(message: Bytes) -> Result<ReceivedTxn, Status> {
        match OPERATION_BYTES * count_operations(&message) {
            ..=SMALL_BYTES => decoder::txn(message).map(ReceivedTxn::Small),
            decoded_bytes => Ok(ReceivedTxn::Large(LargeTxn { message, decoded_bytes })),
        }
    }
}

/// Its handler describes it once it is decoded.
impl Subject for ReceivedTxn {}

/// Its handler translates it once it is decoded and checked.
impl Keyed for ReceivedTxn {}

impl LargeTxn {
    /// Waits for memory, and decodes the txn. One that would never fit is refused, so that no member has to apply it.
    pub(crate) async fn decode(
        self,
        admission: &Admission,
        caller: &Caller,
    ) -> Result<(Deep<TxnRequest>, Reservation), Status> {
        let (budget, client) = (admission.budget(), admission.client(caller));
        if self.decoded_bytes > budget.options().memory_bytes / 4 {
            budget.report("txn-size", &client);
            return Err(Error::RequestTooLarge.into());
        }
        let memory = budget.reserve(Pool::Responses, &client, self.decoded_bytes).await;
        let memory = memory.map_err(Error::from)?;
        Ok((decoder::txn(self.message)?, memory))
    }
}
