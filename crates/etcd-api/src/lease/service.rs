//! The service Lease.

use std::sync::Arc;

use etcd_apply::{CommandResponse, Reply, Views};
use etcd_auth::{Identity, lease_owner};
use etcd_budget::Reservation;
use etcd_grpc::deadline::Deadline;
use etcd_membership::MemberId;
use etcd_proto::etcdserverpb::{
    InternalRaftRequest, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use etcd_raft::RaftInternals;
use etcd_spans::Step;
use tonic::{Request, Response, Status, Streaming};

use crate::admission::accounting::{Admission, holding};
use crate::authorization::authorizer::Authorizer;
use crate::call::caller::Caller;
use crate::call::request_stats::RequestSummary;
use crate::call::require_leader::Cancellation;
use crate::call::response_header::ResponseHeaders;
use crate::call::span_attributes;
use crate::lease::keep_alive_stream;
use crate::lease::keep_alive_stream::{KeepAliveHandler, Responses};
use crate::lease::owners;
use crate::lease::time_to_live::TtlReader;
use crate::pipeline::room::Stored;
use crate::pipeline::{Admissible, Pipeline};
use crate::proposal::client_writes::ClientWrites;
use crate::proposal::command::EncodedCommand;
use crate::{Error, Leases, Limits, Stopping};

/// The time to live in the response for a lease that does not exist.
const NO_TTL: i64 = -1;
/// The memory of a lease while all are listed.
const LISTED_LEASE_BYTES: usize = 40;

/// Serves Lease.
pub(crate) struct LeaseService {
    pub(super) raft: RaftInternals<Reply>,
    pub(super) views: Views,
    pub(super) limits: Limits,
    pub(super) leases: Leases,
    pub(super) stopping: Stopping,
    pub(super) headers: Arc<ResponseHeaders>,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) admission: Arc<Admission>,
    pub(super) pipeline: Pipeline,
    pub(super) writer: Arc<ClientWrites>,
    pub(super) ttl_reader: Arc<TtlReader>,
    pub(super) keep_alives: Arc<KeepAliveHandler>,
}

impl LeaseService {
    /// Grants a lease. Chooses an id if the request has none, and raises a time to live below the minimum.
    pub(crate) async fn grant_lease(
        &self,
        caller: &Caller,
        mut request: LeaseGrantRequest,
        deadline: Deadline,
    ) -> Result<LeaseGrantResponse, Status> {
        self.pipeline.admit(caller, &request).await?;
        let identity = self.authorizer.permit_any_user(caller, deadline).await?;
        owners::check_room(&self.views, &identity)
            .inspect_err(|it| self.note_refusal(caller, it))?;
        if request.id == 0 {
            request.id = self.leases.next_id();
        }
        let _step = caller.step("lease_grant", || span_attributes::lease_grant(&request));
        request.ttl = request.ttl.max(self.leases.min_ttl_seconds());
        let lease_grant = Some(request);
        let command =
            EncodedCommand::of(&InternalRaftRequest { lease_grant, ..Default::default() });
        let proposed = self.writer.propose_for(caller, command, &deadline).await;
        let (answer, _) = proposed.inspect_err(|error| self.note_refusal(caller, error))?;
        let CommandResponse::LeaseGrant(mut response) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        caller.count_lease();
        self.admission.record_cost(caller, "LeaseGrant", b"", 0);
        response.header = self.headers.complete_header(response.header);
        Ok(response)
    }

    /// A grant that a tenant's limit refuses counts against its rate, since it may have cost a log entry.
    fn note_refusal(&self, caller: &Caller, error: &Error) {
        if matches!(error, Error::TooManyLeases(_)) {
            self.admission.budget().report("max-leases", &self.admission.client(caller));
            self.admission.record_cost(caller, "Refused", b"", 0);
        }
    }

    fn deadline<T>(&self, request: &Request<T>) -> Deadline {
        Deadline::of(request.metadata(), self.limits.request_timeout)
    }

