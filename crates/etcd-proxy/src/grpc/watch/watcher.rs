//! One watcher of a client: its creation, and its responses.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use etcd_namespace::Namespace;
use etcd_proto::etcdserverpb::watch_create_request::FilterType;
use etcd_proto::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use crate::grpc::caller::Caller;
use crate::grpc::key_range::{UNBOUNDED, contains};
use crate::grpc::metrics::Metrics;
use crate::grpc::shared_map::{Shared, SharedMap};
use crate::grpc::upstream::{Upstream, is_unavailable};
use crate::grpc::watch::encoded_events::Response;
use crate::grpc::watch::event_log::{AllBytes, Phase, Read, Start};
use crate::grpc::watch::future_watcher;
use crate::grpc::watch::group::{Subscription, WatchGroup};
use crate::grpc::watch::member_call::{RETRY_INTERVAL, is_over_limit};
use crate::grpc::watch::member_watch::{MemberWatch, Source};
use crate::grpc::watch::restore_check::RestoreCheck;
use crate::grpc::watch::shared_call::{CallHandle, SharedCalls};

/// How long a new watcher waits for members that are silent.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// What watchers must have in common to share a watch.
type GroupKey = (Caller, WatchCreateRequest);

/// Creates watchers.
pub(crate) struct Watchers {
    pub(crate) upstream: Arc<Upstream>,
    metrics: Arc<Metrics>,
    namespace: Namespace,
    groups: SharedMap<GroupKey, WatchGroup>,
    calls: Arc<SharedCalls>,
    all_bytes: AllBytes,
}

/// The result of a request for a watcher.
pub(crate) struct Creation {
    /// `None` if no member has given one.
    pub(crate) header: Option<ResponseHeader>,
    /// The watcher, or the reason why it is rejected.
    pub(crate) watcher: Result<Watcher, String>,
}

impl Watchers {
    pub(crate) fn new(
        upstream: Arc<Upstream>,
        metrics: Arc<Metrics>,
        namespace: Namespace,
    ) -> Watchers {
        let calls = Arc::new(SharedCalls::new(upstream.clone()));
        Watchers {
            upstream,
            metrics,
            namespace,
            groups: SharedMap::new(),
            calls,
            all_bytes: AllBytes::default(),
        }
    }

    /// Creates a watcher if a member lets its caller read the keys now: the token of an existing
    /// watch may have lost that right. Fails if no member is available.
    ///
    /// Other watchers may wait for this future, so it must be polled until it ends or is dropped.
    pub(crate) async fn create(
        self: Arc<Self>,
        caller: Caller,
        mut request: WatchCreateRequest,
    ) -> Result<Creation, Status> {
        if request.key.is_empty() {
            request.key = UNBOUNDED;
        }
        let group = self.group(&caller, &request);
        let _retained = group.value.retain_events();
        let (call, checked) = match self.check(&group.value.source).await {
            Ok(checked) => checked,
            Err(status) if is_unavailable(&status) => return Err(status),
            Err(status) => {
                let reason =
                    format!("rpc error: code = {:?} desc = {}", status.code(), status.message());
                return Ok(Creation { header: None, watcher: Err(reason) });
            }
        };
        let mut header = checked.header.unwrap_or_default();
        let rejected = move |reason: &str| {
            Ok(Creation { header: Some(header), watcher: Err(reason.to_owned()) })
        };
        // A watcher that joins a watch needs no room at the member.
        if checked.canceled && !is_over_limit(&checked.cancel_reason) {
            return rejected(&checked.cancel_reason);
        }
        let start = match request.start_revision {
            ..0 => return rejected(etcd_grpc::statuses::compacted().message()),
            0 => Start::Now(header.revision + 1),
            start => Start::At(start),
        };
        if !contains(&request.key, &request.range_end, &request.key) {
            return rejected("mvcc: watcher range is empty");
        }
        let end = future_watcher::check(&call, &group.value.source.request, &request, header);
        let end = end.await.map(Box::new);
        group.value.source.restore_check.record_header(header);
        let waker = Waker::noop().clone();
        let subscription = group.value.subscribe(start, &waker, Some(call));
        // Otherwise a compaction right after the response could cancel the watcher.
        if let Some(reason) = connected(subscription.watch()).await? {
            return rejected(&reason);
        }
        if let Start::Now(_) = start {
            header.revision = subscription.watch().log.lock().position(subscription.reader) - 1;
        }
        let watcher = Watcher { request, subscription, group, waker, end };
        Ok(Creation { header: Some(header), watcher: Ok(watcher) })
    }

