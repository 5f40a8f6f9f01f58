//! What a gRPC proxy does as a member does. [`etcd_grpc`] has the same without a member's dependencies.

use std::future::Future;

use axum::http::{Request, Response};
use tonic::body::Body;

use crate::{Metrics, ResponseBody};

pub use etcd_grpc::proxy::is_unary;
pub use etcd_grpc::status_compat::convert_stream_status;
pub use etcd_grpc::watch_fragments::fragments;

/// Passes a call to `service` and counts it, if it is a well-formed call of the client API.
pub async fn serve<F: Future<Output = Response<Body>>>(
    metrics: &Metrics,
    request: Request<Body>,
    service: impl FnOnce(Request<Body>) -> F,
) -> Response<ResponseBody> {
    etcd_grpc::proxy::serve(&metrics.calls, request, service).await
}
