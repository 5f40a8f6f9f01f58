//! Asks the leader to promote a learner.

use std::sync::Arc;

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use etcd_membership::{Member, MemberId};
use etcd_proto::membershippb::PromoteRequest;
use etcd_proto::membershippb::promote_response::Outcome;
use etcd_proto::membershippb::promotion_client::PromotionClient;
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Status};

use crate::call::caller::{AUTHORIZATION, Caller};
use crate::leader_link::LeaderLink;
use crate::{Error, Reconfiguration};

/// The path on the peer listener of members without the Promotion service. The id of the learner
/// follows in decimal.
const PATH: &str = "/members/promote/";

/// Forwards promotions to the leader.
pub(crate) struct PromotionForwarder {
    pub(super) reconfiguration: Reconfiguration,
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
            Err(status) if status.code() == Code::Unimplemented => {
                self.post_promotion(leader, caller, id, until).await
            }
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
        let channel = self.leader_link.connect(&leader.peer_urls).map_err(Status::unavailable)?;
        let mut request = self.leader_link.peer_request(PromoteRequest { member_id: id.0 });
        if let Some(token) = caller.token().and_then(|token| token.parse().ok()) {
            request.metadata_mut().insert(AUTHORIZATION, token);
        }
        let mut client = PromotionClient::new(channel);
        let response = timeout_at(until, client.promote(request)).await;
        let response = response.map_err(|_| Status::from(Error::Timeout))??;
        Ok(response.into_inner().outcome())
    }

    /// Asks a leader that does not have the Promotion service, over plain HTTP: at each of its
    /// URLs, until one responds.
    async fn post_promotion(
        &self,
        leader: &Member,
        caller: &Caller,
        id: MemberId,
        until: Instant,
    ) -> Option<Result<(), Error>> {
        let mut headers = HeaderMap::new();
        if let Some(token) = caller.token().and_then(|token| HeaderValue::from_str(token).ok()) {
            headers.insert(header::AUTHORIZATION, token);
        }
        let path = format!("{PATH}{}", id.0);
        for url in &leader.peer_urls {
            let limit = until.saturating_duration_since(Instant::now());
            let dialer = &self.reconfiguration.dialer;
            match dialer.post(url, &path, headers.clone(), limit).await {
                Ok(response) => {
                    let text = String::from_utf8_lossy(response.body());
                    if let Some(promoted) = decision(response.status(), &text) {
                        return Some(promoted);
                    }
                    let status = response.status();
                    tracing::warn!(%status, url, "the leader refused a promotion");
                }
                Err(error) => {
                    tracing::warn!(%error, url, "failed to forward a promotion to the leader");
                }
            }
        }
        None
    }
}

/// The decision in an HTTP response; `None` if the request should be repeated. Two errors share a
/// status and differ only in their texts.
fn decision(status: StatusCode, text: &str) -> Option<Result<(), Error>> {
    match status {
        StatusCode::OK => Some(Ok(())),
        StatusCode::NOT_FOUND => Some(Err(Error::MemberNotFound)),
        StatusCode::PRECONDITION_FAILED => [Error::LearnerNotReady, Error::MemberNotLearner]
            .into_iter()
            .find(|error| text.contains(&failure_reason(error)))
            .map(Err),
        _ => None,
    }
}

/// The text of an error in etcd's HTTP responses between members, and in the metric of failed
/// promotions.
pub(crate) fn failure_reason(error: &Error) -> String {
    use etcd_membership::Error as E;
    match error {
        Error::MemberNotFound => E::IdNotFound.to_string(),
        Error::MemberNotLearner => E::NotLearner.to_string(),
        error => error.to_string(),
    }
}
