//! The task that owns the stream of a connection.

use std::sync::Arc;
use std::time::Duration;

use etcd_proto::raftpb::{Message, MessageBatch};
use etcd_transport::Dialer;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use prost::Message as _;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};

use crate::PeerMetrics;
use crate::backoff::pause_after;
use crate::message_counts::MessageCounts;
use crate::peer_call::{CallError, PeerCall, ping_request};
use crate::peer_log::PeerLog;
use crate::peer_route::{Connect, Route, client, header, with_metadata};
use crate::pending_calls::PendingCalls;
use crate::reverse_calls::{ReverseCalls, is_reverse};

/// Bytes of waiting requests that one gRPC message carries.
const BATCH_BYTES: usize = 1 << 20;
/// Waiting requests that one gRPC message carries.
const BATCH_REQUESTS: usize = 256;
/// gRPC messages in the queue of the stream.
const BATCHES_IN_FLIGHT: usize = 4;
/// The slowest network on which a stream does not time out, in bytes a second.
const MIN_BANDWIDTH: u64 = 200_000;
/// The most pings in a row without any response. A member with a full disk reads none for hours.
const MAX_UNANSWERED_PINGS: u32 = 10;

/// Handles a request of another member. Returns no response if the request is invalid, or this member stops.
pub(crate) type RequestHandler =
    Arc<dyn Fn(Message) -> BoxFuture<'static, Option<Message>> + Send + Sync>;

/// The options of a connection.
pub(crate) struct ConnectionOptions {
    pub(crate) route: Route,
    pub(crate) connect: Connect,
    /// The stream is closed when the other member sends nothing for this long although a call is pending.
    pub(crate) response_timeout: Duration,
    /// The same for a member that sends empty messages while it handles calls. It also limits an
    /// attempt to connect.
    pub(crate) keep_alive_timeout: Duration,
    /// The interval of pings while calls are pending, which reveal lost messages; `None` for no pings.
    pub(crate) ping_interval: Option<Duration>,
    pub(crate) reverse: ReverseCalls,
    /// Calls go by a stream of the other member when this one has been down for this long.
    pub(crate) reverse_after: Duration,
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
    failed_attempts: Option<FailedAttempts>,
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
    requests: mpsc::Sender<MessageBatch>,
    responses: Streaming<MessageBatch>,
    response_timeout: Duration,
    ping_interval: Option<Duration>,
}

