//! Reads what a handler has left of a request's body before the response leaves, as Go's server does.
//!
//! Otherwise hyper closes an HTTP/1 connection without notice, and the client's next request on it fails.

use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::{Either, select};
use http::{HeaderValue, Version, header};
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt as _;
use tokio::sync::oneshot;

/// How much of a body is discarded, and for how long. The size is the default limit of a JSON request.
const DISCARD_BYTES: usize = 8 << 20;
const DISCARD_TIME: Duration = Duration::from_secs(30);

/// An extension of a response to a client that streams its requests. It may wait for the response before it ends its body.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct StreamsRequests;

/// Middleware that discards a body from the moment its handler drops it. If that does not reach the end, the
/// response says that the connection closes.
pub(crate) async fn read_to_end(request: Request, next: Next) -> Response {
    if request.body().is_end_stream() {
        return next.run(request).await;
    }
    let is_http1 = request.version() < Version::HTTP_2;
    let (owner, returned) = oneshot::channel();
    let request = request.map(|body| Body::new(LentBody { body, owner: Some(owner) }));
    let rest = async move {
        match returned.await {
            Ok(mut body) => body.is_end_stream() || discard(&mut body, DISCARD_BYTES).await,
            Err(_) => true,
        }
    };
    let (mut response, has_ended) = match select(pin!(next.run(request)), Box::pin(rest)).await {
        Either::Right((has_ended, response)) => (response.await, has_ended),
        Either::Left((response, rest)) if response.extensions().get() == Some(&StreamsRequests) => {
            // The stream may end before its requests. HTTP/2 then resets only that stream.
            if is_http1 {
                tokio::spawn(rest);
            }
            return response;
        }
        Either::Left((response, rest)) => (response, rest.await),
    };
    if is_http1 && !has_ended {
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

/// Reads about `limit` bytes at most, without keeping them. Returns whether the body has ended.
pub(crate) async fn discard(body: &mut Body, limit: usize) -> bool {
    let read = async {
        let mut discarded = 0;
        while discarded <= limit {
            match body.frame().await {
                Some(Ok(frame)) => discarded += frame.data_ref().map_or(0, Bytes::len),
                Some(Err(_)) => return false,
                None => return true,
            }
        }
        false
    };
    tokio::time::timeout(DISCARD_TIME, read).await.unwrap_or(false)
}

/// A body that goes back to its owner when it is dropped.
struct LentBody {
    body: Body,
    owner: Option<oneshot::Sender<Body>>,
}

impl HttpBody for LentBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for LentBody {
    fn drop(&mut self) {
        if let Some(owner) = self.owner.take() {
            // The owner may have gone.
            let _ = owner.send(std::mem::take(&mut self.body));
        }
    }
}
