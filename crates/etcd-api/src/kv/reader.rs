//! Chooses how to read. A short read runs on the task of its request. Others wait for memory and for a thread:
//! one of a few megabytes is read whole while there is memory to spare, and the rest page by page.

use std::sync::Arc;

use etcd_apply::{FrozenTxn, Outcome, Views};
use etcd_budget::{Pool, Reservation};
use etcd_mvcc::{FrozenRange, KeyValues, RangeResult};
use etcd_proto::etcdserverpb::range_request::SortTarget;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{RangeRequest, TxnRequest, TxnResponse};
use tokio::time::Instant;

use crate::admission::accounting::{Admission, SMALL_BYTES};
use crate::call::caller::Caller;
use crate::call::response_header::ResponseHeaders;
use crate::call::txn_kinds::operations;
use crate::kv::estimates::{
    INLINE_BYTES, INLINE_KEYS, INLINE_KEYS_WITHOUT_BYTE_LIMIT, after_limit, are_short,
    estimate_range_keys, estimate_txn_keys, exact_keys, is_key_order, is_plain, max_keys,
    record_bytes,
};
use crate::kv::range_encoder::{EncodedRangeResponse, cut_prefix};
use crate::kv::response_stream::{Contents, LongResponse, ReadResponse};
use crate::{Error, Limits};

/// What a read reserves before it knows its size. That is enough for the pages of most responses, so they queue only once.
pub(crate) const FIRST_BYTES: usize = 768 << 10;
/// A result up to this length is read whole even while memory is tight.
const SHORT_RESULT_BYTES: usize = 128 << 10;
/// The largest result that is read whole: about a page that a client asks for.
pub(crate) const CLIENT_PAGE_BYTES: usize = 8 << 20;
/// The most keys of such a result. Kubernetes asks for no larger pages.
const CLIENT_PAGE_KEYS: usize = 10_000;
/// The memory for each key while a range in key order is measured, in case its list cannot spill to disk.
const PLAIN_KEY_BYTES: usize = 10;
/// The memory for each key while a range is sorted.
const SORTED_KEY_BYTES: usize = 80;
/// The largest range that is read whole to sort it by value.
const SORTED_VALUES_BYTES: usize = 2 * CLIENT_PAGE_BYTES;
/// A selection that needs more memory counts as a large read of its user.
const LARGE_SELECTION_BYTES: usize = 4000 * SORTED_KEY_BYTES;
/// The memory that a range keeps for each key until its response is sent, if the list cannot spill to disk.
const KEPT_KEY_BYTES: usize = 8;

/// The memory of each range of a txn beside its keys, until the response is laid out: its copy, its selection, its result
/// and its pieces. Lists of them grow by doubling.
const TXN_RANGE_BYTES: usize = 2 << 10;

/// What the log says about a range.
pub(crate) struct RangeSummary {
    pub(crate) keys: usize,
    pub(crate) count: i64,
    pub(crate) bytes: usize,
    /// The start of the read itself, after any wait for the budget.
    pub(crate) started: Instant,
}

/// Where a range is about to be read.
enum Place<'p> {
    /// The task of its request, which serves other clients too.
    Task(&'p RangeReader),
    /// A blocking thread, with the memory to find the keys.
    Thread(&'p Views, &'p mut Reservation),
}

/// How a range is read.
enum Method {
    OneKey,
    /// At once, unless it has more than this many bytes of values in key order. Then it is paged.
    Whole(usize),
    /// It is measured in the index, and read as its client takes it. That needs a thread.
    Paged,
}

enum Read {
    Whole(RangeResult<KeyValues>),
    Frozen(Box<RangeResult<FrozenRange>>),
}

/// Reads ranges and read-only txns from this member's state.
pub(crate) struct RangeReader {
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) admission: Arc<Admission>,
}

