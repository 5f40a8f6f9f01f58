//! One call of Watch: requests that create and cancel watchers, and the responses of all of them.

mod events;
mod ending;
mod future_watchers;
mod watchers;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use etcd_apply::{Reply, Views};
use etcd_budget::{Client, Pool, Reservation, WatcherShare};
use etcd_grpc::proxy::{CHECK_WATCH_ID, NO_PROGRESS_PUSH, SHARED_WATCH};
use etcd_grpc::status_compat;
use etcd_grpc::status_compat::is_failure;
use etcd_metrics::Stopwatch;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchRequest, WatchResponse};
use etcd_raft::RaftInternals;
use etcd_spans::LongStep;
use etcd_transport::CountedWatcher;
use etcd_watch::{Notification, WatchStream};
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use tonic::{Status, Streaming};

use self::future_watchers::{FutureWatchers, wait_for_read_index};
use crate::admission::accounting::Admission;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::different_data::check_readable;
use crate::call::request_metrics::ClientStream;
use crate::call::require_leader::Cancellation;
use crate::call::response_header::ResponseHeaders;
use crate::watch::encoder::{EncodedWatchResponse, EventEncoder};
use crate::watch::frames::WatchFrames;
use crate::watch::paged_events::ReservedEvents;
use crate::watch::permit::WatchPermit;
use crate::{Error, Limits, Metrics, Stopping};

/// The watch id in responses that reject a watcher or concern the whole stream.
const NO_WATCHER: i64 = -1;

/// The maximum number of responses that are made in a row: polling for requests costs more than a
/// response.
const RESPONSES_AT_ONCE: usize = 16;
/// The task yields after this many requests. A client may send a million at once, and many need no response.
const REQUESTS_PER_YIELD: usize = 64;
/// A progress request visits all watchers of its stream. It counts as one more request per this many watchers.
const WATCHERS_PER_REQUEST: usize = 256;
/// Up to this many watchers are created in a row, so that one pass over the history or one sync of the audit log serves them all.
const CREATED_AT_ONCE: usize = 1024;
/// The memory of a watcher, beside its keys.
const WATCHER_BYTES: usize = 768;
/// A stream may have this many watchers with short keys even if others have used up their pool.
const GUARANTEED_WATCHERS: usize = 4;

/// What all calls of Watch share.
pub(crate) struct WatchService {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) metrics: Metrics,
    pub(super) stopping: Stopping,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) admission: Arc<Admission>,
}

impl WatchService {
    /// Starts a call. It has no task of its own: it runs as the client reads responses, and is dropped with them.
    pub(crate) fn start_watch(
        self: &Arc<Self>,
        request: tonic::Request<Streaming<WatchRequest>>,
    ) -> WatchFrames {
        let (caller, requests) = Caller::split(request);
        let encoder = EventEncoder::new(caller.cut());
        if let Err(error) = check_readable(&self.raft, &caller) {
            return WatchFrames::new(Box::pin(stream::iter([Err(error.into())])), encoder);
        }
        let cancellation =
            Cancellation::new(&self.stopping, &self.raft, caller.metadata().as_ref());
        // Boxed, since `try_unfold` moves it each time.
        let watch = Box::new(WatchCall::new(self.clone(), caller, requests, cancellation));
        let next = async |mut watch: Box<WatchCall>| {
            Ok::<_, Status>(Some((stream::iter(watch.next().await?).map(Ok), watch)))
        };
        WatchFrames::new(Box::pin(stream::try_unfold(watch, next).try_flatten()), encoder)
    }
}

/// The watchers of one client, and their responses.
pub(crate) struct WatchCall {
    service: Arc<WatchService>,
    /// The caller's permissions are checked for each new watcher.
    caller: Caller,
    client: Client,
    /// Whether the watchers are those of many clients of a proxy.
    is_shared: bool,
    permit: WatchPermit,
    stream: WatchStream,
    /// `None` when the client has closed its side. Its watchers go on.
    requests: Option<Streaming<WatchRequest>>,
    requests_since_yield: usize,
    /// How many of the last requests in a row have named a start revision.
    resumed_in_a_row: usize,
    /// Returns a request that found no room, when it is time for its second try. Later requests wait for it.
    postponed: Option<BoxFuture<'static, WatchRequest>>,
    watchers: BTreeMap<i64, WatchOptions>,
    future_watchers: FutureWatchers,
    watcher_memory: Reservation,
    share: WatcherShare,
    /// The length of the events since the last portion that was recorded.
    unrecorded_bytes: usize,
    /// The steps of a traced call: each lasts as long as its watcher.
    steps: HashMap<i64, LongStep>,
    /// Responses to send.
    responses: Vec<EncodedWatchResponse>,
    /// A long response, which follows `responses` and precedes all else.
    paged: Option<Box<ReservedEvents>>,
    progress: Interval,
    /// Watchers whose progress notification is due, until the queue has room for it.
    due: VecDeque<i64>,
    cancellation: Cancellation,
    /// The start revisions of watchers that start in the past, and have had nothing but `created`.
    unserved: BTreeMap<i64, i64>,
    /// The status with which the call is about to end.
    end: Option<Status>,
}

