//! The routes of the gateway, for plain requests and WebSockets.

use axum::Router;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use axum::routing::any;

use crate::gateway::websocket;
use crate::{Gateway, redirects};

/// All paths below `/v3/`, and below its earlier name `/v3beta/`.
pub(crate) fn v3_routes<S: Clone + Send + Sync + 'static>(gateway: Gateway) -> Router<S> {
    Router::new()
        .route("/v3", any(redirects::add_trailing_slash))
        .route("/v3/", any(serve))
        .route("/v3/{*path}", any(serve))
        .route("/v3beta/", any(serve))
        .route("/v3beta/{*path}", any(serve))
        .with_state(gateway)
}

async fn serve(
    State(gateway): State<Gateway>,
    path: Result<Path<String>, PathRejection>,
    request: Request,
) -> Response {
    let path = path.map(|Path(path)| path).unwrap_or_default();
    match websocket::is_upgrade(request.headers()) {
        true => websocket::serve(gateway, path, request).await,
        false => {
            let (parts, body) = request.into_parts();
            gateway.handle(&path, parts, body).await
        }
    }
}
