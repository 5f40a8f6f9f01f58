//! `/members/rejoin/ID` on the peer listener: a member that has lost its data rejoins with the same
//! id. Only members of release 0.1.1 use it.

use axum::extract::{Path, State};
use axum::response::Response;
use etcd_membership::MemberId;
use etcd_raft::ChangeError;
use http::StatusCode;
use tokio::time::Instant;

use crate::AppState;
use crate::http_methods::text;

/// Handles a rejoin request. The id is hexadecimal, as it is everywhere except in etcd's own paths.
pub(crate) async fn rejoin(State(state): State<AppState>, Path(id): Path<String>) -> Response {
    let Ok(member) = id.parse::<MemberId>() else {
        return text(StatusCode::BAD_REQUEST, format!("{id} is not a valid member id\n"));
    };
    let rejoined = state.raft.rejoin(member, Instant::now() + state.request_timeout).await;
    match rejoined {
        Ok(()) => {
            tracing::warn!(%member, "a member has lost its data and rejoins with the same id");
            text(StatusCode::OK, format!("{member}\n"))
        }
        Err(ChangeError::Refused(error)) => text(StatusCode::CONFLICT, format!("{error}\n")),
        Err(error) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}
