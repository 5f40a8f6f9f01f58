//! An in-process gRPC call and its response.

use std::convert::Infallible;
use std::future::Future;

use axum::body::Body;
use bytes::Bytes;
use etcd_proto::grpc_timeout::GRPC_TIMEOUT;
use http::{HeaderMap, HeaderValue, Request, Response, header};
use http_body_util::BodyExt;
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Status};
use tower::ServiceExt;
use tower::util::BoxCloneSyncService;

use crate::gateway::error::GatewayError;
use crate::gateway::metadata::Metadata;

/// The member's gRPC services.
pub(crate) type Services = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// The response of a gRPC call, whose frames are read one after the other.
pub(crate) struct CallResponse {
    /// The response metadata.
    pub(crate) headers: HeaderMap,
    body: Body,
    /// The final status, if the call ended without a body.
    ended: Option<Result<(), GatewayError>>,
    deadline: Option<Instant>,
}

/// The next item of a response stream.
#[derive(Debug)]
pub(crate) enum Next {
    Data(Bytes),
    /// The stream has ended with this status.
    End(Result<(), GatewayError>),
}

/// Calls the method at `path` with the framed messages in `body`. Fails if the timeout has already
/// expired.
pub(crate) async fn call(
    services: Services,
    path: &'static str,
    metadata: Metadata,
    body: Body,
) -> Result<CallResponse, GatewayError> {
    let mut request = Request::post(path).body(body).expect("gRPC paths are valid URIs");
    if let Some(remote) = metadata.remote {
        request.extensions_mut().insert(remote);
    }
    if let Some(tls) = metadata.tls {
        request.extensions_mut().insert(tls);
    }
    if let Some(usage) = metadata.usage {
        request.extensions_mut().insert(usage);
    }
    let headers = request.headers_mut();
    *headers = metadata.headers;
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    headers.insert(header::TE, HeaderValue::from_static("trailers"));
    let mut deadline = None;
    if let Some(timeout) = metadata.timeout {
        if timeout.duration.is_zero() {
            return Err(GatewayError::deadline_exceeded());
        }
        deadline = Instant::now().checked_add(timeout.duration);
        headers.insert(GRPC_TIMEOUT, timeout.text);
    }
    let response = with_deadline(deadline, services.oneshot(request)).await;
    let (head, body) = match response {
        Ok(response) => response.expect("it cannot fail").into_parts(),
        Err(deadline_exceeded) => {
            let (head, body) = Response::new(Body::empty()).into_parts();
            return Ok(CallResponse::new(
                head.headers,
                body,
                Some(Err(deadline_exceeded)),
                deadline,
            ));
        }
    };
    let ended = final_status(&head.headers);
    Ok(CallResponse::new(head.headers, body, ended, deadline))
}

impl CallResponse {
    fn new(
        headers: HeaderMap,
        body: Body,
        ended: Option<Result<(), GatewayError>>,
        deadline: Option<Instant>,
    ) -> CallResponse {
        CallResponse { headers, body, ended, deadline }
    }

    /// The next frame, or the end.
    pub(crate) async fn next(&mut self) -> Next {
        if let Some(ended) = self.ended.take() {
            return Next::End(ended);
        }
        let frame = match with_deadline(self.deadline, self.body.frame()).await {
            Ok(frame) => frame,
            Err(deadline_exceeded) => return Next::End(Err(deadline_exceeded)),
        };
        let Some(Ok(frame)) = frame else {
            let text = "server closed the stream without sending trailers";
            return Next::End(Err(GatewayError::new(Code::Internal, text)));
        };
        match frame.into_data() {
            Ok(data) => Next::Data(data),
            Err(frame) => {
                let trailers = frame.into_trailers().unwrap_or_default();
                Next::End(final_status(&trailers).unwrap_or(Ok(())))
            }
        }
    }
}

/// Reads `grpc-status` from headers or trailers; `None` if it is absent.
fn final_status(headers: &HeaderMap) -> Option<Result<(), GatewayError>> {
    let status = Status::from_header_map(headers)?;
    Some(if status.code() == Code::Ok { Ok(()) } else { Err(status.into()) })
}

async fn with_deadline<T>(
    deadline: Option<Instant>,
    work: impl Future<Output = T>,
) -> Result<T, GatewayError> {
    match deadline {
        None => Ok(work.await),
        Some(deadline) => {
            timeout_at(deadline, work).await.map_err(|_| GatewayError::deadline_exceeded())
        }
    }
}
