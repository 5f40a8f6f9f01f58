//! One watch at a member. It fills an event log, and resumes at another member when its own fails.
//!
//! It takes a seat in its caller's shared call first. If it lacks events from before that, it reads them in a call of
//! its own, until it has all that the seat has missed. The log drops those that come twice.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    RangeRequest, RangeResponse, ResponseHeader, WatchCreateRequest, WatchResponse,
};
use etcd_transport::SharedConnection;
use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use crate::grpc::caller::Caller;
use crate::grpc::codec::{decode, encode};
use crate::grpc::methods;
use crate::grpc::metrics::Metrics;
use crate::grpc::namespace::Namespace;
use crate::grpc::upstream::connector::DIAL_TIMEOUT;
use crate::grpc::upstream::{Upstream, ended_early};
use crate::grpc::watch::event_log::{AllBytes, EventLog, Phase};
use crate::grpc::watch::member_call::{MemberCall, NO_WATCHER, PROGRESS_REQUEST, RETRY_INTERVAL};
use crate::grpc::watch::restore_check::RestoreCheck;
use crate::grpc::watch::shared_call::{End, Seat, SharedCalls};

/// How long a watch may be without a member before its clients are told.
const MAX_OUTAGE: Duration = Duration::from_secs(60);

/// What is watched, where, and for whom.
pub(crate) struct Source {
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) calls: Arc<SharedCalls>,
    pub(crate) all_bytes: AllBytes,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) namespace: Namespace,
    pub(crate) caller: Caller,
    pub(crate) request: WatchCreateRequest,
    pub(crate) restore_check: RestoreCheck,
}

/// What the task of a watch shares with its watchers.
pub(crate) struct MemberWatch {
    pub(crate) source: Arc<Source>,
    pub(crate) log: Mutex<EventLog>,
    /// Notifies its waiters of each change that the task makes to the log.
    pub(crate) changed: Notify,
    /// Makes the task ask the member for progress.
    progress_wanted: Notify,
    /// Tells a paused task that a watcher has read all events.
    pub(crate) drained: Notify,
}

/// How a member has answered.
enum Connection {
    /// The seat has all events that the log lacks.
    Synced(Seat, End),
    /// The log has to catch up first.
    Behind(Seat, OwnCall),
}

/// Why a member that has answered does not serve the watch.
enum Refusal {
    /// It has rejected the watch for this reason.
    Rejected(String),
    /// It belongs to another cluster, or has lost revisions that the watchers have seen.
    OtherPast,
}

/// A call of Watch with one watcher.
struct OwnCall {
    requests: mpsc::Sender<RequestUnion>,
    responses: MemberCall,
    _turn: OwnedSemaphorePermit,
}

impl MemberWatch {
    pub(crate) fn new(source: Arc<Source>, start: i64) -> MemberWatch {
        MemberWatch {
            log: Mutex::new(EventLog::new(start, source.all_bytes.clone())),
            source,
            changed: Notify::new(),
            progress_wanted: Notify::new(),
            drained: Notify::new(),
        }
    }

    /// Makes the member report its progress.
    pub(crate) fn ask_progress(&self) {
        self.log.lock().wants_progress = true;
        self.progress_wanted.notify_one();
    }

