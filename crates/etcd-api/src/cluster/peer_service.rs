//! The Promotion service of the peer listener: other members forward promotions of learners to the
//! leader.

use std::sync::Arc;

use etcd_membership::MemberId;
use etcd_proto::membershippb::promote_response::Outcome;
use etcd_proto::membershippb::promotion_server::Promotion;
use etcd_proto::membershippb::{PromoteRequest, PromoteResponse};
use tonic::{Request, Response, Status};

use crate::call::caller::{AUTHORIZATION, Caller};
use crate::grpc::deadline::Deadline;
use crate::lease::peer_service::check_cluster;
use crate::state::limits::NO_LIMIT;
use crate::{Api, Error};

pub(crate) struct PromotionService {
    pub(crate) api: Arc<Api>,
}

#[tonic::async_trait]
impl Promotion for PromotionService {
    async fn promote(
        &self,
        request: Request<PromoteRequest>,
    ) -> Result<Response<PromoteResponse>, Status> {
        check_cluster(&self.api, &request)?;
        let deadline = Deadline::of(request.metadata(), NO_LIMIT);
        let caller = Caller::forwarded(request.metadata().get(AUTHORIZATION).cloned());
        let id = MemberId(request.into_inner().member_id);
        let outcome = match self.api.promote(&caller, id, deadline).await {
            Ok(()) => Outcome::Promoted,
            Err(Error::MemberNotFound) => Outcome::NotFound,
            Err(Error::MemberNotLearner) => Outcome::NotLearner,
            Err(Error::LearnerNotReady) => Outcome::NotReady,
            Err(error) => return Err(error.into()),
        };
        Ok(Response::new(PromoteResponse { outcome: outcome.into() }))
    }
}
