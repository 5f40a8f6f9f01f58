//! Ends the trace of a call with the status of its response, or when the client has gone.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::HttpBody;
use axum::http::{HeaderMap, Response};
use bytes::Bytes;
use etcd_grpc::response_body::ResponseBody;
use etcd_spans::Request;
use http_body::{Frame, SizeHint};
use tonic::body::Body;
use tonic::{Code, Status};

/// Ends the trace of a call as cancelled when it is dropped, unless the response had a status.
pub(crate) struct TraceGuard(pub(crate) Request);

impl TraceGuard {
    /// Ends the trace with the status of this response, which a stream has in its trailers.
    pub(crate) fn end_with(self, response: Response<ResponseBody>) -> Response<ResponseBody> {
        if self.end_on_status(response.headers()) {
            return response;
        }
        response.map(|body| body.wrap(|body| Body::new(TracedBody { body, guard: self })))
    }

    /// Ends the trace if these headers or trailers have a status. Returns whether they have one.
    fn end_on_status(&self, headers: &HeaderMap) -> bool {
        let Some(status) = Status::from_header_map(headers) else { return false };
        self.0.end(status.code(), status.message());
        true
    }
}

impl Drop for TraceGuard {
    fn drop(&mut self) {
        // A trace that has ended stays as it is.
        self.0.end(Code::Cancelled, "context canceled");
    }
}

struct TracedBody {
    body: Body,
    guard: TraceGuard,
}

impl HttpBody for TracedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let TracedBody { body, guard } = self.get_mut();
        let frame = ready!(Pin::new(body).poll_frame(cx));
        if let Some(Ok(frame)) = &frame
            && let Some(trailers) = frame.trailers_ref()
        {
            guard.end_on_status(trailers);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
