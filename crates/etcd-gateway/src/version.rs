//! `/version`: the server's version and the one that the cluster agreed on.

use std::time::SystemTime;

use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use serde::Serialize;

use crate::AppState;

/// The header in which `/version` of the peer listener has the member's time, as in RFC 3339.
pub const TIME_HEADER: &str = "x-etcd-time";

/// The body of `/version`; etcd's fields in etcd's order, then the version of this server itself.
#[derive(Serialize)]
pub(crate) struct Version {
    etcdserver: &'static str,
    etcdcluster: String,
    storage: String,
    build: &'static str,
}

pub(crate) async fn version(State(state): State<AppState>) -> Json<Version> {
    let cluster = state.views.cluster();
    let storage = cluster.storage_version().map(|version| version.to_string());
    Json(Version {
        etcdserver: state.server_version,
        etcdcluster: cluster.version.clone().unwrap_or_else(|| "not_decided".to_owned()),
        storage: storage.unwrap_or_else(|| "unknown".to_owned()),
        build: env!("CARGO_PKG_VERSION"),
    })
}

/// Also sends the time, so that members can compare their clocks. `Date` has only seconds.
pub(crate) async fn peer_version(state: State<AppState>) -> impl IntoResponse {
    let now = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
    ([(TIME_HEADER, now)], version(state).await)
}
