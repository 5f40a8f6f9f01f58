//! The HTTP routers of the client, metrics and peer listeners.

use axum::Router;
use axum::middleware;
use axum::routing::any;

use crate::gateway::routes::v3_routes;
use crate::health::health;
use crate::health::probes::{livez, livez_check, readyz, readyz_check};
use crate::http_methods::{get, not_found};
use crate::peer::downgrade::downgrade_enabled;
use crate::peer::hash_kv::hash_kv;
use crate::peer::members::members;
use crate::version::{peer_version, version};
use crate::{Access, AppState, Gateway};
use crate::{access, debug, metrics, redirects, request_body};

/// The router of the client listeners. Without a `gateway`, `/v3/` is not served.
pub fn client_routes(state: AppState, access: Access, gateway: Option<Gateway>) -> Router {
    let metrics_access = access.clone();
    let metrics = move |state, request| metrics::for_client(metrics_access.clone(), state, request);
    health_routes()
        .route("/metrics", any(metrics))
        .route("/version", get(version))
        .merge(debug::routes(state.profiling, access.clone()))
        .merge(debug::trace_routes(&state, access.clone()))
        .merge(gateway.map(v3_routes).unwrap_or_default())
        .fallback(not_found)
        .layer(middleware::from_fn(redirects::redirect_to_clean))
        .layer(middleware::from_fn_with_state(access, access::check))
        .layer(middleware::from_fn(request_body::read_to_end))
        .with_state(state)
}

/// The router of the metrics listeners (`--listen-metrics-urls`): only metrics and health checks.
/// Everybody sees the metrics of prefixes here.
pub fn metrics_routes(state: AppState) -> Router {
    health_routes()
        .route("/metrics", any(metrics::all))
        .fallback(not_found)
        .layer(middleware::from_fn(redirects::redirect_to_clean))
        .layer(middleware::from_fn(request_body::read_to_end))
        .with_state(state)
}

fn health_routes() -> Router<AppState> {
    Router::new()
        .route("/health", get(health))
        .route("/livez", get(livez))
        .route("/livez/{check}", get(livez_check))
        .route("/readyz", get(readyz))
        .route("/readyz/{check}", get(readyz_check))
}

/// The router of the peer listener.
pub fn peer_routes(state: AppState) -> Router {
    Router::new()
        .route("/downgrade/enabled", get(downgrade_enabled))
        .route("/members", get(members))
        .route("/members/hashkv", get(hash_kv))
        .route("/version", get(peer_version))
        .fallback(not_found)
        .layer(middleware::from_fn(redirects::redirect_to_clean))
        .layer(middleware::from_fn(request_body::read_to_end))
        .with_state(state)
}
