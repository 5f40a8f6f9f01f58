//! `/members` on the peer listener: the member list, which a joining or rejoining member fetches
//! first.

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde_json::value::RawValue;

use crate::AppState;
use crate::http_methods::text;

/// The header that names the cluster on etcd's peer endpoints.
pub(crate) const CLUSTER_ID: &str = "x-etcd-cluster-id";

pub(crate) async fn members(State(state): State<AppState>) -> Response {
    // The member's state has no members yet, or those of the past.
    if state.raft.is_rejoining() {
        return text(StatusCode::SERVICE_UNAVAILABLE, "the member is rejoining\n".to_owned());
    }
    let records = state.views.cluster();
    // The stored record of a member is what etcd shows here, field for field.
    let records = records.members.iter().map(|member| {
        let json = String::from_utf8(member.encode()).expect("JSON is UTF-8");
        RawValue::from_string(json).expect("a member's record is JSON")
    });
    let records: Vec<Box<RawValue>> = records.collect();
    ([(CLUSTER_ID, state.cluster.to_string())], Json(records)).into_response()
}
