//! `/members/promote/ID` on the peer listener: a follower forwards the promotion of a learner to
//! the leader.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use etcd_membership::MemberId;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use serde_json::json;
use tonic::{Code, Status};

use crate::AppState;
use crate::http_methods::text;
use crate::peer::members::{CLUSTER_ID, members};

/// Promotes a learner, authorized by the client's token.
pub(crate) type Promote = Arc<
    dyn Fn(MemberId, Option<HeaderValue>) -> BoxFuture<'static, Result<(), Status>> + Send + Sync,
>;

/// etcd's response to a peer for an unknown member id.
const ID_NOT_FOUND: &str = "membership: ID not found";
/// etcd's response to a peer for a member that is not a learner.
const NOT_LEARNER: &str = "membership: can only promote a learner member";

pub(crate) async fn promote(
    promote: Promote,
    state: State<AppState>,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Response {
    let cluster = state.cluster.to_string();
    // Only decimal digits are valid; `parse` would also accept a plus sign.
    let number = id.parse().ok().filter(|_| id.bytes().all(|byte| byte.is_ascii_digit()));
    let response = match number {
        None => text(StatusCode::NOT_FOUND, format!("member {id} not found in cluster\n")),
        Some(number) => {
            let token = headers.get(header::AUTHORIZATION).cloned();
            match promote(MemberId(number), token).await {
                Ok(()) => return members(state).await,
                Err(status) => error_response(&status),
            }
        }
    };
    ([(CLUSTER_ID, cluster)], response).into_response()
}

fn error_response(status: &Status) -> Response {
    let message = status.message();
    match status.code() {
        Code::NotFound => text(StatusCode::NOT_FOUND, format!("{ID_NOT_FOUND}\n")),
        Code::FailedPrecondition if message.ends_with("promote a learner member") => {
            text(StatusCode::PRECONDITION_FAILED, format!("{NOT_LEARNER}\n"))
        }
        Code::FailedPrecondition if message.contains("promote a learner member") => {
            text(StatusCode::PRECONDITION_FAILED, format!("{message}\n"))
        }
        _ => {
            let body = Json(json!({ "message": "Internal Server Error" }));
            (StatusCode::INTERNAL_SERVER_ERROR, body).into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_etcds_status_codes() {
        for (code, message, status) in [
            (Code::NotFound, "etcdserver: member not found", 404),
            (Code::FailedPrecondition, "etcdserver: can only promote a learner member", 412),
            (
                Code::FailedPrecondition,
                "etcdserver: can only promote a learner member which is in sync with leader",
                412,
            ),
            (Code::PermissionDenied, "etcdserver: permission denied", 500),
            (Code::Unavailable, "etcdserver: request timed out", 500),
        ] {
            assert_eq!(error_response(&Status::new(code, message)).status(), status, "{message}");
        }
    }
}
