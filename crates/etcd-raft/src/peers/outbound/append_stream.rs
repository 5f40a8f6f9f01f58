//! Sends openraft's append requests to one follower, and yields the responses in order.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use etcd_budget::{Budget, Charge, Pool};
use etcd_peer_protocol::{CallError, CallResult};
use etcd_proto::raftpb::{Message, MessageType};
use futures_util::future::{
    AbortHandle, Abortable, BoxFuture, FutureExt as _, Pending, abortable, pending,
};
use futures_util::{Stream, StreamExt as _};
use tokio::time::{Instant, Sleep, sleep_until};

use crate::peers::outbound::acknowledged_log::AcknowledgedLog;
use crate::peers::outbound::thrifty::ThriftyQueue;
use crate::peers::peer_stream::codec;
use crate::peers::peer_stream::connection::PeerConnection;
use crate::types::openraft_types::{AppendEntriesRequest, LogId, Vote};

/// No more requests are taken while this many are unanswered.
const APPENDS_IN_FLIGHT: usize = 64;
/// This many bytes of entries may be unanswered even if those for a slow member have filled the pool.
const GUARANTEED_BYTES: usize = 4 << 20;

/// What is known of a request when its response arrives.
#[derive(Clone, Copy)]
pub(crate) struct SentAppend {
    pub(crate) vote: Vote,
    pub(crate) at: Instant,
    /// The last entry that the follower had acknowledged by then.
    pub(crate) acknowledged: Option<LogId>,
}

/// The responses to a stream of requests. Requests that only announce a commit may get none.
pub(crate) struct AppendStream<S> {
    /// `None` after the last request.
    requests: Option<S>,
    queue: ThriftyQueue,
    /// Runs until the deadline of `queue`.
    timer: Option<Pin<Box<Sleep>>>,
    /// Completes when the stream is aborted.
    aborted: Option<Abortable<Pending<()>>>,
    calls: Calls,
}

struct Calls {
    /// The leader's history. Requests carry it until one has matched.
    history: Bytes,
    connection: PeerConnection,
    acknowledged: AcknowledgedLog,
    budget: Budget,
    in_flight: VecDeque<Call>,
    /// Whether the follower has accepted a request of this stream. Before that, a request without
    /// entries is a probe, which needs its response.
    is_matched: bool,
}

/// A request without a response yet.
struct Call {
    sent: SentAppend,
    response: BoxFuture<'static, CallResult>,
    /// The memory of its entries, if it has any.
    entries: Option<Charge>,
}

impl Calls {
    fn has_room(&self) -> bool {
        let entries = self.in_flight.iter().filter_map(|call| call.entries.as_ref());
        self.in_flight.len() < APPENDS_IN_FLIGHT
            && (!self.budget.is_full(Pool::Replication)
                || entries.map(Charge::bytes).sum::<usize>() < GUARANTEED_BYTES)
    }

    fn send(&mut self, request: &AppendEntriesRequest) {
        let mut message = codec::append_to_wire(MessageType::MsgApp, request);
        if !self.is_matched {
            message.context = self.history.clone();
        }
        if request.entries.is_empty() && self.is_matched && self.connection.is_connected() {
            // If it is lost, the next heartbeat announces the commit.
            return self.connection.send_one_way(message);
        }
        let acknowledged = self.acknowledged.last();
        let sent = SentAppend { vote: request.vote, at: Instant::now(), acknowledged };
        let bytes = message.entries.iter().map(|entry| entry.data.len()).sum();
        let entries = (bytes > 0).then(|| self.budget.charge(Pool::Replication, bytes));
        let response = self.connection.call(message).boxed();
        self.in_flight.push_back(Call { sent, response, entries });
    }
}

impl<S: Stream<Item = AppendEntriesRequest> + Unpin> AppendStream<S> {
    pub(crate) fn new(
        requests: S,
        history: Bytes,
        connection: PeerConnection,
        acknowledged: AcknowledgedLog,
        budget: Budget,
    ) -> AppendStream<S> {
        let in_flight = VecDeque::new();
        let calls =
            Calls { history, connection, acknowledged, budget, in_flight, is_matched: false };
        AppendStream {
            requests: Some(requests),
            queue: ThriftyQueue::default(),
            timer: None,
            aborted: None,
            calls,
        }
    }

    /// A handle that makes the stream fail without waiting for its responses.
    pub(crate) fn abort_handle(&mut self) -> AbortHandle {
        let (aborted, handle) = abortable(pending());
        self.aborted = Some(aborted);
        handle
    }

    /// Sends all requests that are due.
    fn poll_requests(&mut self, cx: &mut Context<'_>) {
        while self.calls.has_room()
            && let Some(requests) = &mut self.requests
            && let Poll::Ready(next) = requests.poll_next_unpin(cx)
        {
            match next {
                Some(request) => self.queue.push(request, |due| self.calls.send(&due)),
                None => self.requests = None,
            }
        }
        let deadline = self.queue.deadline();
        if self.timer.as_ref().map(|timer| timer.deadline()) != deadline {
            self.timer = deadline.map(|deadline| Box::pin(sleep_until(deadline)));
        }
        let is_late = self.timer.as_mut().is_some_and(|timer| timer.poll_unpin(cx).is_ready());
        if is_late || self.requests.is_none() {
            self.queue.release(|due| self.calls.send(&due));
        }
    }
}

impl<S: Stream<Item = AppendEntriesRequest> + Unpin> Stream for AppendStream<S> {
    type Item = Result<(SentAppend, Message), CallError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if this.aborted.take_if(|aborted| aborted.poll_unpin(cx).is_ready()).is_some() {
            // Openraft reads a stream that it has closed to the end, even after an error.
            (this.requests, this.queue) = (None, ThriftyQueue::default());
            this.calls.in_flight.clear();
            // After this kind of error openraft pauses. Else it would announce a commit at once, and wait again.
            return Poll::Ready(Some(Err(CallError::NotSent(
                "the appends were given up".to_owned(),
            ))));
        }
        this.poll_requests(cx);
        let Some(Call { sent, response, .. }) = this.calls.in_flight.front_mut() else {
            return if this.requests.is_none() { Poll::Ready(None) } else { Poll::Pending };
        };
        let (sent, response) = (*sent, ready!(response.poll_unpin(cx)));
        this.calls.in_flight.pop_front();
        if let Ok(Ok(matching)) = response.as_ref().map(codec::append_result_from_wire) {
            this.calls.is_matched = true;
            this.queue.acknowledge(matching);
        }
        Poll::Ready(Some(response.map(|response| (sent, response))))
    }
}