/// Options of a watcher that concern its responses.
#[derive(Debug)]
struct WatchOptions {
    /// Whether events have the previous key-values.
    previous: bool,
    /// Whether large responses are split.
    fragments: bool,
    progress: Progress,
    /// Its part of the memory of the call's watchers.
    bytes: usize,
    /// The floor of its keyspace when it was created. It gets no previous value from below that.
    floor: i64,
    /// Set once the watcher exists.
    _counted: Option<CountedWatcher>,
}

/// Whether a watcher gets progress notifications.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    Unwanted,
    /// The watcher gets a notification at the next tick.
    Due,
    /// The next tick skips the watcher, because it has had events since the last tick.
    Elided,
}

impl WatchCall {
    pub(crate) fn new(
        service: Arc<WatchService>,
        caller: Caller,
        requests: Streaming<WatchRequest>,
        cancellation: Cancellation,
    ) -> WatchCall {
        let client = service.admission.client(&caller);
        let stream = service.views.hub.stream_for(client.clone());
        let period = with_jitter(service.limits.watch_progress_interval);
        let mut progress = interval_at(Instant::now() + period, period);
        progress.set_missed_tick_behavior(MissedTickBehavior::Delay);
        WatchCall {
            permit: WatchPermit::new(&service.authorizer, &service.limits),
            is_shared: caller.metadata().contains_key(SHARED_WATCH),
            unrecorded_bytes: 0,
            share: service.admission.budget().watchers().share(&client.user),
            watcher_memory: service.admission.budget().reservation(Pool::Watchers, client.clone()),
            service,
            caller,
            client,
            stream,
            requests: Some(requests),
            requests_since_yield: 0,
            resumed_in_a_row: 0,
            postponed: None,
            watchers: BTreeMap::new(),
            future_watchers: FutureWatchers::default(),
            steps: HashMap::new(),
            responses: Vec::new(),
            paged: None,
            progress,
            due: VecDeque::new(),
            cancellation,
            unserved: BTreeMap::new(),
            end: None,
        }
    }

    /// The next responses, or the status that ends the call.
    pub(crate) async fn next(&mut self) -> Result<Vec<EncodedWatchResponse>, Status> {
        loop {
            if self.permit.is_unlogged() {
                Box::pin(self.wait_for_audit_log()).await;
            }
            if !self.responses.is_empty() {
                return Ok(std::mem::take(&mut self.responses));
            }
            if let Some(paged) = self.paged.take() {
                let part;
                (part, self.paged) = Box::pin(paged.next()).await?;
                return Ok(vec![EncodedWatchResponse::Part(part)]);
            }
            let step = match &self.end {
                None => self.step().await,
                Some(status) if self.unserved.is_empty() => return Err(status.clone()),
                Some(_) => Box::pin(self.serve_before_end()).await,
            };
            if let Err(status) = step {
                self.fail(status);
            }
        }
    }

    /// Takes the requests that have arrived first, so that their lines share one sync.
    async fn wait_for_audit_log(&mut self) {
        for _ in 0..CREATED_AT_ONCE {
            if self.end.is_some() || self.paged.is_some() || !self.takes_requests() {
                break;
            }
            let Some(request) = next_request(&mut self.requests).now_or_never() else { break };
            if let Err(status) = self.take_request(request).await {
                self.fail(status);
            }
        }
        self.permit.logged().await;
    }

    /// etcd answers a progress request even if more requests follow.
    fn takes_requests(&self) -> bool {
        !self.stream.has_pending_progress() && self.postponed.is_none()
    }

    /// Waits for a request, a notification or a timer, and handles it.
    async fn step(&mut self) -> Result<(), Status> {
        self.request_due_progress();
        let takes_requests = self.takes_requests();
        if takes_requests
            && (1..CREATED_AT_ONCE).contains(&self.resumed_in_a_row)
            && let Some(request) = next_request(&mut self.requests).now_or_never()
        {
            return self.take_request(request).await;
        }
        self.resumed_in_a_row = 0;
        tokio::select! {
            request = next_request(&mut self.requests), if takes_requests => self.take_request(request).await?,
            Some(request) = OptionFuture::from(self.postponed.as_mut()) => {
                self.postponed = None;
                match self.lacks_memory(&request) {
                    // Clients give up a watcher that is canceled, but resume a stream that is unavailable.
                    true => self.end = Some(Error::from(etcd_budget::Error::Exhausted).into()),
                    false => self.execute(request).await,
                }
            }
            next = self.stream.next() => self.respond_to_all(next.map_err(unreadable)?).await?,
            () = self.permit.outdated(&self.service.authorizer) => self.reauthorize().await,
            checked = self.future_watchers.next(&self.service.raft), if !self.future_watchers.is_empty() => {
                self.cancel_beyond_recovery(checked);
            }
            _ = self.progress.tick() => self.tick(),
            error = &mut self.cancellation => self.end = Some(error.into()),
        }
        Ok(())
    }

