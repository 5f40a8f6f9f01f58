//! Creates and cancels the watchers of a call, also when their client loses a permission.

use etcd_budget::Pool;
use etcd_grpc::client_library::{
    is_python, resumes_from_created, revision_before_start, status_for_revocation,
};
use etcd_grpc::future_watchers::{cancellation, is_beyond_recovery};
use etcd_grpc::statuses::TOO_MANY_WATCHERS;
use etcd_input::quote;
use etcd_mvcc::KeyRange;
use etcd_proto::etcdserverpb::watch_create_request::FilterType;
use etcd_proto::etcdserverpb::{WatchCreateRequest, WatchResponse};
use etcd_watch::{Created, Filter, Interest};
use tonic::Status;

use super::future_watchers::StartRevisions;
use super::{NO_WATCHER, Progress, WATCHER_BYTES, WatchCall, WatchOptions};
use crate::Error;
use crate::authorization::authorizer::is_below_floor;
use crate::call::span_attributes;
use crate::watch::permit::Rejection;

/// The message with which a stream ends after a change of its user's password.
const PASSWORD_REPLACED: &str = "etcdserver: the password of this stream's user has changed";
/// A watcher that starts here gets no event and no progress, but keeps its id until it is canceled.
const NEVER: i64 = i64::MAX;

impl WatchCall {
    pub(super) async fn create(&mut self, mut request: WatchCreateRequest) {
        self.translate(&mut request);
        let traced = self.caller.traced();
        let attributes = traced.map(|_| span_attributes::watch(&request));
        let options = WatchOptions {
            previous: request.prev_kv,
            fragments: request.fragment,
            progress: if request.progress_notify { Progress::Due } else { Progress::Unwanted },
            bytes: WATCHER_BYTES + request.key.len() + request.range_end.len(),
            floor: 0,
            _counted: None,
        };
        let start = request.start_revision;
        let (Created { id, revision }, floor) = match self.create_watcher(request).await {
            Ok(created) => created,
            Err(rejection) => return self.reject(rejection),
        };
        self.watcher_memory.resize(self.watcher_memory.bytes() + options.bytes);
        self.watchers
            .insert(id, WatchOptions { floor, _counted: self.caller.count_watcher(), ..options });
        let traced = self.caller.traced().zip(attributes);
        let step = traced.map(|(call, attributes)| call.long_step("watch", attributes));
        self.steps.extend(step.map(|step| (id, step)));
        let shown_revision = match resumes_from_created(self.caller.metadata().as_ref()) {
            true => revision_before_start(start, revision),
            false => revision,
        };
        self.send(WatchResponse { watch_id: id, created: true, ..self.response(shown_revision) });
        if is_below_floor(start, floor) {
            self.send_compacted(id, floor.max(self.service.views.mvcc.compact_revision()));
        } else if (1..=revision).contains(&start) {
            self.unserved.insert(id, start);
        } else if is_beyond_recovery(start, self.service.headers.header(revision)) {
            self.future_watchers.add(id, start);
        }
    }

    /// Gives a request its real keys. As in etcd, an empty key stands for the least one.
    fn translate(&self, request: &mut WatchCreateRequest) {
        if request.key.is_empty() {
            request.key = b"\0"[..].into();
        }
        if let Some(scope) = self.caller.cut() {
            scope.namespace.prefix_range(&mut request.key, &mut request.range_end);
        }
    }

    /// Tells a watcher that it starts below the store's compaction, or below the floor of its keyspace.
    pub(super) fn send_compacted(&mut self, watch_id: i64, compact_revision: i64) {
        // The revision is left out here, and only here (behaviour of etcd 3.7.5).
        self.send(WatchResponse { watch_id, canceled: true, compact_revision, ..self.response(0) });
    }

    /// Responds as if it had created a watcher, if the caller has the permission. It takes no room.
    pub(super) async fn check(&mut self, mut request: WatchCreateRequest) {
        self.translate(&mut request);
        let WatchCreateRequest { key, range_end, watch_id, .. } = request;
        let permit =
            self.permit.authorize(&self.service.authorizer, &self.caller, &key, &range_end);
        if let Err(rejection) = permit.await {
            return self.reject(rejection);
        }
        let response = self.response(self.service.views.mvcc.revision());
        self.send(WatchResponse { watch_id, created: true, ..response });
    }

    fn reject(&mut self, rejection: Rejection) {
        match rejection {
            Rejection::Call(status) => self.end = Some(status),
            Rejection::Watcher(reason)
                if reason.starts_with(TOO_MANY_WATCHERS)
                    && is_python(self.caller.metadata().as_ref()) =>
            {
                self.end = Some(Status::unavailable(reason));
            }
            Rejection::Watcher(cancel_reason) => self.send(WatchResponse {
                watch_id: NO_WATCHER,
                created: true,
                canceled: true,
                cancel_reason,
                ..self.response(self.service.views.mvcc.revision())
            }),
        }
    }