    pub(crate) async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let deadline = self.deadline(&request);
        let (caller, request) = Caller::split(request);
        let response = self.grant_lease(&caller, request, deadline).await?;
        Ok(Response::new(response))
    }

    pub(crate) async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let deadline = self.deadline(&request);
        let (caller, request) = Caller::split(request);
        let _step = caller.step("lease_revoke", || span_attributes::lease(request.id));
        self.authorizer.permit_any_user(&caller, deadline).await?;
        caller.audit(|call| call.note_lease_keys(|| self.views.lessor.keys(request.id)));
        let lease_revoke = Some(request);
        let command =
            EncodedCommand::of(&InternalRaftRequest { lease_revoke, ..Default::default() });
        let (answer, _) = self.writer.propose_for(&caller, command, &deadline).await?;
        let CommandResponse::LeaseRevoke(mut response) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        response.header = self.headers.complete_header(response.header);
        Ok(Response::new(response))
    }

    pub(crate) async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Responses>, Status> {
        let cancellation =
            Cancellation::new(&self.stopping, &self.raft, request.metadata().as_ref());
        let (caller, requests) = Caller::split(request);
        let responses =
            keep_alive_stream::responses(self.keep_alives.clone(), caller, requests, cancellation);
        Ok(Response::new(responses))
    }

    pub(crate) async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let deadline = self.deadline(&request);
        let (caller, request) = Caller::split(request);
        let identity = self.authorizer.permit_any_user(&caller, deadline).await?;
        self.authorizer.check_keyspace(&identity).map_err(Error::from)?;
        let id = request.id;
        let (known, memory) = self.visible_lease(&caller, &identity, request, deadline).await?;
        let mut response = known.unwrap_or_else(|| LeaseTimeToLiveResponse {
            id,
            ttl: NO_TTL,
            ..LeaseTimeToLiveResponse::default()
        });
        response.header = Some(self.headers.header(self.views.mvcc.revision()));
        Ok(holding(response, memory))
    }

    /// The time to live of a lease, unless the caller may not know of it, and the memory of its keys.
    async fn visible_lease(
        &self,
        caller: &Caller,
        identity: &Identity,
        request: LeaseTimeToLiveRequest,
        deadline: Deadline,
    ) -> Result<(Option<LeaseTimeToLiveResponse>, Option<Reservation>), Error> {
        let id = request.id;
        if owners::is_outside_keyspace(&self.authorizer, identity, id, deadline).await? {
            return Ok((None, None));
        }
        let memory = self.admission.reserve_lease_keys(caller, &request).await?;
        let known = self.ttl_reader.time_to_live_from_leader(request, deadline.at).await?;
        if caller.scope().is_some() {
            // The translation drops the keys of others, which root may have attached.
            caller.check_keyspace(&self.views.auth.newest(), identity)?;
            return Ok((known, memory));
        }
        let is_hidden = owners::is_hidden(&self.authorizer, identity, id, deadline).await?;
        let known = known.filter(|_| !is_hidden);
        // The leader's keys are the newest, so the caller needs the right to read those.
        let keys = known.as_ref().map_or(&[][..], |response| &response.keys[..]);
        if !keys.is_empty() {
            let check = |user: &_| self.views.check_lease_keys(user, keys);
            self.authorizer.check_as(caller, identity, check)?;
        }
        Ok((known, memory))
    }

    pub(crate) async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        let deadline = self.deadline(&request);
        let (caller, _) = Caller::split(request);
        let identity = self.authorizer.permit_any_user(&caller, deadline).await?;
        self.authorizer.check_keyspace(&identity).map_err(Error::from)?;
        let views = self.views.clone();
        let count = match caller.scope() {
            Some(scope) => views.lessor.count_owned_by(&lease_owner(&scope.prefix)) as usize,
            None => views.lessor.count(),
        };
        let memory = self.admission.reserve_whole(&caller, count * LISTED_LEASE_BYTES).await?;
        let authorizer = self.authorizer.clone();
        // There may be a million leases.
        let ids = tokio::task::spawn_blocking(move || {
            authorizer.check_as(&caller, &identity, |user| views.list_leases(user))
        });
        let ids = ids.await.map_err(|_| Error::Stopped)??;
        let response = LeaseLeasesResponse {
            header: Some(self.headers.header(self.views.mvcc.revision())),
            leases: ids.into_iter().map(|id| LeaseStatus { id }).collect(),
        };
        Ok(holding(response, memory))
    }
}

impl<'c> Admissible<'c> for &LeaseGrantRequest {
    fn rated_key(&self) -> Option<&[u8]> {
        Some(b"")
    }

    fn response_bound(&self, _: &Views, _: &str) -> Option<usize> {
        Some(0)
    }

    fn summary(&mut self) -> Option<(&'static str, RequestSummary<'c>)> {
        None
    }

    fn stored(&self) -> Stored<'_> {
        Stored::Lease
    }

    fn check(&self, _: &Views, _: MemberId) -> Result<(), Error> {
        Ok(())
    }

    fn span(&self, _: &Caller) -> Option<Step> {
        // The span begins once the lease has its id.
        None
    }
}