    /// Asks a member for the permission and the current revision. It prefers one that has a quorum: a member that
    /// lags would start the watcher before its client's earlier writes.
    async fn check(&self, source: &Source) -> Result<(CallHandle, WatchResponse), Status> {
        let Source { caller, request, .. } = source;
        let timed_out = etcd_grpc::statuses::timeout();
        let started = Instant::now();
        let mut needs_quorum = true;
        loop {
            let mut failure = timed_out.clone();
            for connection in self.upstream.watch_connections().await? {
                let call = self.calls.get(caller, &connection, request);
                if needs_quorum && call.wait_for_writes().await.is_err() {
                    continue;
                }
                match call.check(request).await {
                    Ok(checked) => return Ok((call, checked)),
                    Err(status) if status.code() == Code::ResourceExhausted => return Err(status),
                    Err(status) => failure = status,
                }
            }
            let is_silent = failure.message() == timed_out.message();
            if !needs_quorum && (!is_silent || started.elapsed() >= CHECK_TIMEOUT) {
                return Err(failure);
            }
            needs_quorum = false;
            // A member may also report a timeout at once.
            if is_silent {
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    fn group(
        &self,
        caller: &Caller,
        request: &WatchCreateRequest,
    ) -> Arc<Shared<GroupKey, WatchGroup>> {
        let known = [FilterType::Noput as i32, FilterType::Nodelete as i32];
        let request = WatchCreateRequest {
            start_revision: 0,
            progress_notify: false,
            watch_id: 0,
            fragment: false,
            // Members ignore other filters, and repeated ones.
            filters: Vec::from_iter(known.into_iter().filter(|it| request.filters.contains(it))),
            ..request.clone()
        };
        let key = (caller.clone(), request.clone());
        let make = || {
            let mut request = WatchCreateRequest { progress_notify: true, ..request.clone() };
            self.namespace.prefix_range(&mut request.key, &mut request.range_end);
            WatchGroup::new(Source {
                upstream: self.upstream.clone(),
                calls: self.calls.clone(),
                all_bytes: self.all_bytes.clone(),
                metrics: self.metrics.clone(),
                namespace: self.namespace.clone(),
                caller: caller.clone(),
                request,
                restore_check: RestoreCheck::default(),
            })
        };
        let group = self.groups.get_or_make(&key, make);
        if !group.value.source.restore_check.is_restored() {
            return group;
        }
        // A client that has stopped reading may keep the old group for long.
        self.groups.forget(&group);
        self.groups.get_or_make(&key, make)
    }
}

/// Waits until a member has created the watch. A client that got `created` for a watch that has failed might
/// resume after the revision of that response. Returns the reason if the members have rejected it.
async fn connected(watch: &MemberWatch) -> Result<Option<String>, Status> {
    loop {
        let changed = watch.changed.notified();
        match &watch.log.lock().phase {
            Phase::Connecting => {}
            Phase::Failed(status) => return Err(status.clone()),
            Phase::Canceled(end) if end.compact_revision == 0 => {
                return Ok(Some(end.cancel_reason.clone()));
            }
            _ => return Ok(None),
        }
        changed.await;
    }
}

/// A watcher. It keeps its position when it moves between watches, so it gets each event once.
pub(crate) struct Watcher {
    /// The request's `watch_id` is the watcher's.
    pub(crate) request: WatchCreateRequest,
    subscription: Subscription,
    group: Arc<Shared<GroupKey, WatchGroup>>,
    waker: Waker,
    /// Cancels the watcher right after its creation.
    end: Option<Box<WatchResponse>>,
}

impl Watcher {
    /// Gives the watcher its id, and the waker of that.
    pub(crate) fn start(&mut self, id: i64, waker: Waker) {
        self.request.watch_id = id;
        self.subscription.watch().log.lock().set_waker(self.subscription.reader, waker.clone());
        self.waker = waker;
    }

    /// The next response, or `None` if none is ready. The watcher's waker is woken when there may
    /// be another.
    pub(crate) fn next_response(&mut self) -> Result<Option<Response>, Status> {
        if let Some(end) = self.end.take() {
            return Ok(Some(self.own((*end).into())));
        }
        loop {
            let watch = self.subscription.watch().clone();
            let mut log = watch.log.lock();
            let read = log.read(self.subscription.reader, i64::MAX);
            let next = log.position(self.subscription.reader);
            let (phase, progress, periodic) =
                (log.phase.clone(), log.progress, log.periodic_notifications);
            drop(log);
            let group = &self.group.value;
            self.subscription = match (read, phase) {
                (Read::Events(response), _) => return Ok(Some(self.own(response))),
                (Read::Lagged, _) => group.subscribe(Start::At(next), &self.waker, None),
                // Only revisions that other watchers wanted are compacted.
                (_, Phase::Canceled(end)) if (1..=next).contains(&end.compact_revision) => {
                    group.subscribe(Start::At(next), &self.waker, None)
                }
                (_, Phase::Canceled(end)) => {
                    return Ok(Some(self.own(end.into())));
                }
                (_, Phase::Failed(status)) => return Err(status),
                (_, phase) => {
                    let seen =
                        std::mem::replace(&mut self.subscription.periodic_notifications, periodic);
                    if self.request.progress_notify
                        && seen != periodic
                        && progress.revision + 1 == next
                        && progress.revision >= self.request.start_revision
                    {
                        let head = WatchResponse { header: Some(progress), ..Default::default() };
                        return Ok(Some(self.own(head.into())));
                    }
                    let Some(older) = group.merge(&self.subscription, next, &self.waker) else {
                        if matches!(phase, Phase::Paused) {
                            watch.drained.notify_waiters();
                        }
                        return Ok(None);
                    };
                    older
                }
            };
        }
    }

    /// Asks the member for progress, until it reports at least the revision `least`. The result is
    /// `None` if the watch has stopped.
    pub(crate) fn progress(
        &self,
        least: i64,
    ) -> impl Future<Output = Option<ResponseHeader>> + use<> {
        let watch = self.subscription.watch().clone();
        let before = watch.log.lock().notifications;
        watch.ask_progress();
        async move {
            let mut asked_after = before;
            loop {
                let changed = watch.changed.notified();
                let (notifications, progress) = {
                    let log = watch.log.lock();
                    if matches!(log.phase, Phase::Paused | Phase::Canceled(_) | Phase::Failed(_)) {
                        return None;
                    }
                    (log.notifications, log.progress)
                };
                if notifications == asked_after {
                    changed.await;
                } else if progress.revision >= least {
                    return Some(progress);
                } else {
                    // This member is behind the one of another watcher.
                    let _ = timeout(RETRY_INTERVAL / 10, changed).await;
                    asked_after = notifications;
                    watch.ask_progress();
                }
            }
        }
    }

    /// Appends the responses with events up to a revision that [`Watcher::progress`] has reached.
    /// Returns whether the watcher is synced there.
    pub(crate) fn read_until(&self, revision: i64, responses: &mut Vec<Response>) -> bool {
        let mut log = self.subscription.watch().log.lock();
        loop {
            match log.read(self.subscription.reader, revision + 1) {
                Read::Events(response) => responses.push(self.own(response)),
                Read::Lagged => return false,
                Read::Nothing => return self.request.start_revision <= revision,
            }
        }
    }

    fn own(&self, mut response: Response) -> Response {
        response.head.watch_id = self.request.watch_id;
        response
    }
}
