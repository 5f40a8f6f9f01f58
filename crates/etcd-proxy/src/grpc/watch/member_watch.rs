//! One watch at a member. It fills an event log, and resumes at another member when its own fails.
//!
//! It takes a seat in its caller's shared call first. If it lacks events from before that, it reads them in a call of
//! its own, until it has all that the seat has missed. The log drops those that come twice.
//! If a limit of watchers has no room for both, it gives up the seat, and stays in its own call.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use etcd_namespace::Namespace;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};

use crate::grpc::caller::Caller;
use crate::grpc::metrics::Metrics;
use crate::grpc::upstream::connector::DIAL_TIMEOUT;
use crate::grpc::upstream::{Upstream, ended_early};
use crate::grpc::watch::event_log::{AllBytes, EventLog, Phase, Start};
use crate::grpc::watch::member_call::{
    MemberCall, NO_WATCHER, PROGRESS_INTERVAL, PROGRESS_REQUEST, RETRY_INTERVAL, is_over_limit,
};
use crate::grpc::watch::restore_check::RestoreCheck;
use crate::grpc::watch::shared_call::{CallHandle, End, Seat, SharedCalls};

/// How long a watch may be without a member before its clients are told.
const MAX_OUTAGE: Duration = Duration::from_secs(60);
/// How long it waits for room below a limit of watchers. The member may not have seen the end of another watcher yet.
const ROOM_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause between two attempts to connect doubles up to this, so that many watches do not overload a member.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The reason for which a member rejects a watcher while it lacks memory.
const NO_MEMORY: &str = "etcdserver: memory budget exhausted, try again later";

/// What is watched, where, and for whom.
pub(crate) struct Source {
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) calls: Arc<SharedCalls>,
    pub(crate) all_bytes: AllBytes,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) namespace: Namespace,
    pub(crate) caller: Caller,
    /// Its keys are those at the member.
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
    /// There is no room for a seat beside this call.
    Alone(OwnCall),
}

/// Why a member does not serve the watch.
enum Refusal {
    /// It has not answered, or is unavailable.
    Failed(Status),
    /// It has rejected the watch for this reason.
    Rejected(String),
    /// It has too many watchers, and says so in this response. Some of them may be about to end.
    OverLimit { response: Box<WatchResponse>, may_pass: bool },
    /// It belongs to another cluster, or has lost revisions that the watchers have seen.
    OtherPast,
}

/// A call of Watch with one watcher.
struct OwnCall {
    requests: mpsc::Sender<RequestUnion>,
    responses: MemberCall,
    /// It is held while the call reads history.
    turn: Option<OwnedSemaphorePermit>,
}

impl From<Status> for Refusal {
    fn from(status: Status) -> Refusal {
        Refusal::Failed(status)
    }
}

impl Refusal {
    /// Fails if `created` rejects a watcher.
    fn check(created: &WatchResponse, call: &CallHandle) -> Result<(), Refusal> {
        match created.cancel_reason.as_str() {
            _ if !created.canceled => Ok(()),
            NO_MEMORY => Err(Status::unavailable(NO_MEMORY).into()),
            reason if is_over_limit(reason) => Err(Refusal::OverLimit {
                response: Box::new(WatchResponse { created: false, ..created.clone() }),
                may_pass: call.is_catching_up(),
            }),
            reason => Err(Refusal::Rejected(reason.to_owned())),
        }
    }
}

