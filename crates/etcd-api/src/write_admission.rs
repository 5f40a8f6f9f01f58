//! Reserves the memory of a large write before it is proposed: a committed command cannot wait.

use bytes::Bytes;
use etcd_budget::{Pool, Reservation};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RangeRequest, TxnRequest};

use crate::admission::SMALL_BYTES;
use crate::caller::Caller;
use crate::long_reads::selection_bytes;
use crate::reads::{are_short, count_keys, operations};
use crate::{Api, Error};

/// How often a command is in memory: encoded, in the log, for each follower, and in a batch.
const COMMAND_COPIES: usize = 5;
/// How often the key-values of its response are: read, encoded, and framed.
const RESPONSE_COPIES: usize = 3;
/// The size of a decoded key-value, beside its key and value.
const DECODED_BYTES: usize = 128;

impl Api {
    /// Waits for the memory of a command of `bytes`; `None` for a small one.
    pub(crate) async fn reserve_proposal(
        &self,
        caller: &Caller,
        bytes: usize,
    ) -> Result<Option<Box<Reservation>>, Error> {
        if bytes <= SMALL_BYTES {
            return Ok(None);
        }
        let client = self.client(caller);
        let reserved =
            Box::pin(self.budget().reserve(Pool::Proposals, &client, COMMAND_COPIES * bytes));
        Ok(Some(Box::new(reserved.await?)))
    }

    /// The most keys that a range in a write can return.
    pub(crate) fn returned_keys(&self, range: &RangeRequest) -> i64 {
        let keys = match range {
            RangeRequest { count_only: true, .. } => 0,
            _ if range.range_end.is_empty() => 1,
            RangeRequest { revision: 1.., .. } => self.views.mvcc.indexed_keys(),
            _ => count_keys(&self.views, range),
        };
        if range.limit > 0 { range.limit.min(keys as i64) } else { keys as i64 }
    }

    /// Measures what a write would return now, and waits for the memory of that.
    pub(crate) async fn reserve_results(
        &self,
        caller: &Caller,
        ranges: Vec<RangeRequest>,
    ) -> Result<Option<Reservation>, Error> {
        if are_short(&self.views, ranges.iter()) {
            return Ok(None);
        }
        let selection = ranges.iter().map(|range| selection_bytes(&self.views, range)).max();
        let measured = self.read_admitted(caller, selection.unwrap_or(0), move |views, _| {
            // A range that fails here fails in the command too, if its branch is taken.
            let results = ranges.iter().filter_map(|range| views.frozen_range(range).ok());
            Ok(results
                .map(|result| RESPONSE_COPIES * result.kvs.bytes + DECODED_BYTES * result.kvs.keys)
                .sum())
        });
        let bytes = measured.await?.0;
        self.reserve_whole(caller, bytes).await
    }
}

/// The range that has the previous key-values of a put or a delete.
pub(crate) fn previous(key: &Bytes, range_end: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), range_end: range_end.clone(), ..RangeRequest::default() }
}

/// Calls `visit` with each range whose key-values a txn may return.
pub(crate) fn returned_ranges(txn: &TxnRequest, visit: &mut impl FnMut(&RangeRequest)) {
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
