//! `/downgrade/enabled` on the peer listener. During a downgrade, a joining member may be one minor
//! version older.

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{StatusCode, header};

use crate::AppState;
use crate::http_methods::text;

/// The header that names the cluster on etcd's peer endpoints.
const CLUSTER_ID: &str = "x-etcd-cluster-id";

pub(crate) async fn downgrade_enabled(State(state): State<AppState>) -> Response {
    let mut response = match state.wait_for_read_index().await {
        Ok(()) => {
            let enabled = state.views.cluster().downgrade.target.is_some();
            ([(header::CONTENT_TYPE, "text/plain")], enabled.to_string()).into_response()
        }
        Err(error) => {
            let body = format!("failed linearized read: {error}\n");
            text(StatusCode::INTERNAL_SERVER_ERROR, body)
        }
    };
    let id = state.cluster.to_string().try_into().expect("an id is hexadecimal");
    response.headers_mut().insert(CLUSTER_ID, id);
    response
}
