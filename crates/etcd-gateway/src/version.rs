//! `/version`: the server's version and the one that the cluster agreed on.

use axum::Json;
use axum::extract::State;
use serde::Serialize;

use crate::AppState;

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
