//! What the gRPC proxy does as a member does: it checks and counts calls, reports malformed
//! messages, and splits watch responses.

use axum::http::{Request, Response};
use etcd_proto::etcdserverpb::WatchResponse;
use tonic::Status;
use tonic::body::Body;

use crate::Metrics;
use crate::grpc::header_checks;
use crate::grpc::methods::{self, RpcType};
use crate::grpc::response_body::{ResponseBody, count_request_messages, count_response};
use crate::grpc::status_compat;
use crate::state::metrics::Call;
use crate::watch::events;

/// Passes a call to `service` and counts it, if it is a well-formed call of the client API.
pub async fn serve<F: Future<Output = Response<Body>>>(
    metrics: &Metrics,
    mut request: Request<Body>,
    service: impl FnOnce(Request<Body>) -> F,
) -> Response<ResponseBody> {
    let method = header_checks::check(&request).and_then(|()| {
        let path = request.uri().path();
        metrics.method(path).ok_or_else(|| status_compat::unknown_method(path))
    });
    let method = match method {
        Ok(method) => method,
        Err(status) => return status.into_http().map(ResponseBody::uncounted),
    };
    let call = Call::start(method.clone());
    if method.rpc_type == RpcType::BidiStream {
        request = count_request_messages(request, method.clone());
    }
    count_response(status_compat::convert_response(service(request).await, &method.path), call)
}

/// Whether the method at a path has one request and one response.
pub fn is_unary(path: &str) -> bool {
    methods::rpc_type(path) == Some(RpcType::Unary)
}

/// Converts tonic's status for a message of a stream that could not be received to etcd's.
pub fn convert_stream_status(status: Status) -> Status {
    status_compat::convert_stream_status(status)
}

/// Splits a response into fragments of less than `max_bytes`, or of one event.
pub fn fragments(response: WatchResponse, max_bytes: usize) -> Vec<WatchResponse> {
    events::fragments(response, max_bytes)
}
