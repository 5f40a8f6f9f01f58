//! Estimates from the index how much a read returns.

use etcd_apply::Views;
use etcd_mvcc::{Content, RangeQuery};
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};

/// The maximum number of keys that are read on the task of the request, which includes the pages of
/// 500 that Kubernetes reads. They take a fraction of a millisecond, about as long as passing the
/// read to another thread takes under load. Longer reads would block the worker for other clients.
pub(crate) const INLINE_KEYS: i64 = 512;
/// The maximum number of bytes that are read on the task of the request.
pub(crate) const INLINE_BYTES: usize = 1 << 20;
/// The maximum number of keys that are read on the task of the request if the read has no byte
/// limit.
pub(crate) const INLINE_KEYS_WITHOUT_BYTE_LIMIT: i64 = 32;

/// Whether a range returns keys in their order, without a filter.
pub(crate) fn is_plain(request: &RangeRequest) -> bool {
    is_key_order(request) && !has_revision_filter(request)
}

/// Whether a range leaves out keys by their revisions. It names each field, so that a new filter is not forgotten.
pub(crate) fn has_revision_filter(request: &RangeRequest) -> bool {
    let RangeRequest {
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
        key: _,
        range_end: _,
        limit: _,
        revision: _,
        sort_order: _,
        sort_target: _,
        serializable: _,
        keys_only: _,
        count_only: _,
    } = *request;
    [min_mod_revision, max_mod_revision, min_create_revision, max_create_revision] != [0; 4]
}

pub(crate) fn is_key_order(request: &RangeRequest) -> bool {
    request.sort_target == SortTarget::Key as i32 && request.sort_order != SortOrder::Descend as i32
}

/// Whether ranges have few keys and bytes together. Reads only the index.
pub(crate) fn are_short<'r>(views: &Views, ranges: impl Iterator<Item = &'r RangeRequest>) -> bool {
    let (mut keys, mut bytes) = (0_i64, 0);
    ranges.filter(|range| !range.count_only).all(|range| {
        let limit = estimate_range_keys(views, range).max(1);
        keys = keys.saturating_add(limit);
        keys <= INLINE_KEYS
            && record_bytes(views, range, limit).is_some_and(|more| {
                bytes += more;
                bytes <= INLINE_BYTES
            })
    })
}

/// The length of the first `limit` records of a range, or of all for zero. `None` if its revision cannot be read.
pub(crate) fn record_bytes(views: &Views, range: &RangeRequest, limit: i64) -> Option<usize> {
    let (key, range_end, revision) = (range.key.clone(), range.range_end.clone(), range.revision);
    let query = RangeQuery { key, range_end, revision, limit, ..RangeQuery::default() };
    views.mvcc.reader().record_bytes(&query).ok()
}

/// Estimates how many keys a range reads. Returns `i64::MAX` if there is no cheap estimate.
pub(crate) fn estimate_range_keys(views: &Views, request: &RangeRequest) -> i64 {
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
    count_keys(views, request, 0) as i64
}

/// The most keys that a range selects before its limit applies. At a past revision that includes all deleted keys of the store.
pub(crate) fn max_keys(views: &Views, request: &RangeRequest) -> usize {
    match request {
        RangeRequest { count_only: true, .. } => 0,
        _ if request.range_end.is_empty() => 1,
        RangeRequest { revision: 1.., .. } => {
            let deleted = views.mvcc.indexed_keys().saturating_sub(views.mvcc.live_keys() as usize);
            count_keys(views, request, 0) + deleted
        }
        _ => count_keys(views, request, 0),
    }
}

/// Like [`max_keys`], but exact. At a past revision it visits each key of the range.
pub(crate) fn exact_keys(views: &Views, request: &RangeRequest) -> usize {
    if request.count_only { 0 } else { count_keys(views, request, request.revision) }
}

/// How many keys a range has at a revision, or at the current one if that cannot be read.
fn count_keys(views: &Views, request: &RangeRequest, revision: i64) -> usize {
    let count = RangeQuery {
        key: request.key.clone(),
        range_end: request.range_end.clone(),
        revision,
        content: Content::CountOnly,
        ..RangeQuery::default()
    };
    match views.mvcc.range(&count) {
        Ok(result) => result.count as usize,
        Err(_) if revision > 0 => count_keys(views, request, 0),
        Err(_) => views.mvcc.indexed_keys(),
    }
}

/// An estimate of how many keys a txn reads.
pub(crate) fn estimate_txn_keys(views: &Views, request: &TxnRequest) -> i64 {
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

/// The most key-values that a range in a write reads.
pub(crate) fn returned_keys(views: &Views, range: &RangeRequest) -> i64 {
    after_limit(range, max_keys(views, range)) as i64
}

/// How many of the `keys` of a range are read.
pub(crate) fn after_limit(range: &RangeRequest, keys: usize) -> usize {
    let is_limited = range.limit > 0 && range.sort_target != SortTarget::Value as i32;
    if is_limited { keys.min(range.limit as usize) } else { keys }
}
