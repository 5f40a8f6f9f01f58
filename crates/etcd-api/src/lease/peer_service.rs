//! The service Leader of the peer listener: followers forward questions about leases to it.

use std::sync::Arc;

use etcd_proto::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use etcd_proto::leasepb::leader_server::Leader;
use etcd_proto::leasepb::{
    LeaseInternalRequest, LeaseInternalResponse, RenewAllRequest, RenewAllResponse,
};
use tokio::sync::Mutex;
use tonic::{Request, Response, Status};

use crate::Error;
use crate::admission::accounting::{Admission, holding};
use crate::call::caller::Caller;
use crate::leader_link::LeaderLink;
use crate::lease::renewal::Renewer;
use crate::lease::time_to_live::{LeaseReply, TtlReader};

/// Answers the questions of followers about leases.
pub(crate) struct LeaderService {
    pub(super) admission: Arc<Admission>,
    pub(super) leader_link: Arc<LeaderLink>,
    pub(super) ttl_reader: Arc<TtlReader>,
    pub(super) renewer: Arc<Renewer>,
    /// Lets one large response be encoded at a time.
    pub(super) encoding: Mutex<()>,
}

#[tonic::async_trait]
impl Leader for LeaderService {
    async fn renew(
        &self,
        request: Request<LeaseKeepAliveRequest>,
    ) -> Result<Response<LeaseKeepAliveResponse>, Status> {
        self.leader_link.check_cluster(&request)?;
        let id = request.into_inner().id;
        let ttl = match self.renewer.renew_lease_locally(id).await? {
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
        self.leader_link.check_cluster(&request)?;
        match self.renewer.renew_leases_locally(&request.into_inner().ids).await {
            LeaseReply::Found(ttls) => Ok(Response::new(RenewAllResponse { ttls })),
            LeaseReply::NotFound | LeaseReply::NotPrimary => Err(Error::NotLeader.into()),
        }
    }

    async fn time_to_live(
        &self,
        request: Request<LeaseInternalRequest>,
    ) -> Result<Response<LeaseInternalResponse>, Status> {
        self.leader_link.check_cluster(&request)?;
        let (caller, request) = Caller::split(request);
        let request = request.lease_time_to_live_request.unwrap_or_default();
        let memory = self.admission.reserve_lease_keys(&caller, &request).await?;
        let lease_time_to_live_response =
            match self.ttl_reader.lease_time_to_live_locally(&request).await? {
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
