//! The history that this member's writes in progress will add, by keeping values or by sending large ones.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use etcd_apply::Views;
use etcd_auth::Identity;
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::TxnRequest;
use etcd_proto::etcdserverpb::request_op::Request;
use parking_lot::Mutex;

use crate::Error;
use crate::call::caller::Caller;
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::history_guard::{Copies, ExcessHistory};

/// The booked bytes of each limited prefix that has any. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct BookedHistory(Arc<Mutex<Booked>>);

#[derive(Default)]
struct Booked {
    prefixes: HashMap<Bytes, u64>,
    /// Invariant: the sum of `prefixes`.
    total_bytes: u64,
}

/// The bytes of one write, by prefix. They are booked until this is dropped.
pub(crate) struct HistoryBooking {
    booked: BookedHistory,
    bytes: Vec<(Bytes, u64)>,
}

impl BookedHistory {
    /// Books the values of these keys, with their lengths. The check leaves out `exempt_bytes`.
    ///
    /// # Errors
    /// With all that is booked, the history of one of their prefixes would fill the store.
    pub(crate) fn book(
        &self,
        views: &Views,
        values: &[(Bytes, usize)],
        exempt_bytes: u64,
    ) -> Result<HistoryBooking, Box<ExcessHistory>> {
        let mut booking = HistoryBooking { booked: self.clone(), bytes: Vec::new() };
        for (key, bytes) in values {
            let Some(counted) = views.tenants().usage_of(key) else { continue };
            let booked = booking.add(&counted.prefix, *bytes as u64);
            let copies = Copies {
                prefix_bytes: booked.prefix_bytes.saturating_sub(exempt_bytes),
                store_bytes: booked.store_bytes.saturating_sub(exempt_bytes),
            };
            // A write may have been applied, and have ended its booking, since the first look.
            let Some(usage) = views.tenants().usage_of(key) else { continue };
            if let Some(excess) = ExcessHistory::after(views, key, usage, copies) {
                return Err(excess);
            }
        }
        Ok(booking)
    }

    /// Books the values that a large write sends, in both branches. Returns `None` for a caller who may not execute
    /// the txn: it gets its error from the proposal, and must not take the room of a prefix.
    ///
    /// # Errors
    /// As for [`BookedHistory::book`].
    pub(crate) async fn book_sent_values(
        &self,
        writer: &ClientWrites,
        caller: &Caller,
        txn: &Deep<TxnRequest>,
        command_bytes: usize,
    ) -> Result<Option<Box<HistoryBooking>>, Error> {
        let deadline = caller.deadline(&writer.admission.limits);
        let check = |views: &Views, user: &Identity| txn.visit(|txn| views.check_txn(user, txn));
        if writer.authorizer.permit(caller, deadline, check).await.is_err() {
            return Ok(None);
        }
        let mut values = Vec::new();
        txn.visit(|txn| add_sent_values(txn, &mut values));
        // As for a small write, only the others count. So the store is nearly full when it refuses, and doctor says so.
        match self.book(&writer.admission.views, &values, command_bytes as u64) {
            Ok(booking) => Ok(Some(Box::new(booking))),
            Err(excess) => Err(excess.refuse(writer, caller, command_bytes, deadline).await),
        }
    }
}

fn add_sent_values(txn: &TxnRequest, values: &mut Vec<(Bytes, usize)>) {
    for operation in txn.success.iter().chain(&txn.failure) {
        match &operation.request {
            Some(Request::RequestPut(put)) => values.push((put.key.clone(), put.value.len())),
            Some(Request::RequestTxn(nested)) => add_sent_values(nested, values),
            _ => {}
        }
    }
}

impl HistoryBooking {
    /// Returns what all writes have booked now.
    fn add(&mut self, prefix: &Bytes, bytes: u64) -> Copies {
        self.bytes.push((prefix.clone(), bytes));
        let Booked { prefixes, total_bytes } = &mut *self.booked.0.lock();
        let prefix_bytes = prefixes.entry(prefix.clone()).or_default();
        *prefix_bytes += bytes;
        *total_bytes += bytes;
        Copies { prefix_bytes: *prefix_bytes, store_bytes: *total_bytes }
    }
}

impl Drop for HistoryBooking {
    fn drop(&mut self) {
        let Booked { prefixes, total_bytes } = &mut *self.booked.0.lock();
        for (prefix, bytes) in &self.bytes {
            *total_bytes -= bytes;
            let left = prefixes.remove(prefix).unwrap_or_default() - bytes;
            if left > 0 {
                prefixes.insert(prefix.clone(), left);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_sees_the_bookings_of_others_until_they_end() {
        let booked = BookedHistory::default();
        let new = || HistoryBooking { booked: booked.clone(), bytes: Vec::new() };
        let add = |booking: &mut HistoryBooking, prefix: &'static str, bytes| {
            let copies = booking.add(&prefix.into(), bytes);
            [copies.prefix_bytes, copies.store_bytes]
        };
        let mut first = new();
        assert_eq!(add(&mut first, "a/", 100), [100, 100]);
        assert_eq!(add(&mut first, "b/", 20), [20, 120]);
        assert_eq!(add(&mut new(), "a/", 3), [103, 123]);
        drop(first);
        assert_eq!(add(&mut new(), "a/", 3), [3, 3]);
        assert!(booked.0.lock().prefixes.is_empty());
    }
}