    async fn take_request(
        &mut self,
        received: Result<Option<WatchRequest>, Status>,
    ) -> Result<(), Status> {
        let request = self.count_failure(received)?;
        self.resumed_in_a_row = match request.as_ref().and_then(|it| it.request_union.as_ref()) {
            Some(RequestUnion::CreateRequest(it)) if it.start_revision > 0 => {
                self.resumed_in_a_row + 1
            }
            _ => 0,
        };
        match request {
            Some(request) if !self.is_shared && self.lacks_room(&request) => self.postpone(request),
            Some(request) => self.execute(request).await,
            None => self.requests = None,
        }
        Ok(())
    }

    /// Counts a stream that broke, unless its client meant to end it.
    fn count_failure<T>(&self, received: Result<T, Status>) -> Result<T, Status> {
        if received.as_ref().is_err_and(is_failure) {
            self.service.metrics.requests().count_failed_stream(ClientStream::Watch);
        }
        received
    }

    fn lacks_memory(&self, request: &WatchRequest) -> bool {
        let Some(RequestUnion::CreateRequest(create)) = &request.request_union else {
            return false;
        };
        self.lacks_memory_for(create.key.len() + create.range_end.len())
    }

    fn lacks_memory_for(&self, key_bytes: usize) -> bool {
        let is_guaranteed = self.watchers.len() < GUARANTEED_WATCHERS && key_bytes < WATCHER_BYTES;
        !is_guaranteed && self.service.admission.budget().is_full(Pool::Watchers)
    }

    /// Such a request waits before it is refused, or a user at its limit could keep the member busy with more.
    fn lacks_room(&self, request: &WatchRequest) -> bool {
        matches!(request.request_union, Some(RequestUnion::CreateRequest(_)))
            && (self.lacks_memory(request) || self.share.is_full())
    }

    /// The delay is random, so the first streams that end make room for the others.
    fn postpone(&mut self, request: WatchRequest) {
        let (budget, client) = (self.service.admission.budget().clone(), self.client.clone());
        self.postponed = Some(Box::pin(async move {
            budget.refuse(Pool::Watchers, &client).await;
            request
        }));
    }

    async fn execute(&mut self, request: WatchRequest) {
        self.yield_in_burst(&request).await;
        self.reauthorize().await;
        if self.end.is_some() {
            return;
        }
        let (started, before) = (Stopwatch::start(), self.responses.len());
        self.execute_request(request).await;
        if self.responses.len() > before {
            let metrics = self.service.metrics.requests();
            metrics.watch_control.record_duration(started.elapsed());
        }
    }

    /// Lets other clients run between the requests of a burst.
    async fn yield_in_burst(&mut self, request: &WatchRequest) {
        self.requests_since_yield += match request.request_union {
            Some(RequestUnion::ProgressRequest(_)) => {
                1 + self.watchers.len() / WATCHERS_PER_REQUEST
            }
            _ => 1,
        };
        if self.requests_since_yield >= REQUESTS_PER_YIELD {
            self.requests_since_yield = 0;
            // The first yield may only end a frame of responses, after which hyper polls again at once.
            tokio::task::yield_now().await;
            tokio::task::yield_now().await;
        }
    }