    /// Fills the log until the watch is canceled or fails.
    pub(crate) async fn run(self: Arc<Self>) {
        let start = self.log.lock().next;
        let end = loop {
            // Boxed, so that the task of an idle watch is small.
            let result = match Box::pin(self.connect()).await {
                Ok(Connection::Synced(seat, end)) => self.follow(&seat, end).await,
                Ok(Connection::Behind(seat, call)) => {
                    match Box::pin(self.catch_up(&seat, call)).await {
                        Ok(ControlFlow::Continue(end)) => self.follow(&seat, end).await,
                        Ok(ControlFlow::Break(phase)) => Ok(phase),
                        Err(status) => Err(status),
                    }
                }
                Err(status) => break Phase::Failed(status),
            };
            let next = self.log.lock().next;
            // The start itself may be in the future.
            if next > start {
                self.source.restore_check.record_revision(next - 1);
            }
            match result {
                Ok(Phase::Paused) => {
                    let drained = self.drained.notified();
                    self.update(|log| log.phase = Phase::Paused);
                    drained.await;
                    self.update(EventLog::disconnect);
                }
                Ok(end) => break end,
                // Every member would send the same message, which is too large.
                Err(status) if status.code() == Code::ResourceExhausted => {
                    break Phase::Failed(status);
                }
                Err(status) => {
                    tracing::debug!(error = status.message(), "resuming a watch");
                    self.update(EventLog::disconnect);
                    sleep(RETRY_INTERVAL).await;
                }
            }
        };
        self.update(|log| log.phase = end);
    }