impl ConnectionDriver {
    pub(crate) fn new(
        options: ConnectionOptions,
        calls: mpsc::UnboundedReceiver<PeerCall>,
        open: Arc<Notify>,
        state: watch::Sender<ConnectionState>,
    ) -> ConnectionDriver {
        ConnectionDriver {
            log: options.handler.is_some().then(PeerLog::default),
            options,
            calls,
            open,
            state,
            pending: PendingCalls::new(1),
            reverse: FuturesUnordered::new(),
            failed_attempts: None,
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            let first = tokio::select! {
                call = self.calls.recv() => match call {
                    Some(call) => call,
                    None => return,
                },
                () = self.open.notified() => PeerCall::new(ping_request()).0,
            };
            if let Some(error) = self.error_during_backoff() {
                first.fail(error);
                continue;
            }
            match self.connect().await {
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
        let pause = pause_after(failed.last.saturating_duration_since(failed.first));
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
        self.options.route.check_removed(status);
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
        let last = Instant::now();
        let first = self.failed_attempts.as_ref().map_or(last, |failed| failed.first);
        self.failed_attempts = Some(FailedAttempts { first, last, error });
    }

    async fn connect(&mut self) -> Result<OpenStream, Status> {
        let (requests, stream) = mpsc::channel(BATCHES_IN_FLIGHT);
        let ConnectionOptions { route, response_timeout, .. } = &self.options;
        let urls = route.urls.current();
        let channel = (self.options.connect)(&urls).map_err(Status::unavailable)?;
        let mut request = with_metadata(Request::new(ReceiverStream::new(stream)), route);
        if self.options.handler.is_some() {
            request.metadata_mut().insert(header::REVERSE, "1".parse().expect("ASCII"));
        }
        let response = timeout(self.options.keep_alive_timeout, client(channel).messages(request))
            .await
            .map_err(|_| Status::unavailable("no answer in time"))??;
        if let Some(log) = &mut self.log {
            log.connected(route);
        }
        let keep_alive = response.metadata().get(header::KEEP_ALIVE);
        let keep_alive = keep_alive.and_then(|interval| interval.to_str().ok()?.parse().ok());
        let (response_timeout, ping_interval) = match keep_alive.map(Duration::from_millis) {
            Some(interval) => {
                (self.options.keep_alive_timeout.max(interval * 3), self.options.ping_interval)
            }
            // A member of the first release counts no messages. Its responses to pings would only
            // keep a stream open that has lost some.
            None => (*response_timeout, None),
        };
        let responses = response.into_inner();
        Ok(OpenStream { requests, responses, response_timeout, ping_interval })
    }

    /// Sends requests and receives responses until the stream ends. Returns the error that ended it.
    async fn exchange(&mut self, first: PeerCall, stream: OpenStream) -> String {
        let OpenStream { requests, mut responses, response_timeout, ping_interval } = stream;
        let mut batch = self.next_batch(first);
        let mut counts = MessageCounts::default();
        let mut last_response = Instant::now();
        let (mut last_ping, mut unanswered_pings) = (last_response, 0);
        loop {
            // A large request needs its time on the network.
            let transfer =
                Duration::from_millis(self.pending.bytes() as u64 * 1000 / MIN_BANDWIDTH);
            let timeout = response_timeout + transfer;
            let deadline = last_response + timeout;
            let next_ping = ping_interval
                .map(|interval| last_ping + interval)
                .filter(|at| *at < deadline && unanswered_pings < MAX_UNANSWERED_PINGS);
            tokio::select! {
                permit = requests.reserve(), if !batch.messages.is_empty() => {
                    let Ok(permit) = permit else { return "the stream closed".to_owned() };
                    counts.send(&mut batch);
                    permit.send(std::mem::take(&mut batch));
                }
                next = self.calls.recv(), if batch.messages.is_empty() => {
                    let Some(next) = next else { return "the connection closed".to_owned() };
                    if self.pending.is_empty() {
                        last_response = Instant::now();
                        last_ping = last_response;
                    }
                    batch = self.next_batch(next);
                }
                Some(response) = self.reverse.next(), if batch.messages.is_empty() => {
                    batch.messages.extend(response);
                }
                received = responses.message() => match received {
                    Ok(Some(received)) => {
                        if let Err(lost) = counts.receive(&received) {
                            return lost.to_string();
                        }
                        last_response = Instant::now();
                        if !received.messages.is_empty() {
                            unanswered_pings = 0;
                        }
                        self.receive(received);
                    }
                    Ok(None) => return "the peer closed the stream".to_owned(),
                    Err(status) => {
                        self.options.route.check_removed(&status);
                        return Dialer::reason(&status);
                    }
                },
                () = sleep_until(next_ping.unwrap_or(deadline)), if !self.pending.is_empty() => {
                    if next_ping.is_none() {
                        return format!("no answer for {timeout:?}");
                    }
                    // It has no sequence number, since no call waits for its response.
                    batch.messages.push(ping_request());
                    last_ping = Instant::now();
                    unanswered_pings += 1;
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
    use crate::peer_route::PeerUrls;

    const HEARTBEAT: Duration = Duration::from_millis(100);

    #[tokio::test(start_paused = true)]
    async fn a_dead_member_is_dialed_rarely_until_it_opens_a_stream() {
        let attempts = Arc::<AtomicUsize>::default();
        let (counter, reverse) = (attempts.clone(), ReverseCalls::new(HEARTBEAT));
        let options = ConnectionOptions {
            route: Route {
                cluster: ClusterId(1),
                from: MemberId(1),
                to: MemberId(2),
                urls: PeerUrls::new(&[]),
                version: "",
                removed: Default::default(),
            },
            connect: Arc::new(move |_| {
                counter.fetch_add(1, Ordering::Relaxed);
                Err("down".to_owned())
            }),
            response_timeout: HEARTBEAT,
            keep_alive_timeout: HEARTBEAT,
            ping_interval: None,
            reverse: reverse.clone(),
            reverse_after: HEARTBEAT,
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
