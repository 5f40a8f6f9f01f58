//! `/members/hashkv` on the peer listener: the hash of this member's keys, for others to compare.

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use etcd_budget::{Client, Pool};
use etcd_transport::Connection;
use http::{Extensions, HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};

use crate::AppState;
use crate::http_methods::text;

/// The header with the cluster id of the requesting member.
const CLUSTER_ID: &str = "x-etcd-cluster-id";

/// The JSON form of etcd's request.
#[derive(Default, Deserialize)]
#[serde(default)]
struct HashKvRequest {
    revision: i64,
}

/// The JSON form of etcd's response. Zero values are omitted, as in Go.
#[derive(Serialize)]
struct HashKvResponse {
    header: Header,
    #[serde(skip_serializing_if = "is_zero")]
    hash: u32,
    #[serde(skip_serializing_if = "is_zero")]
    compact_revision: i64,
    #[serde(skip_serializing_if = "is_zero")]
    hash_revision: i64,
}

#[derive(Serialize)]
struct Header {
    cluster_id: u64,
    member_id: u64,
    #[serde(skip_serializing_if = "is_zero")]
    revision: i64,
    #[serde(skip_serializing_if = "is_zero")]
    raft_term: u64,
}

pub(crate) async fn hash_kv(
    State(state): State<AppState>,
    headers: HeaderMap,
    extensions: Extensions,
    body: Bytes,
) -> Response {
    let own = state.cluster.to_string();
    if headers.get(CLUSTER_ID).is_some_and(|cluster| *cluster != own) {
        return text(StatusCode::PRECONDITION_FAILED, "cluster ID mismatch\n");
    }
    let Ok(HashKvRequest { revision }) = serde_json::from_slice(&body) else {
        return text(StatusCode::BAD_REQUEST, "error unmarshalling request\n");
    };
    let address =
        extensions.get::<Connection>().and_then(|connection| connection.remote.socket_address());
    let memory = match state
        .views
        .budget()
        .reserve(Pool::Hashes, &Client::at(address), Pool::MIN_BYTES / 2)
        .await
    {
        Ok(memory) => memory,
        Err(error) => return text(StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    };
    let mvcc = state.views.mvcc.clone();
    let hashing = tokio::task::spawn_blocking(move || {
        let _memory = memory;
        (mvcc.hash_kv(revision), mvcc.revision())
    });
    let (hash, revision) = hashing.await.expect("hashing does not panic and is not cancelled");
    match hash {
        Err(error) => text(StatusCode::BAD_REQUEST, format!("{error}\n")),
        Ok(hash) => {
            let header = Header {
                cluster_id: state.cluster.0,
                member_id: state.raft.status().member.0,
                revision,
                raft_term: state.views.applied().term,
            };
            let response = HashKvResponse {
                header,
                hash: hash.hash,
                compact_revision: hash.compact_revision,
                hash_revision: hash.hash_revision,
            };
            ([(CLUSTER_ID, own)], Json(response)).into_response()
        }
    }
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}
