//! Checks and counts the calls of a proxy, as a member does.

use std::future::Future;

use axum::http::{Request, Response};
use etcd_budget::{Budget, Client};
use tonic::body::Body;

use crate::call_metrics::CallMetrics;
use crate::method_metrics::Call;
use crate::methods::RpcType;
use crate::request_counter::count_request_messages;
use crate::response_body::{ResponseBody, count_response, refusal};
use crate::{gzip, header_checks, methods, response_stream, status_compat};

/// The metadata with which a call of Watch declines progress that it has not asked for.
pub const NO_PROGRESS_PUSH: &str = "no-progress-push";
/// The metadata of a call of Watch that has the watchers of many clients. A watcher for which there is no room is
/// rejected at once, and delays or ends no other.
pub const SHARED_WATCH: &str = "shared-watch";
/// In such a call, a request for a watcher with this id only asks for the permission and the revision. etcd creates
/// the watcher, so a proxy cancels it with its next request.
pub const CHECK_WATCH_ID: i64 = i64::MAX;

/// Passes a call to `service` and counts it, if it is a well-formed call of the client API.
pub async fn serve<F: Future<Output = Response<Body>>>(
    metrics: &CallMetrics,
    mut request: Request<Body>,
    service: impl FnOnce(Request<Body>) -> F,
) -> Response<ResponseBody> {
    let method = header_checks::check(&request).and_then(|()| {
        let path = request.uri().path();
        metrics.method(path).ok_or_else(|| status_compat::unknown_method(path))
    });
    let method = match method {
        Ok(method) => method,
        Err(status) => return refusal(status),
    };
    let call = Call::start(method.clone());
    if method.rpc_type == RpcType::BidiStream {
        request = count_request_messages(request, method.clone());
    }
    let is_gzip = gzip::is_used(request.headers());
    let reader = response_stream::Reader::of(request.headers());
    let response = match method.rpc_type {
        RpcType::Unary => service(request).await,
        _ => response_stream::respond(service(request), reader).await,
    };
    let response = count_response(status_compat::convert_response(response, &method.path), call);
    if is_gzip { gzip::compress(response, Budget::default(), Client::default()) } else { response }
}

/// Whether the method at a path has one request and one response.
pub fn is_unary(path: &str) -> bool {
    methods::rpc_type(path) == Some(RpcType::Unary)
}
