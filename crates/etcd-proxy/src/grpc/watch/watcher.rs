//! One watcher of a client: its creation, and its responses.

use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use etcd_proto::etcdserverpb::watch_create_request::FilterType;
use etcd_proto::etcdserverpb::{
    RangeRequest, RangeResponse, ResponseHeader, WatchCreateRequest, WatchResponse,
};
use tokio::time::timeout;
use tonic::Status;

use crate::grpc::caller::Caller;
use crate::grpc::codec::decode;
use crate::grpc::key_range::{UNBOUNDED, contains};
use crate::grpc::kv::Kv;
use crate::grpc::metrics::Metrics;
use crate::grpc::shared_map::{Shared, SharedMap};
use crate::grpc::upstream::{Upstream, is_unavailable};
use crate::grpc::watch::encoded_events::Response;
use crate::grpc::watch::event_log::{AllBytes, Phase, Read};
use crate::grpc::watch::group::{Subscription, WatchGroup};
use crate::grpc::watch::member_call::RETRY_INTERVAL;
use crate::grpc::watch::member_watch::{MemberWatch, Source};
use crate::grpc::watch::restore_check::RestoreCheck;
use crate::grpc::watch::shared_call::SharedCalls;

/// How long a new watcher waits for a quorum, and then for a single member.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(1);
const COUNT_TIMEOUT: Duration = Duration::from_secs(30);

/// What watchers must have in common to share a watch.
type GroupKey = (Caller, WatchCreateRequest);

/// Creates watchers.
pub(crate) struct Watchers {
    pub(crate) upstream: Arc<Upstream>,
    metrics: Arc<Metrics>,
    kv: Arc<Kv>,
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
    pub(crate) fn new(upstream: Arc<Upstream>, metrics: Arc<Metrics>, kv: Arc<Kv>) -> Watchers {
        let calls = Arc::new(SharedCalls::new(upstream.clone()));
        Watchers {
            upstream,
            metrics,
            kv,
            groups: SharedMap::new(),
            calls,
            all_bytes: AllBytes::default(),
        }
    }

    /// Creates a watcher if a member lets its caller read the keys now: the token of an existing
    /// watch may have lost that right. Fails if no member is available.
    pub(crate) async fn create(
        self: Arc<Self>,
        caller: Caller,
        mut request: WatchCreateRequest,
        waker: Waker,
    ) -> Result<Creation, Status> {
        if request.key.is_empty() {
            request.key = UNBOUNDED;
        }
        let group = self.group(&caller, &request);
        let _retained = group.value.retain_events();
        let header = match self.count(&caller, &request).await {
            Ok(response) => response.header,
            Err(status) if is_unavailable(&status) => return Err(status),
            Err(status) => {
                let reason =
                    format!("rpc error: code = {:?} desc = {}", status.code(), status.message());
                return Ok(Creation { header: None, watcher: Err(reason) });
            }
        };
        let rejected = |reason: &str| Ok(Creation { header, watcher: Err(reason.to_owned()) });
        let start = match request.start_revision {
            ..0 => return rejected(etcd_grpc::statuses::compacted().message()),
            0 => header.unwrap_or_default().revision + 1,
            start => start,
        };
        if !contains(&request.key, &request.range_end, &request.key) {
            return rejected("mvcc: watcher range is empty");
        }
        group.value.source.restore_check.record_header(header.unwrap_or_default());
        let subscription = group.value.subscribe(start, &waker);
        // Otherwise a compaction right after the response could cancel the watcher.
        connected(subscription.watch()).await?;
        Ok(Creation { header, watcher: Ok(Watcher { request, subscription, group, waker }) })
    }

    /// Counts the watched keys, for the permission and the current revision. The read is
    /// linearizable if possible: a member that lags would start the watcher before its client's
    /// earlier writes.
    async fn count(
        &self,
        caller: &Caller,
        watch: &WatchCreateRequest,
    ) -> Result<RangeResponse, Status> {
        let (key, range_end) = (watch.key.clone(), watch.range_end.clone());
        let count = RangeRequest { key, range_end, count_only: true, ..RangeRequest::default() };
        let mut result = Err(etcd_grpc::statuses::timeout());
        for (serializable, limit) in [(false, QUORUM_TIMEOUT), (true, COUNT_TIMEOUT)] {
            if result.as_ref().is_err_and(is_unavailable) {
                let read = self.kv.read(caller, RangeRequest { serializable, ..count.clone() });
                result = timeout(limit, read).await.unwrap_or(result);
            }
        }
        decode(result?)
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
            WatchGroup::new(Source {
                upstream: self.upstream.clone(),
                calls: self.calls.clone(),
                all_bytes: self.all_bytes.clone(),
                metrics: self.metrics.clone(),
                namespace: self.kv.namespace.clone(),
                caller: caller.clone(),
                request: request.clone(),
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
/// resume after the revision of that response.
async fn connected(watch: &MemberWatch) -> Result<(), Status> {
    loop {
        let changed = watch.changed.notified();
        match &watch.log.lock().phase {
            Phase::Connecting => {}
            Phase::Failed(status) => return Err(status.clone()),
            _ => return Ok(()),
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
}

impl Watcher {
    /// The next response, or `None` if none is ready. The watcher's waker is woken when there may
    /// be another.
    pub(crate) fn next_response(&mut self) -> Result<Option<Response>, Status> {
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
                (Read::Lagged, _) => group.subscribe(next, &self.waker),
                // Only revisions that other watchers wanted are compacted.
                (_, Phase::Canceled(end)) if (1..=next).contains(&end.compact_revision) => {
                    group.subscribe(next, &self.waker)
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
