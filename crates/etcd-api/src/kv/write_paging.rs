//! Reserves the memory of a large write before it is proposed: a committed command cannot wait.

use std::ops::RangeInclusive;

use bytes::Bytes;
use etcd_apply::Views;
use etcd_auth::Identity;
use etcd_budget::{Charge, Pool, Reservation};
use etcd_nesting::Deep;
use etcd_proto::etcdserverpb::range_request::SortTarget;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RangeRequest, TxnRequest};
use tokio::time::Instant;

use crate::admission::accounting::SMALL_BYTES;
use crate::call::caller::Caller;
use crate::grpc::deadline::Deadline;
use crate::kv::estimates::{are_short, max_keys, operations};
use crate::kv::pager::RANGE_BYTES;
use crate::kv::reader::{FIRST_BYTES, KEPT_KEY_BYTES, selection_bytes};
use crate::{Api, Error};

/// How often a command is in memory: encoded, in the log, for each follower, and in a batch.
const COMMAND_COPIES: usize = 5;
/// A smaller command is counted with its stream, and a larger one always needs a reservation.
const MEDIUM_BYTES: RangeInclusive<usize> = (4 << 10)..=SMALL_BYTES;
/// Each range of a txn may return the txn's own puts. It is paged if they could add up to this.
const OWN_PUTS_BYTES: usize = 4 << 20;

/// A command that counts against the budget until its last copy is dropped.
struct ChargedCommand {
    command: Bytes,
    _memory: Charge,
}

impl AsRef<[u8]> for ChargedCommand {
    fn as_ref(&self) -> &[u8] {
        &self.command
    }
}

impl Api {
    /// Counts a command of medium size while it waits for the log.
    pub(crate) fn charge_command(&self, command: Bytes) -> Bytes {
        if !MEDIUM_BYTES.contains(&command.len()) {
            return command;
        }
        let _memory = self.budget().charge(Pool::MediumProposals, command.len());
        Bytes::from_owner(ChargedCommand { command, _memory })
    }

    /// Waits for the memory of a command of `bytes`; `None` for one that needs no reservation.
    pub(crate) async fn reserve_proposal(
        &self,
        caller: &Caller,
        bytes: usize,
    ) -> Result<Option<Box<Reservation>>, Error> {
        let waits = match MEDIUM_BYTES.contains(&bytes) {
            true => self.budget().is_full(Pool::MediumProposals),
            false => bytes > SMALL_BYTES,
        };
        if !waits {
            return Ok(None);
        }
        let client = self.client(caller);
        let reserved =
            Box::pin(self.budget().reserve(Pool::Proposals, &client, COMMAND_COPIES * bytes));
        Ok(Some(Box::new(reserved.await?)))
    }

    /// The most key-values that a range in a write reads.
    pub(crate) fn returned_keys(&self, range: &RangeRequest) -> i64 {
        let keys = max_keys(&self.views, range) as i64;
        let is_limited = range.limit > 0 && range.sort_target != SortTarget::Value as i32;
        if is_limited { range.limit.min(keys) } else { keys }
    }

    /// Waits for the memory to page the previous key-values of a delete; `None` if they are short.
    pub(crate) async fn reserve_deleted(
        &self,
        caller: &Caller,
        range: &RangeRequest,
        deadline: Deadline,
    ) -> Result<Option<Reservation>, Error> {
        if let Err(error) = self.permit_read(caller, deadline, &range.key, &range.range_end).await {
            return self.reserve_without_permission(caller, error, deadline).map(Some);
        }
        let ranges = std::slice::from_ref(range);
        if are_short(&self.views, ranges.iter()) {
            return Ok(None);
        }
        self.reserve_selections(caller, ranges).await.map(Some)
    }

    /// Whether the response to a txn of `bytes` may need pages. Reads only the index.
    pub(crate) fn may_return_much(&self, txn: &TxnRequest, bytes: usize) -> bool {
        let (mut ranges, mut keys) = (0, 0);
        returned_ranges(txn, &mut |range| {
            ranges += 1;
            keys += self.returned_keys(range);
        });
        keys > self.inline_keys() || ranges * bytes > OWN_PUTS_BYTES
    }

    /// Waits for the memory to page the response to a txn of `bytes`; `None` if it is short.
    pub(crate) async fn reserve_paging(
        &self,
        caller: &Caller,
        txn: &Deep<TxnRequest>,
        bytes: usize,
        deadline: Deadline,
    ) -> Result<Option<Reservation>, Error> {
        let check = |views: &Views, user: &Identity| txn.visit(|txn| views.check_txn(user, txn));
        if let Err(error) = self.permit(caller, deadline, check).await {
            return self.reserve_without_permission(caller, error, deadline).map(Some);
        }
        let mut ranges = Vec::new();
        txn.visit(|txn| returned_ranges(txn, &mut |range| ranges.push(range.clone())));
        if ranges.len() * bytes <= OWN_PUTS_BYTES && are_short(&self.views, ranges.iter()) {
            return Ok(None);
        }
        self.reserve_selections(caller, &ranges).await.map(Some)
    }

    /// An empty reservation, after a failed permission check. The command is still proposed, because this member may
    /// not have applied a new permission yet. Returns `error` if the check has used up the deadline.
    fn reserve_without_permission(
        &self,
        caller: &Caller,
        error: Error,
        deadline: Deadline,
    ) -> Result<Reservation, Error> {
        if Instant::now() >= deadline.at {
            return Err(error);
        }
        Ok(self.budget().reservation(Pool::Lists, self.client(caller)))
    }

    /// Waits for the memory to find the keys of `ranges`. They are selected one after the other, and each keeps only
    /// what it returns.
    async fn reserve_selections(
        &self,
        caller: &Caller,
        ranges: &[RangeRequest],
    ) -> Result<Reservation, Error> {
        let (client, mut largest, mut kept) = (self.client(caller), 0, 0);
        for range in ranges {
            largest = selection_bytes(&self.views, range).max(largest);
            kept += RANGE_BYTES + self.returned_keys(range) as usize * KEPT_KEY_BYTES;
        }
        self.budget().check_whole(&client, kept)?;
        Ok(self.budget().reserve(Pool::Lists, &client, FIRST_BYTES + largest + kept).await?)
    }
}

/// The range that has the previous key-values of a put or a delete.
pub(crate) fn previous(key: &Bytes, range_end: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), range_end: range_end.clone(), ..RangeRequest::default() }
}

/// Calls `visit` with each range whose key-values a txn may return.
fn returned_ranges(txn: &TxnRequest, visit: &mut impl FnMut(&RangeRequest)) {
    for operation in operations(txn) {
        match &operation.request {
            Some(Request::RequestRange(range)) => visit(range),
            Some(Request::RequestPut(put)) if put.prev_kv => {
                visit(&previous(&put.key, &Bytes::new()))
            }
            Some(Request::RequestDeleteRange(delete)) if delete.prev_kv => {
                visit(&previous(&delete.key, &delete.range_end))
            }
            Some(Request::RequestTxn(txn)) => returned_ranges(txn, visit),
            _ => {}
        }
    }
}