impl RangeReader {
    /// Reads a range from this member's state. Also returns the time at which the read ended.
    pub(crate) async fn read_range(
        &self,
        caller: &Caller,
        request: &RangeRequest,
        started: Instant,
    ) -> Result<(ReadResponse<EncodedRangeResponse>, RangeSummary, Instant), Error> {
        let short = match choose(request, Place::Task(self)) {
            Method::OneKey => Some(self.views.stored_range(request).map(RangeResult::from)),
            Method::Whole(bytes) => self.views.range_within(request, bytes).transpose(),
            Method::Paged => None,
        };
        if let Some(short) = short {
            let (mut result, ended) = timed(&self.views, started, short)?;
            cut_prefix(&mut result.kvs, caller.cut())?;
            let response = EncodedRangeResponse::new(
                self.headers.with_leader(self.headers.header(result.revision)),
                result,
            );
            let bytes = response.encoded_len();
            let summary =
                RangeSummary { keys: response.kvs.len(), count: response.count, bytes, started };
            if bytes <= SMALL_BYTES {
                return Ok((ReadResponse::Short(response), summary, ended));
            }
            if let Some(memory) = self.admission.try_reserve(caller, bytes) {
                return Ok((
                    ReadResponse::Long(LongResponse::reserved(response, memory)),
                    summary,
                    ended,
                ));
            }
        }
        let (response, summary, ended) = Box::pin(self.long_range(caller, request)).await?;
        Ok((ReadResponse::Long(response), summary, ended))
    }

    /// Reads a range of any size. Also returns the time at which the read ended.
    pub(crate) async fn long_range(
        &self,
        caller: &Caller,
        request: &RangeRequest,
    ) -> Result<(Box<LongResponse>, RangeSummary, Instant), Error> {
        let bytes = selection_bytes(request, max_keys(&self.views, request));
        let request = request.clone();
        let cut = caller.cut().cloned();
        let read = self.read_admitted(caller, bytes, move |views, memory| {
            let (started, method) =
                (Instant::now(), choose(&request, Place::Thread(views, memory)));
            let (mut read, ended) =
                timed(views, started, read_on_thread(views, &request, &method))?;
            let outcome = match &mut read {
                Read::Whole(result) => cut_prefix(&mut result.kvs, cut.as_ref()),
                Read::Frozen(_) => Ok(()),
            };
            Ok(outcome.map(|()| (started, read, ended)))
        });
        let (read, memory) = read.await?;
        let (started, read, ended) = read?;
        let header = |revision| self.headers.with_leader(self.headers.header(revision));
        let (keys, count, contents) = match read {
            Read::Whole(result) => (
                result.kvs.len(),
                result.count,
                Contents::Whole(EncodedRangeResponse::new(header(result.revision), result)),
            ),
            Read::Frozen(result) => (
                result.kvs.keys,
                result.count,
                Contents::range(Some(header(result.revision)), *result, caller.cut()),
            ),
        };
        let response = LongResponse::new(contents, memory).await;
        let summary = RangeSummary { keys, count, bytes: response.len, started };
        Ok((response, summary, ended))
    }

    /// Executes a read-only txn of any size.
    pub(crate) async fn long_txn(
        &self,
        caller: &Caller,
        request: &TxnRequest,
        floor: i64,
    ) -> Result<(FrozenTxn, Reservation), Error> {
        let ranges: Vec<_> = ranges(request).cloned().collect();
        let (bytes, request) = (self.selections_bytes(caller, ranges).await?, request.clone());
        self.read_admitted(caller, bytes, move |views, _| views.frozen_txn(&request, floor)).await
    }

