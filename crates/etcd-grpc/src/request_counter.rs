//! Counts the messages and bytes of requests.

use std::sync::Arc;

use axum::body::HttpBody;
use axum::http::Request;
use bytes::Bytes;
use etcd_proto::grpc_framing::{ByteCounter, MessageCounter, bytes_without_prefixes};
use http_body::Frame;
use http_body_util::BodyExt as _;
use http_body_util::combinators::MapFrame;
use tonic::body::Body;

use crate::method_metrics::MethodMetrics;

/// Counts the messages of a request that is a stream.
pub struct RequestCounter {
    counter: MessageCounter,
    method: Arc<MethodMetrics>,
}

impl RequestCounter {
    /// Counts into the metrics of `method`.
    pub fn new(method: Arc<MethodMetrics>) -> RequestCounter {
        RequestCounter { counter: MessageCounter::default(), method }
    }

    /// Counts the next chunk, and calls `visit` as [`MessageCounter::visit`] does.
    pub fn count(&mut self, chunk: &[u8], mut visit: impl FnMut(bool, usize)) {
        let mut messages = 0;
        self.counter.visit(chunk, |is_compressed, len| {
            self.method.count_received();
            messages += 1;
            visit(is_compressed, len);
        });
        self.method.received_bytes.add(bytes_without_prefixes(chunk.len(), messages));
    }
}

/// Counts one message more when the stream ends: etcd also counts the read that finds the end.
impl Drop for RequestCounter {
    fn drop(&mut self) {
        self.method.count_received();
    }
}

/// Wraps a request in a [`RequestCounter`].
pub fn count_request_messages<B>(request: Request<B>, method: Arc<MethodMetrics>) -> Request<Body>
where
    B: HttpBody<Data = Bytes> + Send + 'static,
    B::Error: Into<axum::BoxError>,
{
    let mut counter = RequestCounter::new(method);
    request.map(|body| {
        Body::new(body.map_frame(move |frame| {
            counter.count(frame.data_ref().map_or(&[], |data| data), |_, _| {});
            frame
        }))
    })
}

/// Counts the bytes of a request that is one message.
pub fn count_request_bytes<B: HttpBody<Data = Bytes>>(
    request: Request<B>,
    method: Arc<MethodMetrics>,
) -> Request<MapFrame<B, impl FnMut(Frame<Bytes>) -> Frame<Bytes>>> {
    let mut counter = ByteCounter::default();
    request.map(|body| {
        body.map_frame(move |frame| {
            if let Some(data) = frame.data_ref() {
                method.received_bytes.add(counter.count(data.len()));
            }
            frame
        })
    })
}
