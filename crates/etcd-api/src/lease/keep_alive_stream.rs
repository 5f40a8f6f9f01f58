//! One call of LeaseKeepAlive: renews leases, and responds in the order of the requests.

use std::pin::Pin;
use std::sync::Arc;

use etcd_apply::Views;
use etcd_auth::Identity;
use etcd_budget::{Pool, Reservation};
use etcd_grpc::status_compat;
use etcd_grpc::status_compat::is_failure;
use etcd_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use futures_util::future::FutureExt as _;
use futures_util::stream;
use tokio_stream::Stream;
use tonic::{Status, Streaming};

use crate::admission::accounting::Admission;
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::read_index::make_linearizable;
use crate::call::request_metrics::ClientStream;
use crate::call::require_leader::Cancellation;
use crate::call::response_header::ResponseHeaders;
use crate::call::span_attributes;
use crate::lease::owners;
use crate::lease::renewal::Renewer;
use crate::lease::renewal_queue::OrderedRenewals;
use crate::{Error, Limits, Metrics};

/// The most renewals of a stream in progress. Each waits for the leader and its quorum, and a client may have
/// a hundred thousand leases.
const MAX_RENEWALS: usize = 1024;
/// A stream may have this many renewals in progress without a reservation.
const UNRESERVED_RENEWALS: usize = 64;
/// The memory of a renewal: its future, and its place in the queue for the leader.
const RENEWAL_BYTES: usize = 1 << 10;

/// The text that ends a stream when the member stops. etcd's Go client repeats a single renewal at another member
/// only after a text that is not in its table of errors.
const STOPPING: &str = "etcdserver: server stopped; renew at another member";

/// The responses of a call.
pub(crate) type Responses =
    Pin<Box<dyn Stream<Item = Result<LeaseKeepAliveResponse, Status>> + Send>>;

/// What all calls of LeaseKeepAlive share.
pub(crate) struct KeepAliveHandler {
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) metrics: Metrics,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) admission: Arc<Admission>,
    pub(super) renewer: Arc<Renewer>,
}

/// What the renewals of a stream share. They do not clone the service, whose reference count all threads write to.
struct Shared {
    keep_alives: Arc<KeepAliveHandler>,
    caller: Caller,
}

struct KeepAliveStream {
    shared: Arc<Shared>,
    /// `None` when the client has closed its side.
    requests: Option<Streaming<LeaseKeepAliveRequest>>,
    /// The error that ended the requests. It is sent after the responses to all of them.
    failure: Option<Status>,
    renewals: OrderedRenewals,
    /// Set while more than a few renewals are in progress.
    memory: Option<Reservation>,
    cancellation: Cancellation,
}

/// Renews a lease for each request, as fast as the client reads the responses. The stream ends with the
/// requests, or with the first renewal that fails.
pub(crate) fn responses(
    keep_alives: Arc<KeepAliveHandler>,
    caller: Caller,
    requests: Streaming<LeaseKeepAliveRequest>,
    cancellation: Cancellation,
) -> Responses {
    // Boxed, since `unfold` moves it with every response.
    let keep_alive = Box::new(KeepAliveStream {
        shared: Arc::new(Shared { keep_alives, caller }),
        requests: Some(requests),
        failure: None,
        renewals: OrderedRenewals::default(),
        memory: None,
        cancellation,
    });
    Box::pin(stream::unfold(Some(keep_alive), async |keep_alive| {
        let mut keep_alive = keep_alive?;
        match keep_alive.next().await {
            Ok(Some(response)) => Some((Ok(response), Some(keep_alive))),
            Ok(None) => None,
            Err(status) => Some((Err(status), None)),
        }
    }))
}

impl KeepAliveStream {
    /// The next response; `None` when the client has closed its side and has all responses.
    async fn next(&mut self) -> Result<Option<LeaseKeepAliveResponse>, Status> {
        loop {
            if self.requests.is_none() && self.renewals.is_empty() {
                return self.failure.take().map_or(Ok(None), Err);
            }
            let has_room = self.has_room();
            tokio::select! {
                // The busiest branch comes first, so the others are polled only when the stream has to wait.
                biased;
                Some(response) = self.renewals.next() => return response.map(Some),
                received = received(&mut self.requests), if has_room && self.requests.is_some() => {
                    self.take(received);
                }
                error = &mut self.cancellation => return Err(match error {
                    Error::Stopped => Status::unavailable(STOPPING),
                    error => error.into(),
                }),
            }
        }
    }

