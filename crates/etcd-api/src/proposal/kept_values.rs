//! A put with `ignore_value` stores its value again, so a small request can cost as much as many large ones. Such a
//! write books those bytes before it is proposed: against the rates, the memory and the guard of history.

use bytes::Bytes;
use etcd_apply::{CommandResponse, Views};
use etcd_auth::Identity;
use etcd_budget::{Client, Cost, Pool, RateBooking, Reservation};
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RequestOp, TxnRequest};

use crate::Error;
use crate::admission::accounting::{Admission, COMMAND_COPIES, MEDIUM_BYTES};
use crate::call::caller::Caller;
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::history_booking::{BookedHistory, HistoryBooking};

/// A write is refused if its kept values exceed the memory limit divided by this.
const MEMORY_DIVISOR: usize = 4;

/// The values that a write may keep, as large as they are before it is proposed.
pub(crate) struct KeptValues {
    /// The keys of both branches, each with the length of its record. Invariant: it is not empty.
    values: Vec<(Bytes, usize)>,
    success_bytes: usize,
    failure_bytes: usize,
}

/// What a write has booked. It must be kept until the write is applied.
pub(crate) struct KeptBooking {
    kept: KeptValues,
    client: Client,
    rates: RateBooking,
    _memory: Option<Reservation>,
    _history: HistoryBooking,
}

impl KeptValues {
    /// `None` if the txn keeps no value. Reads only the index.
    pub(crate) fn of(views: &Views, txn: &TxnRequest) -> Option<Box<KeptValues>> {
        let mut values = Vec::new();
        let success_bytes = measure(views, &txn.success, &mut values);
        let failure_bytes = measure(views, &txn.failure, &mut values);
        (!values.is_empty()).then(|| Box::new(KeptValues { values, success_bytes, failure_bytes }))
    }

    /// Waits for the rates, and for the memory of the values and of a command of `command_bytes`.
    ///
    /// Returns `None` for a caller who may not execute the txn. It gets its error from the proposal, and must neither
    /// learn the sizes nor use up the rate of a prefix.
    pub(crate) async fn book(
        self: Box<Self>,
        writer: &ClientWrites,
        booked_history: &BookedHistory,
        caller: &Caller,
        txn: &Deep<TxnRequest>,
        command_bytes: usize,
    ) -> Result<Option<Box<KeptBooking>>, Error> {
        let admission = &writer.admission;
        let deadline = || caller.deadline(&admission.limits);
        let check = |views: &Views, user: &Identity| txn.visit(|txn| views.check_txn(user, txn));
        if writer.authorizer.permit(caller, deadline(), check).await.is_err() {
            return Ok(None);
        }
        let budget = admission.budget();
        let client = admission.client(caller);
        let bytes = self.success_bytes.max(self.failure_bytes);
        // Every member holds all of them in one batch.
        if bytes > budget.options().memory_bytes / MEMORY_DIVISOR {
            budget.report("txn-size", &client);
            return Err(Error::RequestTooLarge);
        }
        // The rates come first, so that a write that they delay holds no memory which others wait for.
        let rates = budget.book_rates(&client, self.key(), bytes).await;
        let rates = rates.map_err(|over| admission.rate_error(&client, self.key(), over))?;
        let mut memory = None;
        if command_bytes + bytes >= *MEDIUM_BYTES.start() {
            let copies = COMMAND_COPIES * (command_bytes + bytes);
            memory = Some(budget.reserve(Pool::Proposals, &client, copies).await?);
        }
        let history = match booked_history.book(&admission.views, &self.values, 0) {
            Ok(history) => history,
            Err(excess) => {
                drop((rates, memory));
                return Err(excess.refuse(writer, caller, command_bytes, deadline()).await);
            }
        };
        let booking =
            KeptBooking { kept: *self, client, rates, _memory: memory, _history: history };
        Ok(Some(Box::new(booking)))
    }

    /// The key whose prefixes are charged: that of the largest value.
    fn key(&self) -> &[u8] {
        let largest = self.values.iter().max_by_key(|(_, bytes)| bytes);
        largest.map_or(&[], |(key, _)| key)
    }
}

impl KeptBooking {
    /// Charges the values of the branch that was applied, and releases all else.
    pub(crate) fn settle(mut self: Box<Self>, admission: &Admission, response: &CommandResponse) {
        let (method, bytes) = match response {
            CommandResponse::Txn(txn) if txn.succeeded => ("Txn", self.kept.success_bytes),
            CommandResponse::Txn(_) => ("Txn", self.kept.failure_bytes),
            _ => ("Put", self.kept.success_bytes),
        };
        self.rates.set_used(bytes);
        let cost = Cost { requests: 0, bytes: bytes as u64 };
        admission.budget().usage().record(&self.client, method, self.kept.key(), cost);
    }
}

/// Adds the values that a branch may keep, and returns their length. A nested txn counts with its larger branch.
fn measure(views: &Views, branch: &[RequestOp], values: &mut Vec<(Bytes, usize)>) -> usize {
    let of_operation = |operation: &RequestOp| match &operation.request {
        Some(Request::RequestPut(put)) if put.ignore_value => {
            let Ok(Some(state)) = views.mvcc.reader().state(&put.key) else { return 0 };
            values.push((put.key.clone(), state.record_bytes as usize));
            state.record_bytes as usize
        }
        Some(Request::RequestTxn(nested)) => {
            measure(views, &nested.success, values).max(measure(views, &nested.failure, values))
        }
        _ => 0,
    };
    branch.iter().map(of_operation).sum()
}
