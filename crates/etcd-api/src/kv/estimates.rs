//! The read index, and reads that are short enough for the task of their request.

use etcd_apply::{Outcome, Views};
use etcd_mvcc::{Content, KeyValues, RangeQuery, RangeResult};
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest, TxnResponse};
use etcd_raft::ReadError;
use tokio::time::Instant;

use crate::grpc::deadline::{Deadline, SetBy};
use crate::{Api, Error};

/// The maximum number of keys that are read on the task of the request, which includes the pages of
/// 500 that Kubernetes reads. They take a fraction of a millisecond, about as long as passing the
/// read to another thread takes under load. Longer reads would block the worker for other clients.
const INLINE_KEYS: i64 = 512;
/// The maximum number of bytes that are read on the task of the request.
const INLINE_BYTES: usize = 1 << 20;
/// The maximum number of keys that are read on the task of the request if the read has no byte
/// limit.
const INLINE_KEYS_WITHOUT_BYTE_LIMIT: i64 = 32;

impl Api {
    /// Waits until this member has applied all entries that were committed before this call.
    pub(crate) async fn wait_for_read_index(&self, deadline: Deadline) -> Result<(), Error> {
        self.raft.wait_for_read_index(deadline.at).await.map_err(|error| {
            match (error, deadline.set_by) {
                (ReadError::TimedOut, SetBy::Client) => Error::DeadlineExceeded,
                (ReadError::TimedOut, SetBy::Member) => Error::Timeout,
                (ReadError::LeaderChanged, _) => Error::LeaderChanged,
                (ReadError::Stopped, _) => Error::Stopped,
            }
        })
    }

    /// Reads a range from this member's state; `None` if it is not short. Returns the time at which
    /// it ended.
    pub(crate) fn short_range(
        &self,
        request: &RangeRequest,
        started: Instant,
    ) -> Result<Option<(RangeResult<KeyValues>, Instant)>, Error> {
        if request.range_end.is_empty() {
            let one = self.views.stored_range(request).map(RangeResult::from);
            return Ok(Some(timed(&self.views, started, one)?));
        }
        let inline = if is_plain(request) { INLINE_KEYS } else { self.inline_keys() };
        if estimate_range_keys(&self.views, request) <= inline
            && let Some(short) = self.views.range_within(request, INLINE_BYTES).transpose()
        {
            return Ok(Some(timed(&self.views, started, short)?));
        }
        Ok(None)
    }

    /// Executes a read-only txn on this member's state; `None` if it is not short.
    pub(crate) fn short_txn(&self, request: &TxnRequest) -> Result<Option<TxnResponse>, Error> {
        let keys = estimate_txn_keys(&self.views, request);
        let ranges = operations(request).filter_map(|operation| match &operation.request {
            Some(Request::RequestRange(range)) => Some(range),
            _ => None,
        });
        let is_short =
            keys <= self.inline_keys() || keys <= INLINE_KEYS && are_short(&self.views, ranges);
        Ok(is_short.then(|| self.views.read_txn(request)).transpose()?)
    }

    /// How many keys are read before their size is known. Even the largest ones take a 32nd of the
    /// memory at most.
    pub(crate) fn inline_keys(&self) -> i64 {
        let keys = self.budget().options().memory_bytes / 32 / self.limits.max_message_bytes();
        (keys as i64).clamp(2, INLINE_KEYS_WITHOUT_BYTE_LIMIT)
    }
}

/// Records the duration of a range, and adds the time at which it ended.
pub(crate) fn timed<T>(
    views: &Views,
    started: Instant,
    result: Result<T, etcd_apply::Error>,
) -> Result<(T, Instant), etcd_apply::Error> {
    let outcome = if result.is_ok() { Outcome::Done } else { Outcome::Refused };
    let ended = Instant::now();
    views.figures.record_range(outcome, ended.saturating_duration_since(started));
    Ok((result?, ended))
}

/// Whether a range returns keys in their order, without a filter.
pub(crate) fn is_plain(request: &RangeRequest) -> bool {
    let is_filtered = request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0;
    is_key_order(request) && !is_filtered
}

pub(crate) fn is_key_order(request: &RangeRequest) -> bool {
    request.sort_target == SortTarget::Key as i32 && request.sort_order != SortOrder::Descend as i32
}

