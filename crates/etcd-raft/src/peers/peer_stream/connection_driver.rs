//! The task that owns the stream of a connection.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use etcd_leadership::{MIN_PAUSE, Timing};
use etcd_peer_protocol::{
    Action, Attempts, BATCH_BYTES, CallError, Connector, KeepAlive, MessageCounts, MessageSink,
    MessageStream, Opened, PeerCall, PendingCalls, ReverseCalls, is_reverse, ping_request,
};
use etcd_proto::raftpb::{Message, MessageBatch};
use etcd_transport::Dialer;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{SinkExt as _, StreamExt as _};
use prost::Message as _;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};

use crate::PeerMetrics;
use crate::peers::gate::Remote;
use crate::peers::peer_stream::backoff::pause_after;
use crate::peers::peer_stream::connection_log::PeerLog;
use crate::peers::peer_stream::route::{Route, header, log_cluster_mismatch, with_metadata};

/// Waiting requests that one batch carries.
const BATCH_REQUESTS: usize = 256;

/// Handles a request of another member. Returns no response if the request is invalid, or this member stops.
pub(crate) type RequestHandler =
    Arc<dyn Fn(Message) -> BoxFuture<'static, Option<Message>> + Send + Sync>;

/// The options of a connection.
pub(crate) struct ConnectionOptions {
    pub(crate) route: Route,
    pub(crate) connector: Connector,
    /// How long a call may wait on a reverse stream, which has no keep-alives.
    pub(crate) response_timeout: Duration,
    pub(crate) timing: Timing,
    /// The interval of pings while calls are pending, which reveal lost messages; `None` for no pings.
    pub(crate) ping_interval: Option<Duration>,
    pub(crate) reverse: ReverseCalls,
    /// Calls go by a stream of the other member when this one has been down for this long.
    pub(crate) reverse_after: Duration,
    /// Whether this is the connection for heartbeats and votes.
    pub(crate) is_for_heartbeats: bool,
    /// Handles requests that the other member sends on this stream; `None` if it may not send any.
    pub(crate) handler: Option<RequestHandler>,
    pub(crate) metrics: Arc<PeerMetrics>,
}

/// Whether the stream is open.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ConnectionState {
    pub(crate) is_connected: bool,
    pub(crate) since: Instant,
}

impl ConnectionState {
    pub(crate) fn now(is_connected: bool) -> ConnectionState {
        ConnectionState { is_connected, since: Instant::now() }
    }
}

/// The task.
pub(crate) struct ConnectionDriver {
    options: ConnectionOptions,
    calls: mpsc::UnboundedReceiver<PeerCall>,
    /// Notified when the stream should be opened although no call waits for it.
    open: Arc<Notify>,
    state: watch::Sender<ConnectionState>,
    pending: PendingCalls,
    /// Requests of the other member that are handled.
    reverse: FuturesUnordered<BoxFuture<'static, Option<Message>>>,
    attempts: Attempts<(MessageStream, MetadataMap)>,
    failed_attempts: Option<FailedAttempts>,
    /// Counts all failed attempts. After each the next URL comes first, since a silent one takes a whole attempt.
    failures: usize,
    /// Of the connections to a member, only the one for heartbeats logs whether it can be reached.
    log: Option<PeerLog>,
}

/// The attempts to connect that have failed in a row.
struct FailedAttempts {
    first: Instant,
    last: Instant,
    /// Calls fail with it at once until the next attempt.
    error: CallError,
}

/// An open stream.
struct OpenStream {
    remote: Remote,
    stream: MessageStream,
    keep_alive: KeepAlive,
}

/// The sending half of a stream, with the next batch.
struct Outbox {
    outgoing: MessageSink,
    batch: MessageBatch,
    is_flushed: bool,
}

impl Outbox {
    /// Sends the batch. It can be cancelled and called again.
    async fn flush(&mut self, counts: &mut MessageCounts) -> Result<(), Status> {
        if !self.batch.messages.is_empty() {
            poll_fn(|cx| self.outgoing.poll_ready_unpin(cx)).await?;
            counts.send(&mut self.batch);
            self.is_flushed = false;
            self.outgoing.start_send_unpin(Ok(std::mem::take(&mut self.batch)))?;
        }
        self.outgoing.flush().await?;
        self.is_flushed = true;
        Ok(())
    }
}

