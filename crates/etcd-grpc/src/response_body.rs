//! The body of a response: it counts its messages and bytes, and keeps its memory reserved until it is sent.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::HttpBody;
use axum::http::Response;
use bytes::Bytes;
use etcd_budget::Reservation;
use etcd_proto::grpc_framing::{ByteCounter, MessageCounter, bytes_without_prefixes};
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt as _;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::method_metrics::{Call, grpc_status};
use crate::methods::RpcType;
use crate::status_compat::convert_text;

/// A frame of more than twice this length is sent in parts. Otherwise the transport would buffer
/// the whole frame for a client that does not read, and neither the budget nor the stall timeout
/// would apply to it.
const PART_BYTES: usize = 64 << 10;

/// An extension of a response: memory that is held until the response is sent.
pub type Held = Arc<Reservation>;

/// Counts the response of a call: a single message at once, a stream when its status has passed.
pub fn count_response(mut response: Response<Body>, mut call: Call) -> Response<ResponseBody> {
    convert_text(response.headers_mut());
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

/// The response to a call that no service gets. It is not counted, as in etcd.
pub fn refusal(status: Status) -> Response<ResponseBody> {
    let mut response = status.into_http();
    convert_text(response.headers_mut());
    response.map(ResponseBody::uncounted)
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
    /// The rest of a long frame.
    unsent: Bytes,
    _memory: Option<Held>,
}

impl ResponseBody {
    /// A body that nothing more is counted of.
    pub fn uncounted(body: Body) -> ResponseBody {
        ResponseBody { body, counted: None, unsent: Bytes::new(), _memory: None }
    }

    /// A single message, whose bytes are counted.
    fn counted(body: Body, call: Call) -> ResponseBody {
        ResponseBody {
            counted: Some((call, ByteCounter::default())),
            ..ResponseBody::uncounted(body)
        }
    }

    /// Wraps the inner body, and goes on counting.
    pub fn wrap(self, wrap: impl FnOnce(Body) -> Body) -> ResponseBody {
        ResponseBody { body: wrap(self.body), ..self }
    }

    /// Keeps a reservation until the body is sent.
    pub fn holding(self, _memory: Option<Held>) -> ResponseBody {
        ResponseBody { _memory, ..self }
    }

    fn poll_whole_frame(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let ResponseBody { body, counted, .. } = self;
        let mut frame = ready!(Pin::new(body).poll_frame(cx));
        if let Some(trailers) = frame.as_mut().and_then(|it| it.as_mut().ok()?.trailers_mut()) {
            convert_text(trailers);
        }
        if let (Some((call, counter)), Some(Ok(frame))) = (counted, &frame)
            && let Some(data) = frame.data_ref()
        {
            call.method().sent_bytes.add(counter.count(data.len()));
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
        self.unsent.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