    /// Whether another renewal may begin. Without memory a stream is slower, but goes on.
    fn has_room(&mut self) -> bool {
        let renewals = self.renewals.len();
        if renewals == 0 {
            self.memory = None;
        }
        if !(UNRESERVED_RENEWALS..MAX_RENEWALS).contains(&renewals) {
            return renewals < UNRESERVED_RENEWALS;
        }
        let Shared { keep_alives, caller } = &*self.shared;
        let new = || {
            keep_alives
                .admission
                .budget()
                .reservation(Pool::Streams, keep_alives.admission.client(caller))
        };
        let (memory, bytes) = (self.memory.get_or_insert_with(new), renewals * RENEWAL_BYTES);
        bytes < memory.bytes() || memory.try_resize(2 * bytes)
    }

    fn begin_renewal(&mut self, id: i64) {
        let (shared, is_lone) = (self.shared.clone(), self.renewals.is_empty());
        self.renewals.push(
            async move { Ok(renew(&shared.keep_alives, &shared.caller, id, is_lone).await?) }
                .boxed(),
        );
    }

    fn take(&mut self, received: Result<Option<LeaseKeepAliveRequest>, Status>) {
        match received {
            Ok(Some(request)) => self.begin_renewal(request.id),
            Ok(None) => self.requests = None,
            Err(status) => {
                if is_failure(&status) {
                    self.shared
                        .keep_alives
                        .metrics
                        .requests()
                        .count_failed_stream(ClientStream::KeepAlive);
                }
                self.requests = None;
                self.failure = Some(status);
            }
        }
    }
}

async fn received(
    requests: &mut Option<Streaming<LeaseKeepAliveRequest>>,
) -> Result<Option<LeaseKeepAliveRequest>, Status> {
    match requests {
        Some(requests) => requests.message().await.map_err(status_compat::convert_stream_status),
        None => Ok(None),
    }
}

async fn renew(
    keep_alives: &KeepAliveHandler,
    caller: &Caller,
    id: i64,
    is_lone: bool,
) -> Result<LeaseKeepAliveResponse, Error> {
    let _step = caller.step("lease_renew", || span_attributes::lease(id));
    // The revision is read before the renewal. Clients rely on the keys of the lease having existed at the
    // revision of the response.
    let header = Some(keep_alives.headers.header(keep_alives.views.mvcc.revision()));
    // Boxed, so that renewals without authentication allocate less.
    if keep_alives.views.auth.is_enabled() && !Box::pin(may_exist(keep_alives, caller, id)).await? {
        return Ok(LeaseKeepAliveResponse { header, id, ttl: 0 });
    }
    let ttl = match is_lone {
        true => keep_alives.renewer.renew_lone_lease(id).await?,
        false => keep_alives.renewer.renew_lease(id).await?,
    };
    Ok(LeaseKeepAliveResponse { header, id, ttl })
}

/// Checks that the caller may renew a lease. Returns false if its keyspace has no such lease.
async fn may_exist(
    keep_alives: &KeepAliveHandler,
    caller: &Caller,
    id: i64,
) -> Result<bool, Error> {
    let KeepAliveHandler { views, authorizer, limits, .. } = keep_alives;
    let deadline = caller.deadline(limits);
    let check = |views: &Views, who: &Identity| {
        views.check_authenticated(who)?;
        authorizer.check_keyspace(who)?;
        if who.keyspace.is_empty() { views.check_renewal(who, id) } else { Ok(()) }
    };
    let identity = match authorizer.permit(caller, deadline, check).await {
        // The caller may have seen a key of another user's lease that this member has not applied yet.
        Err(Error::PermissionDenied) if views.lessor.owner(id).is_some() => {
            make_linearizable(&authorizer.raft, deadline).await?;
            authorizer.permit(caller, deadline, check).await?
        }
        permitted => permitted?,
    };
    Ok(!owners::is_outside_keyspace(authorizer, &identity, id, deadline).await?)
}
