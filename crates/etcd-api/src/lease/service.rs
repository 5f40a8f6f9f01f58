//! The service Lease.

use std::sync::Arc;

use etcd_apply::{CommandResponse, LEASE_COST};
use etcd_proto::etcdserverpb::lease_server::Lease;
use etcd_proto::etcdserverpb::{
    InternalRaftRequest, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use tonic::{Request, Response, Status, Streaming};

use crate::admission::accounting::holding;
use crate::call::caller::Caller;
use crate::call::span_attributes;
use crate::grpc::deadline::Deadline;
use crate::lease::keep_alive_stream::{self, Responses};
use crate::proposal::command::EncodedCommand;
use crate::{Api, Error};

/// The time to live in the response for a lease that does not exist.
const NO_TTL: i64 = -1;
/// The memory of a lease while all are listed.
const LISTED_LEASE_BYTES: usize = 40;

pub(crate) struct LeaseService {
    api: Arc<Api>,
}

impl LeaseService {
    pub(crate) fn new(api: Arc<Api>) -> LeaseService {
        LeaseService { api }
    }

    fn deadline<T>(&self, request: &Request<T>) -> Deadline {
        Deadline::of(request.metadata(), self.api.limits.request_timeout)
    }
}

impl Api {
    /// Grants a lease. Chooses an id if the request has none, and raises a time to live below the minimum.
    pub(crate) async fn grant_lease(
        &self,
        caller: &Caller,
        mut request: LeaseGrantRequest,
        deadline: Deadline,
    ) -> Result<LeaseGrantResponse, Status> {
        self.throttle(caller, b"").await?;
        self.check_quota(LEASE_COST, caller, deadline).await?;
        self.permit_any_user(caller, deadline).await?;
        if request.id == 0 {
            request.id = self.leases.next_id();
        }
        let _step = self.step(caller, "lease_grant", || span_attributes::lease_grant(&request));
        request.ttl = request.ttl.max(self.leases.min_ttl_seconds());
        let lease_grant = Some(request);
        let command =
            EncodedCommand::of(&InternalRaftRequest { lease_grant, ..Default::default() });
        let (answer, _) = self.propose_for(caller, command, &deadline).await?;
        let CommandResponse::LeaseGrant(mut response) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        self.record_cost(caller, "LeaseGrant", b"", 0);
        response.header = self.complete_header(response.header);
        Ok(response)
    }
}

#[tonic::async_trait]
impl Lease for LeaseService {
    type LeaseKeepAliveStream = Responses;

    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        let deadline = self.deadline(&request);
        let (caller, request) = Caller::split(request);
        let response = self.api.grant_lease(&caller, request, deadline).await?;
        Ok(Response::new(response))
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        let deadline = self.deadline(&request);
        let (caller, request) = Caller::split(request);
        let _step = self.api.step(&caller, "lease_revoke", || span_attributes::lease(request.id));
        self.api.permit_any_user(&caller, deadline).await?;
        let lease_revoke = Some(request);
        let command =
            EncodedCommand::of(&InternalRaftRequest { lease_revoke, ..Default::default() });
        let (answer, _) = self.api.propose_for(&caller, command, &deadline).await?;
        let CommandResponse::LeaseRevoke(mut response) = answer else {
            return Err(Error::unexpected_reply().into());
        };
        response.header = self.api.complete_header(response.header);
        Ok(Response::new(response))
    }

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Responses>, Status> {
        let cancellation = self.api.cancellation(request.metadata().as_ref());
        let (caller, requests) = Caller::split(request);
        let responses =
            keep_alive_stream::responses(self.api.clone(), caller, requests, cancellation);
        Ok(Response::new(responses))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let deadline = self.deadline(&request);
        let (caller, request) = Caller::split(request);
        let identity = self.api.permit_any_user(&caller, deadline).await?;
        let id = request.id;
        let memory = self.api.reserve_lease_keys(&caller, &request).await?;
        let known = self.api.lease_time_to_live(request, deadline.at).await?;
        // The leader's keys are the newest, so the caller needs the right to read those.
        let keys = known.as_ref().map_or(&[][..], |response| &response.keys[..]);
        if !keys.is_empty() {
            self.api.views.check_lease_keys(&identity, keys).map_err(Error::from)?;
        }
        let mut response = known.unwrap_or_else(|| LeaseTimeToLiveResponse {
            id,
            ttl: NO_TTL,
            ..LeaseTimeToLiveResponse::default()
        });
        response.header = Some(self.api.header(self.api.views.mvcc.revision()));
        Ok(holding(response, memory))
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        let deadline = self.deadline(&request);
        let (caller, _) = Caller::split(request);
        let identity = self.api.permit_any_user(&caller, deadline).await?;
        let views = self.api.views.clone();
        let memory =
            self.api.reserve_whole(&caller, views.lessor.count() * LISTED_LEASE_BYTES).await?;
        // There may be a million leases.
        let ids = tokio::task::spawn_blocking(move || {
            if views.auth.is_enabled() {
                views.check_leases(&identity)?;
            }
            Ok::<_, Error>(views.lessor.ids())
        });
        let ids = ids.await.map_err(|_| Error::Stopped)??;
        let response = LeaseLeasesResponse {
            header: Some(self.api.header(self.api.views.mvcc.revision())),
            leases: ids.into_iter().map(|id| LeaseStatus { id }).collect(),
        };
        Ok(holding(response, memory))
    }
}
