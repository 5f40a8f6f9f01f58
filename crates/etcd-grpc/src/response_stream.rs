//! Sends the messages of a stream as etcd's gRPC library does, since some clients rely on its choices.
//!
//! Erlang's client takes one message from each DATA frame, and takes headers without a message for an error.
//! A frame for each message costs a busy watch stream half as much again, so libraries that do not need it are spared.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::HttpBody;
use axum::http::{HeaderMap, Response};
use bytes::Bytes;
use etcd_proto::grpc_framing::MessageCounter;
use futures_util::future::OptionFuture;
use http_body::Frame;
use http_body_util::BodyExt as _;
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Status;
use tonic::body::Body;

use crate::client_library::reads_joined_messages;
use crate::deadline::Deadline;
use crate::{gzip, statuses};

/// What a stream has to know of its request.
#[derive(Debug, Clone, Copy, Default)]
pub struct Reader {
    deadline: Option<Instant>,
    reads_joined_messages: bool,
}

impl Reader {
    /// The client that has sent these headers.
    pub fn of(request: &HeaderMap) -> Reader {
        Reader {
            deadline: Deadline::of_client(request),
            // The compressor takes one message from each frame.
            reads_joined_messages: reads_joined_messages(request) && !gzip::is_used(request),
        }
    }
}

/// Holds the headers of a stream back until its first message or its status is ready. Each message then
/// begins a frame if the reader may need that, and the stream ends at the reader's deadline.
pub async fn respond(
    response: impl Future<Output = Response<Body>>,
    Reader { deadline, reads_joined_messages: joins }: Reader,
) -> Response<Body> {
    let mut deadline = deadline.map(|at| Box::pin(sleep_until(at)));
    let start = async {
        let (head, mut body) = response.await.into_parts();
        (head, body.frame().await, body)
    };
    let (mut head, first, body) = tokio::select! {
        biased;
        started = start => started,
        Some(()) = OptionFuture::from(deadline.as_mut()) => {
            return statuses::deadline_exceeded().into_http();
        }
    };
    let body = match first.map(|frame| frame.map(Frame::into_data)) {
        Some(Ok(Ok(unsent))) => Body::new(MessageFrames {
            body,
            unsent,
            messages: MessageCounter::default(),
            joins,
            deadline,
        }),
        Some(Ok(Err(trailers))) => {
            head.headers.extend(trailers.into_trailers().unwrap_or_default());
            Body::empty()
        }
        Some(Err(status)) => return status.into_http(),
        // The headers have the status already.
        None => Body::empty(),
    };
    Response::from_parts(head, body)
}

/// A body of which no frame has parts of two messages, unless it `joins` them.
struct MessageFrames {
    body: Body,
    /// The rest of the last frame of `body`.
    unsent: Bytes,
    messages: MessageCounter,
    joins: bool,
    deadline: Option<Pin<Box<Sleep>>>,
}

impl HttpBody for MessageFrames {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let MessageFrames { body, unsent, messages, joins, deadline } = self.get_mut();
        while unsent.is_empty() {
            // Within a message, a client would report a broken stream in place of the status.
            if messages.is_between_messages()
                && deadline.take_if(|sleep| sleep.as_mut().poll(cx).is_ready()).is_some()
            {
                *body = Body::empty();
                let mut trailers = HeaderMap::new();
                statuses::deadline_exceeded().add_header(&mut trailers)?;
                return Poll::Ready(Some(Ok(Frame::trailers(trailers))));
            }
            match ready!(Pin::new(&mut *body).poll_frame(cx)?).map(Frame::into_data) {
                Some(Ok(data)) => *unsent = data,
                Some(Err(trailers)) => {
                    *deadline = None;
                    return Poll::Ready(Some(Ok(trailers)));
                }
                None => return Poll::Ready(None),
            }
        }
        let len = if *joins {
            messages.count(unsent);
            unsent.len()
        } else {
            messages.read_message(unsent)
        };
        // An empty rest would keep the memory of the whole frame.
        let data = if len == unsent.len() { std::mem::take(unsent) } else { unsent.split_to(len) };
        Poll::Ready(Some(Ok(Frame::data(data))))
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::time::Duration;

    use etcd_proto::grpc_framing::with_prefix;
    use futures_util::{FutureExt as _, StreamExt as _, stream};

    use super::*;
    use crate::unary_fast_path::respond_in_frames;

    /// A response with these chunks, which then stays open.
    fn open(chunks: Vec<Bytes>) -> impl Future<Output = Response<Body>> {
        ready(respond_in_frames(stream::iter(chunks).map(Ok).chain(stream::pending())))
    }

    fn in_a_second() -> Reader {
        Reader { deadline: Some(Instant::now() + Duration::from_secs(1)), ..Reader::default() }
    }

    #[tokio::test]
    async fn only_a_known_library_gets_two_messages_in_a_frame() {
        let message = with_prefix(b"abc");
        for (agent, encoding, messages) in [
            ("grpc-go/1.76.0", "identity", 2),
            ("grpc-go/1.76.0", "gzip", 1),
            ("app/1 grpc-python/1.70.0 grpc-c/45.0.0 (linux; chttp2)", "identity", 2),
            ("grpc-erlang-eetcd/0.3.6", "identity", 1),
            ("", "identity", 1),
        ] {
            let mut request = HeaderMap::new();
            request.insert("user-agent", agent.parse().expect("ASCII"));
            request.insert("grpc-encoding", encoding.parse().expect("ASCII"));
            let response = respond(open(vec![message.repeat(2).into()]), Reader::of(&request));
            let frame = response.await.frame().await.expect("a frame").expect("no error");
            assert_eq!(frame.into_data().expect("data"), message.repeat(messages), "{agent}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_message_ends_a_frame_whatever_the_size_of_the_chunks() {
        let messages = [&b"abc"[..], b"", b"d", &[7; 20]].map(with_prefix);
        let all = messages.concat();
        for size in 1..=all.len() {
            let chunks = all.chunks(size).map(Bytes::copy_from_slice).collect();
            let mut body = respond(open(chunks), in_a_second()).await.into_body();
            for message in &messages {
                let mut received = Vec::new();
                while received.len() < message.len() {
                    let frame = body.frame().await.expect("a frame").expect("no error");
                    received.extend(frame.into_data().expect("data"));
                }
                assert_eq!(received, *message, "chunks of {size}");
            }
            let end = body.collect().await.expect("no error");
            assert_eq!(end.trailers().expect("a status")[Status::GRPC_STATUS], "4");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_without_a_message_has_its_status_in_its_headers() {
        assert!(respond(open(Vec::new()), Reader::default()).now_or_never().is_none());
        let late = respond(open(Vec::new()), in_a_second()).await;
        assert_eq!(late.headers()[Status::GRPC_STATUS], "4");
        let ended = respond(ready(respond_in_frames(stream::empty())), Reader::default()).await;
        assert_eq!(ended.headers()[Status::GRPC_STATUS], "0");
        assert!(ended.body().is_end_stream());
    }
}