    async fn connect(self: &Arc<Self>) -> Result<Connection, Status> {
        let started = Instant::now();
        loop {
            match self.try_members().await {
                Ok(Ok(connection)) => return Ok(connection),
                // The caller's token has expired, for example. Clients reconnect with a new one, as they do
                // when they lose a member, and then learn whether they may still watch.
                Ok(Err(Refusal::Rejected(reason))) => {
                    return Err(Status::unavailable(format!("grpc-proxy: cannot watch: {reason}")));
                }
                Ok(Err(Refusal::OtherPast)) => {
                    return Err(self.source.restore_check.mark_restored());
                }
                Err(status) if status.code() == Code::ResourceExhausted => return Err(status),
                Err(_) if !self.source.caller.requires_leader && started.elapsed() < MAX_OUTAGE => {
                }
                Err(status) => return Err(status),
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// The endpoints may belong to two clusters, as during a live move. The watch stays in its own while that answers.
    async fn try_members(self: &Arc<Self>) -> Result<Result<Connection, Refusal>, Status> {
        let mut failure = etcd_grpc::statuses::timeout();
        let mut has_other_past = false;
        for connection in self.source.upstream.watch_pool.connections().await? {
            match self.resume_at(&connection).await {
                Ok(Err(Refusal::OtherPast)) => has_other_past = true,
                Ok(answer) => return Ok(answer),
                Err(status) => failure = status,
            }
        }
        if has_other_past { Ok(Err(Refusal::OtherPast)) } else { Err(failure) }
    }

    /// Names a start revision only if the member has reached it, since members report no progress
    /// to a watcher of the future.
    async fn resume_at(
        self: &Arc<Self>,
        connection: &Arc<SharedConnection>,
    ) -> Result<Result<Connection, Refusal>, Status> {
        let Source { upstream, calls, namespace, caller, request, restore_check, .. } =
            &*self.source;
        let mut create = WatchCreateRequest { progress_notify: true, ..request.clone() };
        namespace.prefix_range(&mut create.key, &mut create.range_end);
        let seat = calls.join(caller, connection, create.clone()).await?;
        if seat.created().canceled {
            return Ok(Err(Refusal::Rejected(seat.created().cancel_reason.clone())));
        }
        let read = in_time(self.read_header(connection, create.key.clone()));
        if !restore_check.has_same_past(seat.created().header.unwrap_or_default(), read).await? {
            return Ok(Err(Refusal::OtherPast));
        }
        if let Some(end) = self.attach(&seat)? {
            return Ok(Ok(Connection::Synced(seat, end)));
        }
        let turn = seat.turn_to_catch_up().await;
        create.start_revision = self.log.lock().next;
        let (requests, later) = mpsc::channel(1);
        let all =
            stream::iter([RequestUnion::CreateRequest(create)]).chain(ReceiverStream::new(later));
        let mut responses = in_time(MemberCall::open(upstream, connection, caller, all)).await?;
        let created = in_time(responses.next()).await?;
        if created.canceled {
            return Ok(Err(Refusal::Rejected(created.cancel_reason)));
        }
        self.update(|log| log.phase = Phase::Unsynced(created.header.unwrap_or_default().revision));
        Ok(Ok(Connection::Behind(seat, OwnCall { requests, responses, _turn: turn })))
    }

    /// Makes a linearizable read at one member. The caller may read the first key of its watch.
    async fn read_header(
        &self,
        connection: &SharedConnection,
        key: Bytes,
    ) -> Result<ResponseHeader, Status> {
        let Source { upstream, caller, .. } = &*self.source;
        let count = encode(&RangeRequest { key, count_only: true, ..RangeRequest::default() });
        let request = upstream.request(caller, methods::RANGE, &count)?;
        let response = upstream.unary(connection, request).await;
        // Whatever the read has met, clients must resume their watches.
        let response = response.map_err(|status| Status::unavailable(status.message()))?;
        Ok(decode::<RangeResponse>(response)?.header.unwrap_or_default())
    }

    /// Lets the seat fill the log, if that leaves no gap.
    fn attach(self: &Arc<Self>, seat: &Seat) -> Result<Option<End>, Status> {
        let next = self.log.lock().next;
        seat.attach(next, || {
            self.update(|log| log.phase = Phase::Synced);
            let watch = self.clone();
            Box::new(move |response| watch.receive(response))
        })
    }

    /// Reads history until the seat takes over, the log is full, or the watch is canceled.
    async fn catch_up(
        self: &Arc<Self>,
        seat: &Seat,
        mut call: OwnCall,
    ) -> Result<ControlFlow<Phase, End>, Status> {
        let mut ask_at = Instant::now();
        loop {
            if ask_at <= Instant::now() {
                // If the queue is full, a request is on its way.
                let _ = call.requests.try_send(PROGRESS_REQUEST);
                ask_at = Instant::now() + RETRY_INTERVAL;
            }
            let response = tokio::select! {
                response = call.responses.next() => response?,
                () = sleep_until(ask_at) => continue,
            };
            if let Some(phase) = self.receive(response) {
                return Ok(ControlFlow::Break(phase));
            }
            if let Some(end) = self.attach(seat)? {
                return Ok(ControlFlow::Continue(end));
            }
        }
    }

    /// Waits while the seat fills the log.
    async fn follow(&self, seat: &Seat, mut end: End) -> Result<Phase, Status> {
        loop {
            let wants_progress = self.log.lock().wants_progress;
            if wants_progress {
                seat.ask_progress();
            }
            tokio::select! {
                () = self.progress_wanted.notified() => {}
                // The failure may be that of another watch. This one meets its own again when it catches up.
                end = &mut end => {
                    let end = end.map_err(|_| ended_early())?;
                    return end.map_err(|status| Status::unavailable(status.message()));
                }
            }
        }
    }

    /// Adds a response to the log. Returns the next phase if the log is full or the watch is canceled. It never waits
    /// for a watcher, since unread responses would hold up the connection.
    fn receive(&self, response: WatchResponse) -> Option<Phase> {
        if response.canceled {
            return Some(Phase::Canceled(response));
        }
        self.update(|log| self.append(log, response));
        self.log.lock().is_full().then_some(Phase::Paused)
    }

    fn append(&self, log: &mut EventLog, mut response: WatchResponse) {
        let header = response.header.unwrap_or_default();
        if response.events.is_empty() {
            log.periodic_notifications += u64::from(response.watch_id != NO_WATCHER);
            return log.push_progress(header);
        }
        for event in &mut response.events {
            self.source.namespace.strip_all(event.kv.iter_mut().chain(&mut event.prev_kv));
        }
        self.source.metrics.events_coalescing.inc_by(log.readers().saturating_sub(1) as u64);
        log.push(header, response.events);
    }

    fn update(&self, change: impl FnOnce(&mut EventLog)) {
        let mut log = self.log.lock();
        change(&mut log);
        log.trim();
        log.wake_readers();
        self.changed.notify_waiters();
    }
}

async fn in_time<T>(step: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    timeout(DIAL_TIMEOUT, step).await.unwrap_or_else(|_| Err(etcd_grpc::statuses::timeout()))
}
