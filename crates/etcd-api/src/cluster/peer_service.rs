//! The Promotion service of the peer listener: other members forward promotions of learners to the
//! leader.

use std::sync::Arc;

use etcd_grpc::deadline::Deadline;
use etcd_membership::MemberId;
use etcd_proto::membershippb::promote_response::Outcome;
use etcd_proto::membershippb::promotion_server::Promotion;
use etcd_proto::membershippb::{PromoteRequest, PromoteResponse};
use tonic::{Request, Response, Status};

use crate::Error;
use crate::call::caller::{AUTHORIZATION, Caller};
use crate::call::limits::NO_LIMIT;
use crate::cluster::promotion::Promoter;
use crate::leader_link::LeaderLink;

/// Serves the promotions that followers forward.
pub(crate) struct PromotionService {
    pub(super) leader_link: Arc<LeaderLink>,
    pub(super) promoter: Arc<Promoter>,
}

#[tonic::async_trait]
impl Promotion for PromotionService {
    async fn promote(
        &self,
        request: Request<PromoteRequest>,
    ) -> Result<Response<PromoteResponse>, Status> {
        self.leader_link.check_cluster(&request)?;
        let deadline = Deadline::of(request.metadata(), NO_LIMIT);
        let caller = Caller::forwarded(request.metadata().get(AUTHORIZATION).cloned());
        let id = MemberId(request.into_inner().member_id);
        let outcome = match self.promoter.promote(&caller, id, deadline).await {
            Ok(()) => Outcome::Promoted,
            Err(Error::MemberNotFound) => Outcome::NotFound,
            Err(Error::MemberNotLearner) => Outcome::NotLearner,
            Err(Error::LearnerNotReady) => Outcome::NotReady,
            Err(error) => return Err(error.into()),
        };
        Ok(Response::new(PromoteResponse { outcome: outcome.into() }))
    }
}
