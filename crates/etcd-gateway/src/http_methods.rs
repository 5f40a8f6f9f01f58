//! Routes for one HTTP method, and the responses of Go's server to all other requests.

use axum::handler::Handler;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter, on};
use http::{HeaderValue, StatusCode, header};

use crate::AppState;

/// A GET-only route. Like etcd, it also rejects HEAD.
pub(crate) fn get<T: 'static>(handler: impl Handler<T, AppState>) -> MethodRouter<AppState> {
    on(MethodFilter::GET, handler).on(MethodFilter::HEAD, not_allowed).fallback(not_allowed)
}

/// The response of Go's server to an unknown path.
pub(crate) async fn not_found() -> Response {
    text(StatusCode::NOT_FOUND, "404 page not found\n")
}

async fn not_allowed() -> Response {
    method_not_allowed("GET")
}

fn method_not_allowed(method: &'static str) -> Response {
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static(method));
    response
}

/// A plain text response with the headers of Go's `http.Error`.
pub(crate) fn text(status: StatusCode, body: impl IntoResponse) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "text/plain; charset=utf-8"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (status, headers, body).into_response()
}
