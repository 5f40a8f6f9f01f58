//! One watch at a member. It fills an event log, and resumes at another member when its own fails.

use std::sync::Arc;
use std::time::Duration;

use etcd_grpc::proxy::NO_PROGRESS_PUSH;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use etcd_proto::grpc_framing::with_prefix;
use etcd_transport::SharedConnection;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http::HeaderValue;
use http_body::Frame;
use http_body_util::StreamBody;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::grpc::caller::Caller;
use crate::grpc::codec::{Messages, decode, encode};
use crate::grpc::methods;
use crate::grpc::metrics::Metrics;
use crate::grpc::namespace::Namespace;
use crate::grpc::upstream::connector::DIAL_TIMEOUT;
use crate::grpc::upstream::{Upstream, ended_early};
use crate::grpc::watch::event_log::{EventLog, Phase};

/// The watch id in responses that reject a watcher or concern the whole stream.
pub(crate) const NO_WATCHER: i64 = -1;
/// The pause before a member is asked again, for a watch or for progress.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How often a synced watch asks for progress, so that it does not resume at a compacted revision.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// How long a watch may be without a member before its clients are told.
const MAX_OUTAGE: Duration = Duration::from_secs(60);

/// What is watched, where, and for whom.
pub(crate) struct Source {
    pub(crate) upstream: Arc<Upstream>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) namespace: Namespace,
    pub(crate) caller: Caller,
    pub(crate) request: WatchCreateRequest,
}

/// What the task of a watch shares with its watchers.
pub(crate) struct MemberWatch {
    pub(crate) source: Arc<Source>,
    pub(crate) log: Mutex<EventLog>,
    /// Notifies its waiters of each change that the task makes to the log.
    pub(crate) changed: Notify,
    /// Makes the task ask the member for progress.
    pub(crate) progress_wanted: Notify,
    /// Tells a paused task that a watcher has read all events.
    pub(crate) drained: Notify,
}

/// A call of Watch with one watcher.
struct Call {
    requests: mpsc::Sender<RequestUnion>,
    responses: Messages,
    created: WatchResponse,
}

impl MemberWatch {
    pub(crate) fn new(source: Arc<Source>, start: i64) -> MemberWatch {
        MemberWatch {
            source,
            log: Mutex::new(EventLog::new(start)),
            changed: Notify::new(),
            progress_wanted: Notify::new(),
            drained: Notify::new(),
        }
    }

    /// Fills the log until the watch is canceled or fails.
    pub(crate) async fn run(self: Arc<Self>) {
        let end = loop {
            let call = match self.connect().await {
                Ok(call) => call,
                Err(status) => break Phase::Failed(status),
            };
            match self.receive(call).await {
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

    async fn connect(&self) -> Result<Call, Status> {
        let started = Instant::now();
        loop {
            match self.try_members().await {
                // The caller's token has expired, for example. Clients reconnect with a new one, as they do
                // when they lose a member, and then learn whether they may still watch.
                Ok(call) if call.created.canceled => {
                    let reason = call.created.cancel_reason;
                    return Err(Status::unavailable(format!("grpc-proxy: cannot watch: {reason}")));
                }
                Err(status) if status.code() == Code::ResourceExhausted => return Err(status),
                Err(_) if !self.source.caller.requires_leader && started.elapsed() < MAX_OUTAGE => {
                }
                result => return result,
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn try_members(&self) -> Result<Call, Status> {
        let mut failure = etcd_grpc::statuses::timeout();
        for connection in self.source.upstream.watch_pool.connections().await? {
            match timeout(DIAL_TIMEOUT, self.resume_at(&connection)).await {
                Ok(Ok(call)) => return Ok(call),
                Ok(Err(status)) => failure = status,
                Err(_) => {}
            }
        }
        Err(failure)
    }

    /// Names a start revision only if the member has reached it, since members report no progress
    /// to a watcher of the future.
    async fn resume_at(&self, connection: &SharedConnection) -> Result<Call, Status> {
        let next = self.log.lock().next;
        let call = self.open(connection, 0).await?;
        if call.created.canceled || call.created.header.unwrap_or_default().revision < next {
            return Ok(call);
        }
        drop(call);
        self.open(connection, next).await
    }

    async fn open(
        &self,
        connection: &SharedConnection,
        start_revision: i64,
    ) -> Result<Call, Status> {
        let Source { upstream, namespace, caller, request, .. } = &*self.source;
        let mut create =
            WatchCreateRequest { start_revision, progress_notify: true, ..request.clone() };
        namespace.prefix_range(&mut create.key, &mut create.range_end);
        let (requests, later) = mpsc::channel(1);
        let all =
            stream::iter([RequestUnion::CreateRequest(create)]).chain(ReceiverStream::new(later));
        let body = Body::new(StreamBody::new(all.map(|request| {
            let message = encode(&WatchRequest { request_union: Some(request) });
            Ok::<_, Status>(Frame::data(with_prefix(&message)))
        })));
        let mut request = caller.request(methods::WATCH, body);
        // Every watch asks for progress now and then, and no client would see the pushes.
        request.headers_mut().insert(NO_PROGRESS_PUSH, HeaderValue::from_static("true"));
        let mut responses = upstream.open(connection, request).await?;
        let created = decode(responses.try_next().await?.ok_or_else(ended_early)?)?;
        Ok(Call { requests, responses, created })
    }

    /// Reads responses until the log is full or the watch is canceled. It never waits for a
    /// watcher, since unread responses would hold up the connection.
    async fn receive(&self, mut call: Call) -> Result<Phase, Status> {
        let created = call.created.header.unwrap_or_default().revision;
        self.update(|log| log.phase = Phase::Unsynced(created));
        let mut ask_at = Instant::now();
        loop {
            let message = tokio::select! {
                message = call.responses.try_next() => Some(message?.ok_or_else(ended_early)?),
                () = self.progress_wanted.notified() => None,
                () = sleep_until(ask_at) => None,
            };
            let Some(message) = message else {
                // If the queue is full, a request is on its way.
                let _ =
                    call.requests.try_send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
                ask_at = Instant::now() + RETRY_INTERVAL;
                continue;
            };
            let response: WatchResponse = decode(message)?;
            if response.canceled {
                return Ok(Phase::Canceled(response));
            }
            if response.events.is_empty() {
                ask_at = Instant::now() + PROGRESS_INTERVAL;
            }
            self.update(|log| self.append(log, response));
            if self.log.lock().is_full() {
                return Ok(Phase::Paused);
            }
        }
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