/// Whether ranges have few keys and bytes together. Reads only the index.
pub(crate) fn are_short<'r>(views: &Views, ranges: impl Iterator<Item = &'r RangeRequest>) -> bool {
    let (reader, mut keys, mut bytes) = (views.mvcc.reader(), 0_i64, 0);
    ranges.filter(|range| !range.count_only).all(|range| {
        let query = RangeQuery {
            key: range.key.clone(),
            range_end: range.range_end.clone(),
            revision: range.revision,
            limit: estimate_range_keys(views, range).max(1),
            ..RangeQuery::default()
        };
        keys = keys.saturating_add(query.limit);
        keys <= INLINE_KEYS
            && reader.record_bytes(&query).is_ok_and(|more| {
                bytes += more;
                bytes <= INLINE_BYTES
            })
    })
}

/// Estimates how many keys a range reads. Returns `i64::MAX` if there is no cheap estimate.
fn estimate_range_keys(views: &Views, request: &RangeRequest) -> i64 {
    if request.range_end.is_empty() {
        return 1;
    }
    if request.revision > 0 {
        // The index counts keys fast only at the current revision.
        return i64::MAX;
    }
    if request.count_only {
        return 1;
    }
    if is_plain(request) && (1..=INLINE_KEYS).contains(&request.limit) {
        return request.limit;
    }
    count_keys(views, request) as i64
}

/// The most keys that a range selects before its limit applies.
pub(crate) fn max_keys(views: &Views, request: &RangeRequest) -> usize {
    match request {
        RangeRequest { count_only: true, .. } => 0,
        _ if request.range_end.is_empty() => 1,
        RangeRequest { revision: 1.., .. } => {
            let deleted = views.mvcc.indexed_keys().saturating_sub(views.mvcc.live_keys() as usize);
            count_keys(views, request) + deleted
        }
        _ => count_keys(views, request),
    }
}

/// How many keys a range has at the current revision.
fn count_keys(views: &Views, request: &RangeRequest) -> usize {
    let count = RangeQuery {
        key: request.key.clone(),
        range_end: request.range_end.clone(),
        content: Content::CountOnly,
        ..RangeQuery::default()
    };
    views
        .mvcc
        .range(&count)
        .map_or_else(|_| views.mvcc.indexed_keys(), |result| result.count as usize)
}

/// An estimate of how many keys a txn reads.
fn estimate_txn_keys(views: &Views, request: &TxnRequest) -> i64 {
    if request.compare.iter().any(|compare| !compare.range_end.is_empty()) {
        return i64::MAX;
    }
    let branch = |operations: &[RequestOp]| {
        let keys = operations.iter().map(|operation| match &operation.request {
            Some(Request::RequestRange(range)) => estimate_range_keys(views, range),
            _ => i64::MAX,
        });
        keys.fold(0, i64::saturating_add)
    };
    branch(&request.success).max(branch(&request.failure))
}

/// Whether a txn only reads. One with a nested txn counts as a write, as in etcd 3.7.5.
pub(crate) fn is_read_only(request: &TxnRequest) -> bool {
    operations(request).all(|operation| matches!(operation.request, Some(Request::RequestRange(_))))
}

/// Whether all ranges of a read-only txn are serializable; true for a txn without ranges.
pub(crate) fn is_serializable(request: &TxnRequest) -> bool {
    operations(request).all(|operation| {
        matches!(&operation.request, Some(Request::RequestRange(range)) if range.serializable)
    })
}

/// Whether a txn only deletes if its comparisons succeed, and at most gets one key if they fail. Kubernetes
/// deletes in this way.
pub(crate) fn is_guarded_delete(request: &TxnRequest) -> bool {
    let deletes = |it: &RequestOp| matches!(it.request, Some(Request::RequestDeleteRange(_)));
    let gets = |it: &RequestOp| match &it.request {
        Some(Request::RequestRange(range)) => range.range_end.is_empty(),
        _ => false,
    };
    !request.success.is_empty()
        && request.success.iter().all(deletes)
        && request.failure.len() <= 1
        && request.failure.iter().all(gets)
}

pub(crate) fn operations(request: &TxnRequest) -> impl Iterator<Item = &RequestOp> {
    request.success.iter().chain(&request.failure)
}