impl ConnectionDriver {
    pub(crate) fn new(
        options: ConnectionOptions,
        calls: mpsc::UnboundedReceiver<PeerCall>,
        open: Arc<Notify>,
        state: watch::Sender<ConnectionState>,
    ) -> ConnectionDriver {
        ConnectionDriver {
            log: options.is_for_heartbeats.then(PeerLog::default),
            attempts: Attempts::new(options.timing),
            options,
            calls,
            open,
            state,
            pending: PendingCalls::new(1),
            reverse: FuturesUnordered::new(),
            failed_attempts: None,
            failures: 0,
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            let ping = || PeerCall::new(ping_request()).0;
            let (first, opened) = tokio::select! {
                call = self.calls.recv() => match call {
                    Some(call) => (call, None),
                    None => return,
                },
                () = self.open.notified() => (ping(), None),
                opened = self.attempts.slow() => (ping(), Some(opened)),
            };
            let opened = match (opened, self.error_during_backoff()) {
                (Some(opened), _) => opened,
                (None, None) => self.connect().await,
                (None, Some(error)) => {
                    first.fail(error);
                    continue;
                }
            };
            match opened.and_then(|(stream, took)| self.accept(stream, took)) {
                Ok(stream) => {
                    self.failed_attempts = None;
                    self.set_connected();
                    self.options.metrics.connected();
                    let error = self.exchange(first, stream).await;
                    self.log_error(&error);
                    self.state.send_replace(ConnectionState::now(false));
                    self.options.metrics.disconnected();
                    self.pending.fail(&error);
                    self.reverse.clear();
                }
                Err(status) => self.refuse(first, &status),
            }
        }
    }

    /// The last error, if it is too early for another attempt. The back-off starts anew when the
    /// other member opens a stream, as it does at its start.
    fn error_during_backoff(&mut self) -> Option<CallError> {
        let failed = self.failed_attempts.as_mut()?;
        if let Some(opened) = self.options.reverse.opened_at(self.options.route.to.0) {
            failed.first = failed.first.max(opened);
        }
        let pause = match failed.error {
            // The member's host is up. If the member starts without its data, it must hear from this one at once.
            CallError::Refused(_) if self.options.is_for_heartbeats => MIN_PAUSE,
            _ => pause_after(failed.last.saturating_duration_since(failed.first)),
        };
        (failed.last.elapsed() < pause).then(|| failed.error.clone())
    }

    /// The members count as connected since either of them first reached the other, as in etcd.
    fn set_connected(&self) {
        let lost = self.state.borrow().since;
        let reached = self.options.reverse.opened_at(self.options.route.to.0);
        let since = reached.filter(|reached| *reached > lost).unwrap_or_else(Instant::now);
        self.state.send_replace(ConnectionState { is_connected: true, since });
    }

    /// Fails the waiting calls after an attempt to connect has failed.
    fn refuse(&mut self, first: PeerCall, status: &Status) {
        self.options.route.gate.record_refusal(status);
        log_cluster_mismatch(&self.options.route, status);
        let reason = Dialer::reason(status);
        self.log_error(&reason);
        let error = match Dialer::is_refused(status) {
            true => CallError::Refused(reason),
            false => CallError::NotSent(reason),
        };
        first.fail(error.clone());
        while let Ok(next) = self.calls.try_recv() {
            next.fail(error.clone());
        }
        self.failures += 1;
        let last = Instant::now();
        let first = self.failed_attempts.as_ref().map_or(last, |failed| failed.first);
        self.failed_attempts = Some(FailedAttempts { first, last, error });
    }

    async fn connect(&mut self) -> Opened<(MessageStream, MetadataMap)> {
        let ConnectionOptions { route, connector, .. } = &self.options;
        let (mut metadata, ..) = with_metadata(Request::new(()), route).into_parts();
        if self.options.is_for_heartbeats {
            route.gate.check_may_follow()?;
            metadata.insert(header::REVERSE, 1_u64.into());
        }
        let (mut urls, connector) = (route.urls.current().to_vec(), connector.clone());
        let first_url = self.failures.checked_rem(urls.len()).unwrap_or(0);
        urls.rotate_left(first_url);
        self.attempts.attempt(async move { connector.open(&urls, metadata).await }).await
    }

