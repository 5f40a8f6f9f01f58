//! Bodies that count the messages and bytes that pass, and how streams end.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::HttpBody;
use axum::http::{Request, Response};
use bytes::Bytes;
use etcd_proto::grpc_framing::{ByteCounter, MessageCounter, bytes_without_prefixes};
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt;
use http_body_util::combinators::MapFrame;
use tonic::Code;
use tonic::Status;
use tonic::body::Body;

use crate::Api;
use crate::admission::accounting::Held;
use crate::call::response_header::LeaderIdWriter;
use crate::grpc::methods::RpcType;
use crate::state::metrics::{Call, MethodMetrics, grpc_status};

/// A frame of more than twice this length is sent in parts. The transport would take it at once,
/// and keep it for a client that does not read, beyond the reach of the budget and its timeout.
const PART_BYTES: usize = 64 << 10;

/// Counts the messages of a request that is a stream.
pub(crate) struct RequestCounter {
    counter: MessageCounter,
    method: Arc<MethodMetrics>,
}

impl RequestCounter {
    pub(crate) fn new(method: Arc<MethodMetrics>) -> RequestCounter {
        RequestCounter { counter: MessageCounter::default(), method }
    }

    /// Counts the next chunk, and calls `visit` as [`MessageCounter::visit`] does.
    pub(crate) fn count(&mut self, chunk: &[u8], mut visit: impl FnMut(bool, usize)) {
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
pub(crate) fn count_request_messages<B>(
    request: Request<B>,
    method: Arc<MethodMetrics>,
) -> Request<Body>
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
pub(crate) fn count_request_bytes<B: HttpBody<Data = Bytes>>(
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

/// Counts the response of a call: a single message at once, a stream when its status has passed.
pub(crate) fn count_response(response: Response<Body>, mut call: Call) -> Response<ResponseBody> {
    let status = grpc_status(response.headers());
    if call.method().rpc_type == RpcType::Unary {
        call.end(status.unwrap_or(Code::Ok));
        return response.map(|body| ResponseBody::counted(body, call));
    }
    match status {
        Some(code) => {
            call.end(code);
            response.map(ResponseBody::uncounted)
        }
        None => count_response_messages(response, call).map(ResponseBody::uncounted),
    }
}

fn count_response_messages(response: Response<Body>, mut call: Call) -> Response<Body> {
    response.map(|body| {
        let mut counter = MessageCounter::default();
        Body::new(body.map_frame(move |frame| {
            if let Some(data) = frame.data_ref() {
                let messages = counter.count(data);
                for _ in 0..messages {
                    call.method().count_sent();
                }
                call.method().sent_bytes.add(bytes_without_prefixes(data.len(), messages));
            } else if let Some(code) = frame.trailers_ref().and_then(grpc_status) {
                call.end(code);
            }
            frame
        }))
    })
}

/// The body of a response.
pub struct ResponseBody {
    body: Body,
    /// Set for a single message, whose bytes are counted.
    counted: Option<(Call, ByteCounter)>,
    /// Set if the headers get the id of the leader that this member knows.
    leader_id: Option<(Arc<Api>, LeaderIdWriter)>,
    /// The rest of a long frame.
    unsent: Bytes,
    _memory: Option<Held>,
}

impl ResponseBody {
    /// A body that nothing more is counted of.
    pub(crate) fn uncounted(body: Body) -> ResponseBody {
        ResponseBody { body, counted: None, leader_id: None, unsent: Bytes::new(), _memory: None }
    }

    /// A single message, whose bytes are counted.
    fn counted(body: Body, call: Call) -> ResponseBody {
        ResponseBody {
            counted: Some((call, ByteCounter::default())),
            ..ResponseBody::uncounted(body)
        }
    }

    /// Wraps the inner body, and goes on counting.
    pub(crate) fn wrap(self, wrap: impl FnOnce(Body) -> Body) -> ResponseBody {
        ResponseBody { body: wrap(self.body), ..self }
    }

    /// Adds `leader_id` to the header of each message. Its bytes are not counted.
    pub(crate) fn with_leader_id(self, api: Option<Arc<Api>>) -> ResponseBody {
        ResponseBody { leader_id: api.map(|api| (api, LeaderIdWriter::default())), ..self }
    }

    /// Keeps a reservation until the body is sent.
    pub(crate) fn holding(self, _memory: Option<Held>) -> ResponseBody {
        ResponseBody { _memory, ..self }
    }

    fn poll_whole_frame(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let ResponseBody { body, counted, leader_id, .. } = self;
        let leader = Api::leader_id;
        if let Some((api, writer)) = leader_id
            && !writer.is_empty()
        {
            return Poll::Ready(Some(Ok(Frame::data(writer.pop(leader(api))))));
        }
        let mut frame = ready!(Pin::new(body).poll_frame(cx));
        if let (Some((call, counter)), Some(Ok(frame))) = (counted, &frame)
            && let Some(data) = frame.data_ref()
        {
            call.method().sent_bytes.add(counter.count(data.len()));
        }
        if let (Some((api, writer)), Some(Ok(frame))) = (leader_id, &mut frame)
            && let Some(data) = frame.data_mut()
        {
            writer.push(std::mem::take(data));
            *data = writer.pop(leader(api));
        }
        Poll::Ready(frame)
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.unsent.is_empty() {
            let mut frame = ready!(self.poll_whole_frame(cx));
            match frame.as_mut().and_then(|frame| frame.as_mut().ok()?.data_mut()) {
                Some(data) if data.len() > 2 * PART_BYTES => self.unsent = std::mem::take(data),
                _ => return Poll::Ready(frame),
            }
        }
        let part = match self.unsent.len() > PART_BYTES {
            true => self.unsent.split_to(PART_BYTES),
            // A copy, so that the last part does not keep the whole frame alive.
            false => Bytes::copy_from_slice(&std::mem::take(&mut self.unsent)),
        };
        Poll::Ready(Some(Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        self.unsent.is_empty()
            && self.body.is_end_stream()
            && self.leader_id.iter().all(|(_, writer)| writer.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        if self.leader_id.is_some() { SizeHint::default() } else { self.body.size_hint() }
    }
}
