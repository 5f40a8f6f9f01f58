//! The service Leader of the peer listener: followers forward questions about leases to it.

use std::sync::Arc;

use etcd_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use etcd_proto::leasepb::leader_server::Leader;
use etcd_proto::leasepb::{
    LeaseInternalRequest, LeaseInternalResponse, RenewAllRequest, RenewAllResponse,
};
use tokio::sync::Mutex;
use tonic::{Request, Response, Status};

use crate::admission::accounting::holding;
use crate::call::caller::Caller;
use crate::lease::time_to_live::{CLUSTER, LeaseReply};
use crate::{Api, Error};

/// Refuses a request from a member of another cluster.
pub(crate) fn check_cluster<T>(api: &Api, request: &Request<T>) -> Result<(), Status> {
    let cluster = request.metadata().get(CLUSTER).and_then(|id| id.to_str().ok());
    match cluster == Some(&api.cluster_id.to_string()) {
        true => Ok(()),
        false => Err(Status::failed_precondition("cluster ID mismatch")),
    }
}

pub(crate) struct LeaderService {
    api: Arc<Api>,
    /// Held by the large response that is encoded next.
    encoding: Mutex<()>,
}

impl LeaderService {
    pub(crate) fn new(api: Arc<Api>) -> LeaderService {
        LeaderService { api, encoding: Mutex::default() }
    }
}

#[tonic::async_trait]
impl Leader for LeaderService {
    async fn renew(
        &self,
        request: Request<LeaseKeepAliveRequest>,
    ) -> Result<Response<LeaseKeepAliveResponse>, Status> {
        check_cluster(&self.api, &request)?;
        let id = request.into_inner().id;
        let ttl = match self.api.renew_lease_locally(id).await? {
            LeaseReply::Found(ttl_seconds) => ttl_seconds,
            LeaseReply::NotFound => 0,
            LeaseReply::NotPrimary => return Err(Error::NotLeader.into()),
        };
        Ok(Response::new(LeaseKeepAliveResponse { header: None, id, ttl }))
    }

    async fn renew_all(
        &self,
        request: Request<RenewAllRequest>,
    ) -> Result<Response<RenewAllResponse>, Status> {
        check_cluster(&self.api, &request)?;
        match self.api.renew_leases_locally(&request.into_inner().ids).await {
            LeaseReply::Found(ttls) => Ok(Response::new(RenewAllResponse { ttls })),
            LeaseReply::NotFound | LeaseReply::NotPrimary => Err(Error::NotLeader.into()),
        }
    }

    async fn time_to_live(
        &self,
        request: Request<LeaseInternalRequest>,
    ) -> Result<Response<LeaseInternalResponse>, Status> {
        check_cluster(&self.api, &request)?;
        let (caller, request) = Caller::split(request);
        let request = request.lease_time_to_live_request.unwrap_or_default();
        let memory = self.api.reserve_lease_keys(&caller, &request).await?;
        let lease_time_to_live_response =
            match self.api.lease_time_to_live_locally(&request).await? {
                LeaseReply::Found(response) => Some(response),
                LeaseReply::NotFound => None,
                LeaseReply::NotPrimary => return Err(Error::NotLeader.into()),
            };
        if memory.is_some() {
            // Responses are encoded on Raft's thread, so Raft must get a turn between two large ones.
            let _next = self.encoding.lock().await;
            tokio::task::yield_now().await;
        }
        Ok(holding(LeaseInternalResponse { lease_time_to_live_response }, memory))
    }
}