    /// The memory to find the keys of the ranges of a txn. They are selected one after the other, and each keeps the list
    /// of what it returns.
    ///
    /// # Errors
    /// These lists would never fit.
    pub(crate) async fn selections_bytes(
        &self,
        caller: &Caller,
        ranges: Vec<RangeRequest>,
    ) -> Result<usize, Error> {
        let views = self.views.clone();
        let measure = move |count: fn(&Views, &RangeRequest) -> usize| {
            ranges.iter().fold((0, 0), |(largest, kept), range| {
                let keys = count(&views, range);
                let list = TXN_RANGE_BYTES + after_limit(range, keys) * KEPT_KEY_BYTES;
                (selection_bytes(range, keys).max(largest), kept + list)
            })
        };
        let (mut largest, mut kept) = measure(max_keys);
        if kept > CLIENT_PAGE_BYTES {
            let (budget, client) = (self.admission.budget(), self.admission.client(caller));
            let exact = budget.read_large(&client, move || measure(exact_keys));
            (largest, kept) = exact.await.ok_or(Error::Stopped)?;
            budget.check_whole(&client, kept)?;
        }
        Ok(largest + kept)
    }

    /// Waits for the budget, and reads on a blocking thread. The thread owns the reservation,
    /// because it keeps running if the client leaves.
    pub(crate) async fn read_admitted<T: Send + 'static>(
        &self,
        caller: &Caller,
        bytes: usize,
        read: impl FnOnce(&Views, &mut Reservation) -> Result<T, etcd_apply::Error> + Send + 'static,
    ) -> Result<(T, Reservation), Error> {
        let (budget, client, views) =
            (self.admission.budget(), self.admission.client(caller), self.views.clone());
        let mut memory = budget.reserve(Pool::Lists, &client, FIRST_BYTES + bytes).await?;
        let read = move || Ok((read(&views, &mut memory)?, memory));
        let result = match bytes > LARGE_SELECTION_BYTES {
            true => budget.read_large(&client, read).await,
            false => budget.read(read).await,
        };
        result.ok_or(Error::Stopped)?
    }

    /// Executes a read-only txn on this member's state; `None` if it is not short.
    pub(crate) fn short_txn(
        &self,
        request: &TxnRequest,
        floor: i64,
    ) -> Result<Option<TxnResponse>, Error> {
        let keys = estimate_txn_keys(&self.views, request);
        let is_short = keys <= self.inline_keys()
            || keys <= INLINE_KEYS && are_short(&self.views, ranges(request));
        Ok(is_short.then(|| self.views.read_txn(request, floor)).transpose()?)
    }

    /// How many keys may be read before their size is known. Even with values of the maximum size,
    /// they take about a 32nd of the memory limit.
    pub(crate) fn inline_keys(&self) -> i64 {
        let keys =
            self.admission.budget().options().memory_bytes / 32 / self.limits.max_message_bytes();
        (keys as i64).clamp(2, INLINE_KEYS_WITHOUT_BYTE_LIMIT)
    }
}

/// Chooses how a range is read.
fn choose(request: &RangeRequest, place: Place<'_>) -> Method {
    match place {
        Place::Task(_) if request.range_end.is_empty() => Method::OneKey,
        Place::Task(reader) => {
            let few = if is_plain(request) { INLINE_KEYS } else { reader.inline_keys() };
            let has_few_keys = estimate_range_keys(&reader.views, request) <= few;
            if has_few_keys { Method::Whole(INLINE_BYTES) } else { Method::Paged }
        }
        // In pages, each value would be read twice: to sort it, and to send it.
        Place::Thread(views, memory) if returns_all_by_value(request) => {
            let has_few_keys = memory.bytes() <= FIRST_BYTES + CLIENT_PAGE_KEYS * SORTED_KEY_BYTES;
            let bytes = has_few_keys.then(|| record_bytes(views, request, 0)).flatten();
            // The buffers of the read may be half empty.
            let mut has_room = |bytes| memory.try_spare(2 * (memory.bytes() + bytes));
            let bytes = bytes.filter(|&bytes| bytes <= SORTED_VALUES_BYTES && has_room(bytes));
            bytes.map_or(Method::Paged, Method::Whole)
        }
        Place::Thread(_, memory) => {
            // A limit of bytes applies only to values in key order.
            let is_client_page = is_plain(request)
                && !request.keys_only
                && memory.bytes() <= FIRST_BYTES + CLIENT_PAGE_KEYS * PLAIN_KEY_BYTES;
            let is_whole = is_client_page && memory.try_spare(memory.bytes() + CLIENT_PAGE_BYTES);
            if is_whole { Method::Whole(CLIENT_PAGE_BYTES) } else { Method::Paged }
        }
    }
}

