//! RangeStream: sends a long range in several messages, and adapts their size.

use std::sync::Arc;
use std::time::{Duration, Instant};

use etcd_apply::{List, Reply, Views};
use etcd_auth::Identity;
use etcd_budget::{Pool, Reservation};
use etcd_membership::MemberId;
use etcd_mvcc::{Fields, KeyValues, RangeResult};
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::etcdserverpb::{RangeRequest, ResponseHeader};
use etcd_raft::RaftInternals;
use etcd_spans::Step;
use tokio::sync::mpsc;
use tokio::sync::mpsc::OwnedPermit;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::admission::accounting::{Admission, SMALL_BYTES};
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::different_data::check_readable;
use crate::call::read_index::make_linearizable;
use crate::call::request_stats::RequestSummary;
use crate::call::response_header::ResponseHeaders;
use crate::call::scope::Scope;
use crate::call::span_attributes;
use crate::call::span_attributes::READ_INDEX;
use crate::kv::estimates::has_revision_filter;
use crate::kv::range_encoder::{EncodedRangeResponse, cut_prefix};
use crate::kv::reader::{CLIENT_PAGE_BYTES, FIRST_BYTES, RangeReader};
use crate::kv::request_checks::check_range;
use crate::kv::response_bound::ResponseBound;
use crate::kv::response_stream::{Contents, LongResponse};
use crate::kv::slow_read_log::SlowRead;
use crate::pipeline::room::Stored;
use crate::pipeline::{Admissible, Pipeline};
use crate::{Error, Limits};

/// The name on the debug page.
const METHOD: &str = "RangeStream";
/// Key-values in the first message (etcd: 10).
const FIRST_KEYS: usize = 10;
/// The maximum number of messages that wait for a slow client.
const MESSAGE_QUEUE: usize = 2;

/// The responses of a call.
pub(crate) type Messages = ReceiverStream<Part>;

/// One message. Only the last one has a header, the count and `more`.
type Part = Result<Box<LongResponse>, Status>;

/// Serves RangeStream.
pub(crate) struct RangeStreamHandler {
    pub(super) pipeline: Pipeline,
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) admission: Arc<Admission>,
    pub(super) reader: Arc<RangeReader>,
}

impl RangeStreamHandler {
    /// Executes a range whose response is a stream.
    pub(crate) async fn execute_range_stream(
        self: &Arc<Self>,
        caller: Caller,
        request: RangeRequest,
    ) -> Result<Messages, Status> {
        let admitted = self.pipeline.admit(&caller, Streamed(&request)).await?;
        let deadline = admitted.deadline;
        let step = admitted.into_span();
        if !request.serializable {
            let _step = caller.step(READ_INDEX, Vec::new);
            make_linearizable(&self.raft, deadline).await?;
        }
        check_readable(&self.raft, &caller)?;
        let (key, end) = (&request.key, &request.range_end);
        let identity = self.authorizer.permit_read(&caller, deadline, key, end).await?;
        self.authorizer.check_floor(&identity, request.revision)?;
        Ok(start(Arc::clone(self), request, caller, identity, step))
    }
}

/// A range whose response is a stream.
struct Streamed<'r>(&'r RangeRequest);

impl<'c> Admissible<'c> for Streamed<'_> {
    fn rated_key(&self) -> Option<&[u8]> {
        Some(&self.0.key)
    }

    fn response_bound(&self, views: &Views, user: &str) -> Option<usize> {
        ResponseBound::new(views, user).of_range(self.0)
    }

    fn summary(&mut self) -> Option<(&'static str, RequestSummary<'c>)> {
        None
    }

    fn stored(&self) -> Stored<'_> {
        Stored::Nothing
    }

    fn check(&self, _: &Views, _: MemberId) -> Result<(), Error> {
        check_range(self.0)?;
        check(self.0)
    }

    fn span(&self, caller: &Caller) -> Option<Step> {
        caller.step("range_streaming", || span_attributes::range_stream(self.0))
    }
}

