//! Asks the leader to promote a learner.

use std::sync::Arc;

use etcd_membership::{Member, MemberId};
use etcd_proto::membershippb::PromoteRequest;
use etcd_proto::membershippb::promote_response::Outcome;
use etcd_proto::membershippb::promotion_client::PromotionClient;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use crate::Error;
use crate::call::caller::{AUTHORIZATION, Caller};
use crate::leader_link::LeaderLink;

/// Forwards promotions to the leader.
pub(crate) struct PromotionForwarder {
    pub(super) leader_link: Arc<LeaderLink>,
}

impl PromotionForwarder {
    /// Asks the leader to promote a learner, as the user of the caller's token. Returns `None` if
    /// the request should be repeated.
    pub(crate) async fn request_promotion(
        &self,
        leader: &Member,
        caller: &Caller,
        id: MemberId,
        until: Instant,
    ) -> Option<Result<(), Error>> {
        match self.send_promotion(leader, caller, id, until).await {
            Ok(Outcome::Promoted) => Some(Ok(())),
            Ok(Outcome::NotFound) => Some(Err(Error::MemberNotFound)),
            Ok(Outcome::NotLearner) => Some(Err(Error::MemberNotLearner)),
            Ok(Outcome::NotReady) => Some(Err(Error::LearnerNotReady)),
            Ok(Outcome::Unknown) => None,
            Err(status) => {
                tracing::warn!(%status, leader = %leader.id, "the leader refused a promotion");
                None
            }
        }
    }

    async fn send_promotion(
        &self,
        leader: &Member,
        caller: &Caller,
        id: MemberId,
        until: Instant,
    ) -> Result<Outcome, Status> {
        let channel = self.leader_link.new_channel(leader).map_err(Status::unavailable)?;
        let mut request = self.leader_link.peer_request(PromoteRequest { member_id: id.0 });
        if let Some(token) = caller.token().and_then(|token| token.parse().ok()) {
            request.metadata_mut().insert(AUTHORIZATION, token);
        }
        let mut client = PromotionClient::new(channel);
        let response = timeout_at(until, client.promote(request)).await;
        let response = response.map_err(|_| Status::from(Error::Timeout))??;
        Ok(response.into_inner().outcome())
    }
}

/// The text of an error in etcd's metric of failed promotions.
pub(crate) fn failure_reason(error: &Error) -> String {
    use etcd_membership::Error as E;
    match error {
        Error::MemberNotFound => E::IdNotFound.to_string(),
        Error::MemberNotLearner => E::NotLearner.to_string(),
        error => error.to_string(),
    }
}