/// Whether a range returns all its keys, sorted by value.
fn returns_all_by_value(request: &RangeRequest) -> bool {
    request.sort_target == SortTarget::Value as i32 && request.limit <= 0 && !request.count_only
}

fn read_on_thread(
    views: &Views,
    request: &RangeRequest,
    method: &Method,
) -> Result<Read, etcd_apply::Error> {
    if let Method::Whole(bytes) = method
        && let Some(result) = views.range_within(request, *bytes)?
    {
        return Ok(Read::Whole(result));
    }
    let result = views.frozen_range(request)?;
    if result.kvs.bytes > SHORT_RESULT_BYTES {
        return Ok(Read::Frozen(Box::new(result)));
    }
    // A short result need not wait for a thread again.
    let RangeResult { kvs, count, more, revision } = result;
    let kvs = KeyValues::Fields(kvs.into_fields()?);
    Ok(Read::Whole(RangeResult { kvs, count, more, revision }))
}

fn ranges(txn: &TxnRequest) -> impl Iterator<Item = &RangeRequest> {
    operations(txn).filter_map(|operation| match &operation.request {
        Some(Request::RequestRange(range)) => Some(range),
        _ => None,
    })
}

/// The memory that it takes to find the `keys` of a range.
fn selection_bytes(request: &RangeRequest, keys: usize) -> usize {
    match (is_plain(request), usize::try_from(request.limit)) {
        (true, Ok(limit @ 1..)) => keys.min(limit) * PLAIN_KEY_BYTES,
        _ if is_key_order(request) => keys * PLAIN_KEY_BYTES,
        _ => keys * SORTED_KEY_BYTES,
    }
}

/// Records the duration of a range, and adds the time at which it ended.
fn timed<T>(
    views: &Views,
    started: Instant,
    result: Result<T, etcd_apply::Error>,
) -> Result<(T, Instant), etcd_apply::Error> {
    let outcome = if result.is_ok() { Outcome::Done } else { Outcome::Refused };
    let ended = Instant::now();
    views.metrics().record_range(outcome, ended.saturating_duration_since(started));
    Ok((result?, ended))
}

#[cfg(test)]
mod tests {
    use etcd_budget::{Budget, Client};
    use etcd_proto::etcdserverpb::PutRequest;

    use super::*;
    use crate::harness::{Harness, get, put};

    /// A frozen range reads its values again when they are sent.
    #[tokio::test]
    async fn a_range_that_is_sorted_by_value_is_read_once_unless_a_limit_drops_values() {
        let harness = Harness::alone().await;
        for key in ["a", "b", "c"] {
            let value = key.repeat(SHORT_RESULT_BYTES).into();
            harness.kv().put(PutRequest { value, ..put(key, "") }).await.unwrap();
        }
        let (budget, sort_target) = (Budget::default(), SortTarget::Value as i32);
        for (limit, is_read_once) in [(0, true), (2, false)] {
            let request = RangeRequest { range_end: "z".into(), sort_target, limit, ..get("a") };
            let memory = budget.reserve(Pool::Lists, &Client::default(), FIRST_BYTES).await;
            let method = choose(&request, Place::Thread(&harness.views, &mut memory.unwrap()));
            let read = read_on_thread(&harness.views, &request, &method).unwrap();
            assert_eq!(matches!(read, Read::Whole(_)), is_read_once, "limit {limit}");
        }
    }
}