/// Rejects sort orders and filters, which a stream in key order does not support.
fn check(request: &RangeRequest) -> Result<(), Error> {
    let is_key_order = request.sort_order == SortOrder::None as i32
        || (request.sort_order == SortOrder::Ascend as i32
            && request.sort_target == SortTarget::Key as i32);
    if !is_key_order {
        return Err(Error::CustomSortOrder);
    }
    if has_revision_filter(request) {
        return Err(Error::RevisionFilter);
    }
    Ok(())
}

/// Reads the range as fast as the client takes the messages. Messages are read on a blocking
/// thread, and no thread waits for the client. The caller's rights are checked again before each
/// message.
fn start(
    handler: Arc<RangeStreamHandler>,
    request: RangeRequest,
    caller: Caller,
    identity: Identity,
    step: Option<Step>,
) -> Messages {
    let (sender, messages) = mpsc::channel(MESSAGE_QUEUE);
    tokio::spawn(async move {
        // The step ends with the stream.
        let _step = step;
        let sorted = (request.sort_target != SortTarget::Key as i32).then(|| request.clone());
        let call =
            Call { handler, parts: Parts::of(request), caller, identity, sender: sender.clone() };
        let sent = tokio::select! {
            sent = Box::new(call).send(sorted) => sent,
            () = sender.closed() => return,
        };
        if let Err(error) = sent {
            // The client may have gone.
            let _ = sender.send(Err(error.into())).await;
        }
    });
    ReceiverStream::new(messages)
}

struct Call {
    handler: Arc<RangeStreamHandler>,
    parts: Parts,
    caller: Caller,
    identity: Identity,
    sender: mpsc::Sender<Part>,
}

/// What a message needs before it is read: its place in the queue, and memory.
type MessageSlot = (OwnedPermit<Part>, Reservation);

impl Call {
    /// Each message queues for its own memory.
    async fn send(mut self: Box<Self>, sorted: Option<RangeRequest>) -> Result<(), Error> {
        if let Some(request) = sorted
            && self.is_one_message().await?
        {
            return Box::pin(self.send_sorted(&request)).await;
        }
        let (budget, client) =
            (self.handler.admission.budget().clone(), self.handler.admission.client(&self.caller));
        while let Ok(permit) = self.sender.clone().reserve_owned().await {
            let memory = budget.reserve(Pool::Lists, &client, FIRST_BYTES).await?;
            let read;
            let unread = self.parts.unread_bytes();
            let step = move || (self.read((permit, memory)), self);
            let stepped = match unread {
                Some(unread) => budget.read_page(unread, step).await,
                None => budget.read(step).await,
            };
            (read, self) = stepped.ok_or(Error::Stopped)?;
            let (contents, is_last, (permit, memory)) = read?;
            self.queue(LongResponse::new(contents, memory).await, permit)?;
            if is_last {
                self.log_if_slow();
                break;
            }
        }
        Ok(())
    }

    async fn is_one_message(&mut self) -> Result<bool, Error> {
        let request = self.parts.request.clone();
        let keys = self.handler.reader.read_admitted(&self.caller, 0, move |views, _| {
            Ok(keys_to_send(&request, &views.list(&request)?))
        });
        Ok(keys.await?.0 <= self.parts.max_keys)
    }

    /// Sends what `Range` would, as the only message.
    async fn send_sorted(&mut self, request: &RangeRequest) -> Result<(), Error> {
        let Ok(permit) = self.sender.clone().reserve_owned().await else { return Ok(()) };
        let (message, summary, ended) =
            self.handler.reader.long_range(&self.caller, request).await?;
        (self.parts.keys, self.parts.took) = (summary.keys, ended - summary.started);
        self.queue(message, permit)?;
        self.log_if_slow();
        Ok(())
    }

    fn log_if_slow(&self) {
        let Call { handler, parts, caller, identity, .. } = self;
        if let Some(slow) = SlowRead::detect(&handler.views, parts.took, caller, identity) {
            slow.log_range(&parts.request, parts.keys, parts.bytes);
        }
    }

