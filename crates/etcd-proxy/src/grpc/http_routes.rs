//! Health and metrics over plain HTTP: the cluster's, and under `/proxy/` the proxy's own.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use etcd_proto::etcdserverpb::{MemberListRequest, WatchCreateRequest};
use http::{StatusCode, header};
use prometheus::{TEXT_FORMAT, TextEncoder};
use serde_json::json;
use tokio::time::timeout;
use tonic::{Code, Status};

use crate::grpc::caller::Caller;
use crate::grpc::codec::encode;
use crate::grpc::methods;
use crate::grpc::services::Services;

/// The key that a health check watches, and the time limits of the checks, as in etcd.
const KEY: &str = "a";
const READ_TIMEOUT: Duration = Duration::from_secs(1);
const WATCH_TIMEOUT: Duration = Duration::from_secs(3);
/// Prometheus's default limit of a scrape.
const METRICS_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) fn routes(services: Arc<Services>) -> Router {
    Router::new()
        .route("/health", get(cluster_health))
        .route("/metrics", any(member_metrics))
        .route("/proxy/health", get(proxy_health))
        .route("/proxy/metrics", any(proxy_metrics))
        .fallback((StatusCode::NOT_FOUND, "404 page not found\n"))
        .with_state(services)
}

async fn cluster_health(State(services): State<Arc<Services>>) -> Response {
    health(check_read(&services).await)
}

async fn proxy_health(State(services): State<Arc<Services>>) -> Response {
    if let Err(reason) = check_read(&services).await {
        return health(Err(reason));
    }
    let request = WatchCreateRequest { key: KEY.into(), ..WatchCreateRequest::default() };
    let watch = services.watchers.clone().create(Caller::default(), request);
    health(match timeout(WATCH_TIMEOUT, watch).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err("WATCH TIMEOUT".to_owned()),
    })
}

/// Makes a linearizable read that no rate counts. A cluster that refuses it for lack of a user is healthy.
async fn check_read(services: &Services) -> Result<(), String> {
    let request = encode(&MemberListRequest { linearizable: true });
    let nobody = Caller::default();
    let is_refusal = |status: &Status| {
        status.code() == Code::PermissionDenied
            || status.message() == etcd_grpc::statuses::user_empty().message()
    };
    match timeout(READ_TIMEOUT, services.upstream.read(&nobody, methods::MEMBER_LIST, &request))
        .await
    {
        Ok(Err(status)) if !is_refusal(&status) => Err(format!("GET ERROR:{}", status.message())),
        Ok(_) => Ok(()),
        Err(_) => Err("GET ERROR:context deadline exceeded".to_owned()),
    }
}

fn health(checked: Result<(), String>) -> Response {
    match checked {
        Ok(()) => r#"{"health":"true","reason":""}"#.into_response(),
        Err(reason) => {
            let body = json!({ "health": "false", "reason": reason });
            (StatusCode::SERVICE_UNAVAILABLE, format!("{body}\n")).into_response()
        }
    }
}

async fn member_metrics(State(services): State<Arc<Services>>) -> Response {
    let Some(url) = services.upstream.pool.first_url() else { return metrics(None::<String>) };
    let response = services.upstream.connector.dialer.get(&url, "/metrics", METRICS_TIMEOUT).await;
    let response = response.inspect_err(|error| tracing::warn!(%error, "cannot get metrics")).ok();
    metrics(response.filter(|response| response.status().is_success()).map(Response::into_body))
}

async fn proxy_metrics(State(services): State<Arc<Services>>) -> Response {
    metrics(TextEncoder::new().encode_to_string(&services.metrics.registry.gather()).ok())
}

fn metrics(text: Option<impl IntoResponse>) -> Response {
    match text {
        Some(text) => ([(header::CONTENT_TYPE, TEXT_FORMAT)], text).into_response(),
        None => (StatusCode::INTERNAL_SERVER_ERROR, "Internal server error\n").into_response(),
    }
}