    /// Checks the other member's response to an attempt that took this long.
    fn accept(
        &mut self,
        (stream, metadata): (MessageStream, MetadataMap),
        took: Duration,
    ) -> Result<OpenStream, Status> {
        let ConnectionOptions { route, timing, response_timeout, .. } = &self.options;
        let handshake = route.gate.read_handshake(route.to, &metadata)?;
        route.gate.incarnations().admit((route.to, handshake.incarnation));
        route.urls.record_answer();
        let remote = route.gate.accept_handshake(route.to, handshake)?;
        self.check(&remote)?;
        if let Some(log) = &mut self.log {
            log.connected(route, stream.is_framed);
        }
        let keep_alive = metadata.get(header::KEEP_ALIVE);
        let keep_alive = keep_alive.and_then(|interval| interval.to_str().ok()?.parse().ok());
        let min_timeout = keep_alive.map_or(*response_timeout, |it| Duration::from_millis(it) * 3);
        let keep_alive = KeepAlive::new(
            *timing,
            min_timeout,
            took,
            self.options.ping_interval,
            stream.is_framed,
        );
        Ok(OpenStream { remote, stream, keep_alive })
    }

    /// Checks that the stream may stay open. A rejoining member has none for heartbeats, so it counts as down.
    fn check(&self, remote: &Remote) -> Result<(), Status> {
        let gate = &self.options.route.gate;
        gate.check(remote)?;
        if self.options.is_for_heartbeats { gate.check_may_follow() } else { Ok(()) }
    }

    /// Sends requests and receives responses until the stream ends. Returns the error that ended it.
    async fn exchange(&mut self, first: PeerCall, stream: OpenStream) -> String {
        let OpenStream { remote, stream, mut keep_alive } = stream;
        let MessageStream { outgoing, mut incoming, .. } = stream;
        let mut outbox = Outbox { outgoing, batch: self.next_batch(first), is_flushed: true };
        let mut counts = MessageCounts::default();
        loop {
            let is_sending = !outbox.is_flushed || !outbox.batch.messages.is_empty();
            let (due, action) = keep_alive.next(&self.pending);
            tokio::select! {
                // Read first, since the other member's status explains more than a failed write.
                // Timers come last, since they cost the most to poll.
                biased;
                received = incoming.next() => match received {
                    Some(Ok(received)) => {
                        if let Err(status) = self.check(&remote) {
                            return status.message().to_owned();
                        }
                        if let Err(lost) = counts.receive(&received) {
                            return lost.to_string();
                        }
                        keep_alive.received(&received);
                        let was_busy = !self.pending.is_empty();
                        self.receive(received);
                        if was_busy && self.pending.is_empty() {
                            keep_alive.went_idle();
                        }
                        if let Err(stuck) = self.pending.check_abandoned(keep_alive.last_response()) {
                            return stuck.to_string();
                        }
                    }
                    None => return "the peer closed the stream".to_owned(),
                    Some(Err(status)) => {
                        self.options.route.gate.record_refusal(&status);
                        return Dialer::reason(&status);
                    }
                },
                sent = outbox.flush(&mut counts), if is_sending => if let Err(status) = sent {
                    return Dialer::reason(&status);
                },
                Some(response) = self.reverse.next(), if !is_sending => {
                    outbox.batch.messages.extend(response);
                }
                next = self.calls.recv(), if !is_sending => {
                    let Some(next) = next else { return "the connection closed".to_owned() };
                    if self.pending.is_empty() {
                        keep_alive.restart();
                    }
                    if next.result.is_none() {
                        // A commit is often followed by the next entry, which can share its write.
                        tokio::task::yield_now().await;
                    }
                    outbox.batch = self.next_batch(next);
                }
                () = async { sleep_until(due).await }, if action != Action::None => {
                    if let Action::Close(timeout) = action {
                        return format!("no answer for {timeout:?}");
                    }
                    outbox.batch.messages.push(keep_alive.ping(&mut self.pending));
                }
            }
        }
    }