impl MemberWatch {
    pub(crate) fn new(source: Arc<Source>, start: Start) -> MemberWatch {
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
    pub(crate) async fn run(self: Arc<Self>, mut first_choice: Option<CallHandle>) {
        let start = self.log.lock().next;
        let end = loop {
            // Boxed, so that the task of an idle watch is small.
            let result = match Box::pin(self.connect(first_choice.take())).await {
                Ok(Connection::Synced(seat, end)) => self.follow(&seat, end).await,
                Ok(Connection::Behind(seat, call)) => {
                    match Box::pin(self.catch_up(&seat, call)).await {
                        Ok(ControlFlow::Continue(end)) => self.follow(&seat, end).await,
                        Ok(ControlFlow::Break(phase)) => Ok(phase),
                        Err(status) => Err(status),
                    }
                }
                Ok(Connection::Alone(call)) => Box::pin(self.follow_alone(call)).await,
                Err(end) => break end,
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

    /// Fails with the phase in which the watch ends.
    async fn connect(
        self: &Arc<Self>,
        first_choice: Option<CallHandle>,
    ) -> Result<Connection, Phase> {
        if let Some(call) = first_choice
            && let Ok(connection) = self.resume_in(&call).await
        {
            return Ok(connection);
        }
        let started = Instant::now();
        let mut full_since = None;
        let mut pause = RETRY_INTERVAL;
        loop {
            let refusal = match self.try_members().await {
                Ok(connection) => return Ok(connection),
                Err(refusal) => refusal,
            };
            let is_late = started.elapsed() >= MAX_OUTAGE;
            match refusal {
                // The caller's token has expired, for example. Clients reconnect with a new one, as they do
                // when they lose a member, and then learn whether they may still watch.
                Refusal::Rejected(reason) => {
                    let text = format!("grpc-proxy: cannot watch: {reason}");
                    return Err(Phase::Failed(Status::unavailable(text)));
                }
                Refusal::OtherPast => {
                    return Err(Phase::Failed(self.source.restore_check.mark_restored()));
                }
                Refusal::OverLimit { response, may_pass } => {
                    let since = full_since.filter(|_| !may_pass).unwrap_or_else(Instant::now);
                    if is_late || since.elapsed() >= ROOM_TIMEOUT {
                        return Err(Phase::Canceled(*response));
                    }
                    full_since = Some(since);
                }
                Refusal::Failed(status) => {
                    let is_too_large = status.code() == Code::ResourceExhausted;
                    if is_late || is_too_large || self.source.caller.requires_leader {
                        return Err(Phase::Failed(status));
                    }
                }
            }
            sleep(pause).await;
            pause = MAX_RETRY_INTERVAL.min(pause * 2);
        }
    }

    /// The endpoints may belong to two clusters, as during a live move. The watch stays in its own while that answers.
    async fn try_members(self: &Arc<Self>) -> Result<Connection, Refusal> {
        let Source { upstream, calls, caller, request, .. } = &*self.source;
        let mut refusal = Refusal::Failed(etcd_grpc::statuses::timeout());
        for connection in upstream.watch_connections().await? {
            let latest = match self.resume_in(&calls.get(caller, &connection, request)).await {
                Ok(connection) => return Ok(connection),
                Err(latest) => latest,
            };
            refusal = match (refusal, latest) {
                (_, rejected @ Refusal::Rejected(_)) => return Err(rejected),
                (kept @ Refusal::OverLimit { may_pass: true, .. }, _)
                | (kept @ Refusal::OverLimit { .. }, Refusal::OtherPast | Refusal::Failed(_))
                | (kept @ Refusal::OtherPast, Refusal::Failed(_)) => kept,
                (_, latest) => latest,
            };
        }
        Err(refusal)
    }

    /// Names a start revision only if the member has reached it, since members report no progress
    /// to a watcher of the future.
    async fn resume_in(self: &Arc<Self>, call: &CallHandle) -> Result<Connection, Refusal> {
        let Source { request, restore_check, .. } = &*self.source;
        let seat = call.join(request).await?;
        Refusal::check(seat.created(), call)?;
        let read = async {
            call.wait_for_writes().await?;
            Ok(call.check(request).await?.header.unwrap_or_default())
        };
        if !restore_check.has_same_past(seat.created().header.unwrap_or_default(), read).await? {
            return Err(Refusal::OtherPast);
        }
        if let Some(end) = self.attach(&seat)? {
            return Ok(Connection::Synced(seat, end));
        }
        let turn = call.turn_to_catch_up().await;
        match self.open_own(call).await {
            Ok(own) => return Ok(Connection::Behind(seat, OwnCall { turn: Some(turn), ..own })),
            Err(Refusal::OverLimit { .. }) => drop(seat),
            Err(refusal) => return Err(refusal),
        }
        // Its response follows the end of the seat.
        call.check(request).await?;
        let own = self.open_own(call).await?;
        Ok(Connection::Alone(OwnCall { turn: Some(turn), ..own }))
    }

    /// Opens a call beside the shared one, for the events that the log lacks.
    async fn open_own(&self, shared: &CallHandle) -> Result<OwnCall, Refusal> {
        let Source { upstream, caller, request, .. } = &*self.source;
        let start_revision = self.log.lock().next;
        let create = WatchCreateRequest { start_revision, ..request.clone() };
        let (requests, later) = mpsc::channel(1);
        let all =
            stream::iter([RequestUnion::CreateRequest(create)]).chain(ReceiverStream::new(later));
        let mut responses =
            in_time(MemberCall::open(upstream, shared.connection(), caller, all)).await?;
        let created = in_time(responses.next()).await?;
        Refusal::check(&created, shared)?;
        self.update(|log| log.phase = Phase::Unsynced(created.header.unwrap_or_default().revision));
        Ok(OwnCall { requests, responses, turn: None })
    }

    /// Lets the seat fill the log, if that leaves no gap.
    fn attach(self: &Arc<Self>, seat: &Seat) -> Result<Option<End>, Status> {
        let next = |first_of_seat| {
            let mut log = self.log.lock();
            log.begin_at(first_of_seat);
            log.next
        };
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

    /// Fills the log from a call of its own, until the log is full or the watch is canceled.
    async fn follow_alone(&self, mut call: OwnCall) -> Result<Phase, Status> {
        let mut asked_at = Instant::now();
        loop {
            let (is_synced, wants_progress) = {
                let log = self.log.lock();
                (matches!(log.phase, Phase::Synced), log.wants_progress)
            };
            call.turn.take_if(|_| is_synced);
            let interval =
                if is_synced && !wants_progress { PROGRESS_INTERVAL } else { RETRY_INTERVAL };
            tokio::select! {
                response = call.responses.next() => {
                    match self.receive(response?) {
                        Some(phase) => return Ok(phase),
                        None => continue,
                    }
                }
                () = self.progress_wanted.notified() => {}
                () = sleep_until(asked_at + interval) => {}
            }
            // If the queue is full, a request is on its way.
            let _ = call.requests.try_send(PROGRESS_REQUEST);
            asked_at = Instant::now();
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