    /// Reads and queues messages as long as nothing has to wait, which saves two switches of threads
    /// for each. Returns the message that it has read last, and whether that ends the stream.
    fn read(&mut self, mut slot: MessageSlot) -> Result<(Contents, bool, MessageSlot), Error> {
        loop {
            match self.parts.next(&self.handler, self.caller.cut(), &mut slot.1)? {
                (Contents::Whole(response), false) => {
                    let Some(next) = self.spare_slot(&slot.1) else {
                        return Ok((Contents::Whole(response), false, slot));
                    };
                    let (permit, memory) = std::mem::replace(&mut slot, next);
                    self.queue(LongResponse::whole(response, memory), permit)?;
                }
                (contents, is_last) => return Ok((contents, is_last, slot)),
            }
        }
    }

    /// The slot of one more message, unless the client lags, memory is tight, or another read waits.
    fn spare_slot(&self, last: &Reservation) -> Option<MessageSlot> {
        let permit = self.sender.clone().try_reserve_owned().ok()?;
        let mut memory = last.budget().reservation(Pool::Lists, last.client().clone());
        (!last.budget().has_waiting_reads() && memory.try_spare(FIRST_BYTES))
            .then_some((permit, memory))
    }

    fn queue(
        &mut self,
        mut message: Box<LongResponse>,
        permit: OwnedPermit<Part>,
    ) -> Result<(), Error> {
        let RangeRequest { key, range_end, .. } = &self.parts.request;
        self.handler.authorizer.confirm_read(&self.caller, &self.identity, [(key, range_end)])?;
        let earlier_bytes = self.parts.bytes;
        self.parts.bytes += message.len;
        message.wrap_for_stream(self.parts.unread_bytes().unwrap_or(0));
        if self.parts.bytes > SMALL_BYTES {
            // The first messages are small, but they are part of a large response too.
            let bytes = if earlier_bytes > SMALL_BYTES { message.len } else { self.parts.bytes };
            self.handler.admission.record_part(&self.caller, METHOD, key, bytes);
        }
        permit.send(Ok(message));
        Ok(())
    }
}

/// A stream counts as one request, however it ends. Only then is it known to be small.
impl Drop for Call {
    fn drop(&mut self) {
        let small_bytes = match self.parts.bytes {
            0 => return,
            bytes @ 1..=SMALL_BYTES => bytes,
            _ => 0,
        };
        let key = &self.parts.request.key;
        self.handler.admission.record_cost(&self.caller, METHOD, key, small_bytes);
    }
}

/// The messages that are not sent yet.
struct Parts {
    request: RangeRequest,
    /// The rest of the list, and how many key-values of it to send. `None` before the first
    /// message.
    list: Option<(List, usize)>,
    /// The maximum number of key-values in the next message.
    max_keys: usize,
    /// The time of all reads so far, without the waits for the client, and what they returned.
    took: Duration,
    keys: usize,
    bytes: usize,
}

impl Parts {
    /// Several messages ignore a sort target. etcd sorts each message by it and resumes after
    /// the last key, which skips and repeats keys.
    fn of(mut request: RangeRequest) -> Parts {
        request.sort_target = SortTarget::Key as i32;
        // For a negative limit etcd sends one message.
        let max_keys = if request.limit < 0 { usize::MAX } else { FIRST_KEYS };
        Parts { request, list: None, max_keys, took: Duration::ZERO, keys: 0, bytes: 0 }
    }

    /// An estimate from the messages so far; `None` before the first.
    fn unread_bytes(&self) -> Option<usize> {
        let (_, keys_left) = self.list.as_ref()?;
        Some(keys_left.saturating_mul(self.bytes / self.keys.max(1)))
    }