    /// Passes responses to their callers, and begins to handle requests.
    fn receive(&mut self, received: MessageBatch) {
        self.options.metrics.received_bytes.add(received.encoded_len() as u64);
        for message in received.messages {
            match &self.options.handler {
                Some(handler) if is_reverse(&message) => self.reverse.push(handler(message)),
                _ => self.pending.complete(message),
            }
        }
    }

    /// Takes requests from the queue, as many as one batch carries.
    fn next_batch(&mut self, first: PeerCall) -> MessageBatch {
        let Route { from, to, .. } = &self.options.route;
        let mut messages = Vec::new();
        let mut batch_bytes = 0;
        let mut next = Some(first);
        while let Some(mut call) = next {
            (call.request.from, call.request.to) = (from.0, to.0);
            let (request, bytes) = self.pending.insert(call);
            batch_bytes += bytes;
            messages.push(request);
            let has_room = batch_bytes < BATCH_BYTES && messages.len() < BATCH_REQUESTS;
            next = has_room.then(|| self.calls.try_recv().ok()).flatten();
        }
        self.options.metrics.sent_bytes.add(batch_bytes as u64);
        MessageBatch { messages }
    }

    fn log_error(&mut self, error: &str) {
        self.options.metrics.send_failures.increment();
        // Connections to a removed member are closed on purpose.
        if self.calls.is_closed() {
            return;
        }
        let route = &self.options.route;
        match &mut self.log {
            Some(log) => log.failed(route, error),
            None if self.state.borrow().is_connected => tracing::warn!(
                remote_peer_id = %route.to, error, "lost TCP streaming connection with remote peer"
            ),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use etcd_membership::{ClusterId, MemberId};

    use super::*;
    use crate::Metrics;
    use crate::peers::gate::Gate;
    use crate::peers::peer_stream::route::PeerUrls;

    const HEARTBEAT: Duration = Duration::from_millis(100);

    #[tokio::test(start_paused = true)]
    async fn a_dead_member_is_dialed_rarely_and_at_each_url_until_it_opens_a_stream() {
        let attempts = Arc::<AtomicUsize>::default();
        let (counter, reverse) = (attempts.clone(), ReverseCalls::new(HEARTBEAT));
        let last_url = parking_lot::Mutex::new(String::new());
        let options = ConnectionOptions {
            route: Route {
                cluster: ClusterId(1),
                from: MemberId(1),
                to: MemberId(2),
                urls: PeerUrls::new(&["0".to_owned(), "1".to_owned()]),
                version: "",
                gate: Arc::new(Gate::of_active_member()),
            },
            connector: Connector {
                framed: None,
                grpc: Arc::new(move |urls| {
                    counter.fetch_add(1, Ordering::Relaxed);
                    assert_ne!(std::mem::replace(&mut *last_url.lock(), urls[0].clone()), urls[0]);
                    Err("down".to_owned())
                }),
            },
            response_timeout: HEARTBEAT,
            timing: Timing {
                heartbeat_interval: HEARTBEAT,
                election_timeout: HEARTBEAT,
                pre_vote: true,
            },
            ping_interval: None,
            reverse: reverse.clone(),
            reverse_after: HEARTBEAT,
            is_for_heartbeats: false,
            handler: None,
            metrics: Metrics::default().peer(MemberId(2)),
        };
        let (calls, queue) = mpsc::unbounded_channel();
        let state = watch::Sender::new(ConnectionState::now(false));
        tokio::spawn(ConnectionDriver::new(options, queue, Arc::default(), state).run());
        let attempts_in = async |heartbeats| {
            for _ in 0..heartbeats {
                let (call, result) = PeerCall::new(ping_request());
                assert!(calls.send(call).is_ok());
                assert!(matches!(result.await, Ok(Err(_))));
                tokio::time::advance(HEARTBEAT).await;
            }
            attempts.swap(0, Ordering::Relaxed)
        };
        assert_eq!(attempts_in(40).await, 40);
        attempts_in(1200).await;
        assert_eq!(attempts_in(40).await, 2);
        let _stream = reverse.register(2);
        assert_eq!(attempts_in(40).await, 40);
    }
}
