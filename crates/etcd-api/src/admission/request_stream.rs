//! Counts the requests of a Watch or LeaseKeepAlive stream, for the budget and the metrics.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::HttpBody;
use axum::http::Request;
use bytes::Bytes;
use etcd_budget::{Pool, Reservation};
use etcd_grpc::method_metrics::MethodMetrics;
use etcd_grpc::request_counter::RequestCounter;
use etcd_transport::{Connection, read_ahead};
use futures_util::future::BoxFuture;
use http_body::Frame;
use tonic::Status;
use tonic::body::Body;

use crate::Error;
use crate::admission::accounting::{Admission, SMALL_BYTES};
use crate::admission::unary_request::decoded_bytes;
use crate::call::caller::Caller;

/// Compressed messages need no reservation up to this estimate. A renewal or an ordinary watch request would
/// otherwise count a thousand times its size for as long as its stream is open.
const SMALL_COMPRESSED_BYTES: usize = 256 << 10;
/// The number of copies of a message in memory: in the decoder's buffer, and decoded.
const COPIES: usize = 2;

/// Wraps a request of many messages.
pub(crate) fn admit<B>(
    admission: &Admission,
    request: Request<B>,
    method: Arc<MethodMetrics>,
) -> Request<Body>
where
    B: HttpBody<Data = Bytes> + Send + Unpin + 'static,
    B::Error: Into<axum::BoxError>,
{
    let is_compressed = request.headers().get("grpc-encoding").is_some_and(|it| it != "identity");
    let (budget, client) = (admission.budget(), admission.client(&Caller::peek(&request)));
    let messages = MessageAdmission {
        counter: RequestCounter::new(method),
        small: if is_compressed { SMALL_COMPRESSED_BYTES } else { SMALL_BYTES },
        limit: admission.limits.max_message_bytes(),
        memory: budget.reservation(Pool::Streams, client.clone()),
    };
    // The JSON gateway reads ahead itself.
    match request.extensions().get::<Connection>() {
        Some(_) => request.map(|body| messages.wrap(read_ahead(body, budget, client))),
        None => request.map(|body| messages.wrap(Body::new(body))),
    }
}

struct MessageAdmission {
    counter: RequestCounter,
    /// The largest message that needs no reservation.
    small: usize,
    limit: usize,
    /// The decoder's buffer, which keeps the size of the largest message for as long as the stream is open.
    memory: Reservation,
}

impl MessageAdmission {
    fn wrap<B>(self, body: B) -> Body
    where
        B: HttpBody<Data = Bytes, Error = Status> + Send + Unpin + 'static,
    {
        Body::new(AdmittedStream { body: Some(body), messages: self, refusal: None })
    }

    /// Returns whether there is room for the messages that begin in a chunk.
    fn count(&mut self, chunk: &[u8]) -> bool {
        let mut largest = 0;
        self.counter.count(chunk, |is_compressed, len| {
            largest = largest.max(decoded_bytes(is_compressed, len, self.limit));
        });
        let bytes = COPIES * largest;
        largest <= self.small || bytes <= self.memory.bytes() || self.memory.try_spare(bytes)
    }

    fn refusal(&self) -> BoxFuture<'static, Status> {
        let (budget, client) = (self.memory.budget().clone(), self.memory.client().clone());
        Box::pin(async move { Error::from(budget.refuse(Pool::Streams, &client).await).into() })
    }
}

struct AdmittedStream<B> {
    /// `None` once it is refused, which discards what else arrives.
    body: Option<B>,
    messages: MessageAdmission,
    refusal: Option<BoxFuture<'static, Status>>,
}

impl<B: HttpBody<Data = Bytes, Error = Status> + Unpin> HttpBody for AdmittedStream<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(body) = &mut self.body {
            let frame = ready!(Pin::new(body).poll_frame(cx));
            let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
            if data.is_none_or(|data| self.messages.count(data)) {
                return Poll::Ready(frame);
            }
            (self.body, self.refusal) = (None, Some(self.messages.refusal()));
        }
        let Some(refusal) = &mut self.refusal else { return Poll::Ready(None) };
        let status = ready!(refusal.as_mut().poll(cx));
        self.refusal = None;
        Poll::Ready(Some(Err(status)))
    }
}