    async fn execute_request(&mut self, request: WatchRequest) {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request))
                if self.is_shared && request.watch_id == CHECK_WATCH_ID =>
            {
                Box::pin(self.check(request)).await;
            }
            Some(RequestUnion::CreateRequest(request)) => self.create(request).await,
            Some(RequestUnion::CancelRequest(request)) => {
                self.cancel(request.watch_id, String::new());
            }
            Some(RequestUnion::ProgressRequest(_)) if self.wants_pushes() => {
                self.stream.follow_progress(wait_for_read_index(self.service.raft.clone()));
            }
            Some(RequestUnion::ProgressRequest(_)) => self.stream.request_progress(),
            // etcd ignores requests of an unknown kind.
            None => {}
        }
    }

    /// Whether the client expects progress at any time. Its library passes that to all watchers of the stream.
    fn wants_pushes(&self) -> bool {
        self.watchers.values().all(|options| options.progress != Progress::Unwanted)
            && !self.caller.metadata().contains_key(NO_PROGRESS_PUSH)
    }

    /// Responds to a notification, and to those that are ready after it.
    async fn respond_to_all(&mut self, first: Notification) -> Result<(), Status> {
        let (started, leader) = (Stopwatch::start(), self.service.headers.leader());
        self.respond(first, leader).await?;
        // The next response may wait for the memory that this one holds until it is sent.
        while self.responses.len() < RESPONSES_AT_ONCE
            && self.paged.is_none()
            && self.end.is_none()
            && !self.responses.last().is_some_and(EncodedWatchResponse::has_reservation)
        {
            let Some(next) = self.stream.next_ready() else { break };
            self.respond(next, leader).await?;
        }
        self.record_response_time(started.elapsed());
        Ok(())
    }

    /// Records the total time that building the queued responses took.
    fn record_response_time(&self, took: Duration) {
        let paged = self.paged.iter().map(|paged| paged.count());
        let events: usize =
            self.responses.iter().map(EncodedWatchResponse::events).chain(paged).sum();
        if events > 0 {
            let responses = self.responses.len() as u64 + u64::from(self.paged.is_some());
            let metrics = self.service.metrics.requests();
            metrics.watch_events.record_batch(took, responses);
            metrics.watch_single_events.record_batch(took / (events as u32).max(1), 1);
        }
    }

    async fn respond(
        &mut self,
        notification: Notification,
        leader: Option<u64>,
    ) -> Result<(), Status> {
        self.reauthorize().await;
        let id = notification.watcher();
        match notification {
            Notification::Changed(changed) => {
                self.record_usage(&changed);
                self.respond_with_events(changed, leader).await?;
            }
            Notification::Compacted { id, .. } | Notification::Progress { id: Some(id), .. }
                if !self.watchers.contains_key(&id) => {}
            Notification::Compacted { id, compact_revision } => {
                self.send_compacted(id, compact_revision)
            }
            // It would also advance a watcher that was removed without a response.
            Notification::Progress { .. } if self.end.is_some() => return Ok(()),
            Notification::Progress { id, revision } => {
                let watch_id = id.unwrap_or(NO_WATCHER);
                let response = self.response(revision);
                self.send(WatchResponse { watch_id, ..response });
            }
        }
        match id {
            Some(id) => _ = self.unserved.remove(&id),
            None => self.unserved.clear(),
        }
        Ok(())
    }

    fn send(&mut self, response: WatchResponse) {
        let header = self.service.headers.with_leader(response.header.unwrap_or_default());
        self.responses.push(EncodedWatchResponse::message(header, response));
    }

    fn tick(&mut self) {
        let started = Stopwatch::start();
        self.collect_due();
        self.request_due_progress();
        self.service.metrics.requests().watch_progress.record_duration(started.elapsed());
    }

    fn collect_due(&mut self) {
        // Watchers that are still queued from the last tick go first.
        let was_empty = self.due.is_empty();
        for (id, WatchOptions { progress, .. }) in &mut self.watchers {
            match progress {
                Progress::Due if was_empty => self.due.push_back(*id),
                Progress::Unwanted | Progress::Due => {}
                Progress::Elided => *progress = Progress::Due,
            }
        }
    }

    fn request_due_progress(&mut self) {
        while !self.due.is_empty() && self.stream.has_room() {
            if let Some(id) = self.due.pop_front() {
                self.stream.request_progress_of(id);
            }
        }
    }

    fn response(&self, revision: i64) -> WatchResponse {
        WatchResponse {
            header: Some(self.service.headers.header(revision)),
            ..WatchResponse::default()
        }
    }
}

/// Waits for the next request. Returns `None` once when the client closes its side, then waits for
/// ever.
async fn next_request(
    requests: &mut Option<Streaming<WatchRequest>>,
) -> Result<Option<WatchRequest>, Status> {
    match requests {
        Some(requests) => requests.message().await.map_err(status_compat::convert_stream_status),
        None => std::future::pending().await,
    }
}

fn unreadable(error: etcd_watch::Error) -> Status {
    Error::other(error.to_string()).into()
}

/// Adds up to a tenth, so that streams opened together do not send their notifications together.
fn with_jitter(period: Duration) -> Duration {
    period.mul_f64(1.0 + rand::random::<f64>() / 10.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_message_is_a_failure_but_a_disconnect_is_not() {
        assert!(is_failure(&Status::internal("failed to unmarshal the received message")));
        assert!(!is_failure(&Status::cancelled("the client")));
        assert!(!is_failure(&Status::deadline_exceeded("the client's")));
        let reset = std::io::Error::from(std::io::ErrorKind::ConnectionReset);
        assert!(!is_failure(&Status::from_error(reset.into())));
    }
}