    /// Creates a watcher, and also returns the floor of its keyspace. The checks have etcd's order.
    async fn create_watcher(
        &mut self,
        mut request: WatchCreateRequest,
    ) -> Result<(Created, i64), Rejection> {
        if request.start_revision < 0 {
            return Err(Rejection::Watcher(Error::Compacted.to_string()));
        }
        let authorizer = &self.service.authorizer;
        self.permit.authorize(authorizer, &self.caller, &request.key, &request.range_end).await?;
        let floor = self.permit.floor(authorizer);
        if is_below_floor(request.start_revision, floor) {
            request.start_revision = NEVER;
        } else if request.start_revision == floor
            && self.permit.is_create_revision(authorizer, floor)
        {
            // The events of that revision may be those of an earlier tenant.
            request.start_revision += 1;
        }
        Ok((self.add_to_stream(request).map_err(Rejection::Watcher)?, floor))
    }

    /// Creates a permitted watcher, or returns why it is rejected.
    fn add_to_stream(&mut self, request: WatchCreateRequest) -> Result<Created, String> {
        let WatchCreateRequest { key, range_end, start_revision, filters, watch_id, .. } = request;
        let budget = self.service.admission.budget();
        if self.service.views.hub.metrics().watchers.get() >= budget.options().max_watchers as u64 {
            budget.report(Pool::Watchers.name(), &self.client);
            return Err(TOO_MANY_WATCHERS.to_owned());
        }
        if self.is_shared && self.lacks_memory_for(key.len() + range_end.len()) {
            budget.report(Pool::Watchers.name(), &self.client);
            return Err(etcd_budget::Error::Exhausted.to_string());
        }
        if let Err(limit) = self.share.add() {
            budget.report("user-watchers", &self.client);
            let user = &self.client.user;
            return Err(format!(
                "{TOO_MANY_WATCHERS}: user {} has max-watchers {limit}",
                quote(user)
            ));
        }
        self.service.admission.record_usage(&self.caller, "Watch", &key, WATCHER_BYTES);
        let has_filter = |kind: FilterType| filters.contains(&(kind as i32));
        let filter = Filter {
            no_puts: has_filter(FilterType::Noput),
            no_deletes: has_filter(FilterType::Nodelete),
        };
        let range = KeyRange::new(key, range_end);
        let interest = Interest { range, start_revision, filter };
        let created = self.stream.watch(watch_id, interest);
        created.inspect_err(|_| self.share.remove(1)).map_err(|error| error.to_string())
    }

    /// Cancels watchers whose client has lost the permission to read their keys, with the reason
    /// that would reject a new watcher. Ends the call if the client's password was replaced: a client that has the new
    /// one logs in again, and resumes. etcd lets all such watchers continue. The call also ends if its keyspace has
    /// changed or was closed.
    pub(super) async fn reauthorize(&mut self) {
        let authorizer = &self.service.authorizer;
        if !self.permit.is_outdated(authorizer) {
            return;
        }
        self.permit.mark_checked(authorizer);
        let ids = Vec::from_iter(self.watchers.keys().copied());
        if self.permit.is_password_replaced(authorizer) {
            for id in ids {
                self.remove(id);
            }
            self.end = Some(Status::unavailable(PASSWORD_REPLACED));
            return;
        }
        for id in ids {
            let Some(range) = self.stream.range(id) else { continue };
            let check = self.permit.reauthorize(&self.service.authorizer, &self.caller, range);
            // Boxed: it is rare, and would make the future of every response larger.
            let Err(rejection) = Box::pin(check).await else { continue };
            match (rejection, status_for_revocation(self.caller.metadata().as_ref())) {
                (Rejection::Call(status), _) | (Rejection::Watcher(_), Some(status)) => {
                    self.remove(id);
                    self.end = Some(status);
                }
                (Rejection::Watcher(reason), None) => self.cancel(id, reason),
            }
        }
    }

    /// Cancels those of the watchers that still start in the future after a read index.
    pub(super) fn cancel_beyond_recovery(&mut self, checked: StartRevisions) {
        let header = self.service.headers.header(self.service.views.mvcc.revision());
        for (id, start) in checked {
            if is_beyond_recovery(start, header) {
                self.remove(id);
                self.send(cancellation(id, header));
            }
        }
    }

    /// Cancels a watcher. An unknown id gets no response, as in etcd.
    pub(super) fn cancel(&mut self, id: i64, cancel_reason: String) {
        if let Some(revision) = self.remove(id) {
            let response = self.response(revision);
            self.send(WatchResponse { watch_id: id, canceled: true, cancel_reason, ..response });
        }
    }

    /// Ends a watcher without a response. Returns the store's revision, if there was such a watcher.
    fn remove(&mut self, id: i64) -> Option<i64> {
        let revision = self.stream.cancel(id)?;
        let freed = self.watchers.remove(&id).map_or(0, |options| options.bytes);
        self.watcher_memory.resize(self.watcher_memory.bytes() - freed);
        self.share.remove(1);
        self.future_watchers.remove(id);
        self.steps.remove(&id);
        self.unserved.remove(&id);
        Some(revision)
    }
}