    /// The next message, and whether it is the last.
    fn next(
        &mut self,
        handler: &RangeStreamHandler,
        cut: Option<&Arc<Scope>>,
        memory: &mut Reservation,
    ) -> Result<(Contents, bool), Error> {
        let started = Instant::now();
        let (mut list, mut left) = match self.list.take() {
            Some(started) => started,
            None => {
                let list = handler.views.list(&self.request)?;
                let left = keys_to_send(&self.request, &list);
                (list, left)
            }
        };
        let wanted = self.max_keys.min(left);
        let whole = match left {
            0 => Some(Fields::default()),
            _ if memory.try_spare(CLIENT_PAGE_BYTES) => {
                list.next_within(wanted, CLIENT_PAGE_BYTES)?
            }
            _ => None,
        };
        let frozen = whole.is_none().then(|| list.next_frozen(wanted)).transpose()?;
        let whole = whole.unwrap_or_default();
        let (keys, bytes) = match &frozen {
            Some(frozen) => (frozen.keys, frozen.bytes),
            None => (whole.keys, whole.chunks.iter().map(|chunk| chunk.len()).sum()),
        };
        let bytes = cut.map_or(bytes, |scope| scope.len_after_cut(bytes, keys));
        // The list may be shorter than its count.
        left = if keys == 0 { 0 } else { left - keys };
        let revision = list.revision();
        self.max_keys = next_size(
            self.max_keys,
            bytes + overhead(keys, revision),
            handler.limits.max_request_bytes,
        );
        let (header, more, count) = match left {
            0 => (
                Some(handler.headers.with_leader(handler.headers.header(revision))),
                list.more(),
                list.count(),
            ),
            _ => (None, false, 0),
        };
        let contents = match frozen {
            Some(kvs) => Contents::range(header, RangeResult { kvs, count, more, revision }, cut),
            None => {
                let mut kvs = KeyValues::Fields(whole);
                cut_prefix(&mut kvs, cut)?;
                Contents::Whole(EncodedRangeResponse { header, kvs, more, count })
            }
        };
        self.took += started.elapsed();
        self.keys += keys;
        self.list = Some((list, left));
        Ok((contents, left == 0))
    }
}

/// What etcd measures beside the key-values to choose the size of the next message.
fn overhead(keys: usize, revision: i64) -> usize {
    let header = Some(ResponseHeader { revision, ..ResponseHeader::default() }.into());
    EncodedRangeResponse { header, kvs: KeyValues::default(), more: true, count: keys as i64 + 1 }
        .encoded_len()
}

/// The number of key-values in the whole stream.
fn keys_to_send(request: &RangeRequest, list: &List) -> usize {
    let count = usize::try_from(list.count()).unwrap_or(usize::MAX);
    match usize::try_from(request.limit) {
        _ if request.count_only => 0,
        Ok(limit) if limit > 0 => count.min(limit),
        _ => count,
    }
}

/// The number of keys in the next message, after one with `keys` keys had `bytes` bytes. As in
/// etcd, the target is the size of the largest request.
fn next_size(keys: usize, bytes: usize, target: usize) -> usize {
    if bytes < target / 2 {
        keys.saturating_mul(2)
    } else if bytes > target.saturating_mul(2) {
        (keys / 2).max(1)
    } else {
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_grow_while_small_and_shrink_while_large() {
        assert_eq!(next_size(10, 499, 1000), 20);
        assert_eq!(next_size(10, 500, 1000), 10);
        assert_eq!(next_size(10, 2000, 1000), 10);
        assert_eq!(next_size(10, 2001, 1000), 5);
        assert_eq!(next_size(1, 2001, 1000), 1);
        assert_eq!(next_size(usize::MAX, 0, 1000), usize::MAX);
    }

    #[test]
    fn sort_orders_and_filters_are_rejected() {
        let with = |change: fn(&mut RangeRequest)| {
            let mut request = RangeRequest::default();
            change(&mut request);
            check(&request).map_err(|error| Status::from(error).message().to_owned())
        };
        let order = Err("RangeStream does not support custom sort orders".to_owned());
        let filter = Err("RangeStream does not support revision filters".to_owned());
        assert_eq!(with(|_| {}), Ok(()));
        assert_eq!(with(|request| request.sort_order = 1), Ok(()));
        assert_eq!(with(|request| request.sort_target = 3), Ok(()));
        assert_eq!(with(|request| request.sort_order = 2), order);
        assert_eq!(with(|r| (r.sort_order, r.sort_target) = (1, 3)), order);
        assert_eq!(with(|request| request.min_mod_revision = 1), filter);
        assert_eq!(with(|request| request.max_create_revision = 1), filter);
    }
}
