//! The Promotion service of the peer listener: other members forward promotions of learners to the
//! leader.

use std::sync::Arc;

use etcd_grpc::deadline::Deadline;
use etcd_membership::MemberId;
use etcd_proto::membershippb::promote_response::Outcome;
use etcd_proto::membershippb::promotion_server::Promotion;
use etcd_proto::membershippb::{PromoteRequest, PromoteResponse};
use tonic::{Request, Response, Status};

use crate::call::caller::{AUTHORIZATION, Caller};
use crate::cluster::promotion::Promoter;
use crate::leader_link::LeaderLink;
use crate::state::limits::NO_LIMIT;
use crate::{Api, Error};

/// Serves the promotions that followers forward.
pub(crate) struct PromotionService {
    leader_link: Arc<LeaderLink>,
    promoter: Arc<Promoter>,
}

impl PromotionService {
    pub(crate) fn new(api: &Api) -> Arc<PromotionService> {
        Arc::new(PromotionService {
            leader_link: LeaderLink::new(api),
            promoter: Promoter::new(api),
        })
    }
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
