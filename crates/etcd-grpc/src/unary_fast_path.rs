//! A fast path for unary calls whose request arrives in one frame, as nearly all do. It reads and writes
//! messages without tonic's buffers and streams, and leaves all other calls to tonic.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::HttpBody;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, Request, Response};
use bytes::{Bytes, BytesMut};
use etcd_proto::grpc_framing::{PREFIX_BYTES, only_message, put_prefix};
use futures_util::Stream;
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::GRPC_CONTENT_TYPE;

use crate::header_lookup::find_header;

/// The maximum number of bytes of a response message, as in etcd.
pub const MAX_SENT_BYTES: usize = i32::MAX as usize;
/// The header that names the compression of messages.
pub(crate) const ENCODING: &str = "grpc-encoding";

/// The frames that were read of a request which tonic has to decode: it may arrive in several frames, be
/// compressed, too large or malformed.
pub struct ReadFrames<E>([Option<Result<Frame<Bytes>, E>>; 2]);

/// Reads a request of at most `limit` bytes if it arrives uncompressed in one frame.
///
/// # Errors
/// The frames read so far if it does not, or if `decode` refuses it.
pub async fn read_request<M, B>(
    request: &mut Request<B>,
    limit: usize,
    decode: impl FnOnce(Bytes) -> Option<M>,
) -> Result<M, ReadFrames<B::Error>>
where
    B: HttpBody<Data = Bytes> + Unpin,
{
    let mut frames = [None, None];
    if find_header(request.headers(), ENCODING).is_none() {
        let body = request.body_mut();
        frames[0] = body.frame().await;
        // The stream of a request that tonic refuses may never end: no second frame is awaited for it.
        let message = frames[0].as_ref().and_then(|frame| message_of(frame, limit));
        if let Some(message) = message.and_then(decode) {
            // Some clients end the stream with an empty frame, and some send more messages.
            if !body.is_end_stream() {
                frames[1] = body.frame().await;
            }
            let has_ended =
                frames[1].as_ref().is_none_or(|frame| body.is_end_stream() && is_empty(frame));
            if has_ended {
                return Ok(message);
            }
        }
    }
    Err(ReadFrames(frames))
}

fn is_empty<E>(frame: &Result<Frame<Bytes>, E>) -> bool {
    frame.as_ref().is_ok_and(|frame| frame.data_ref().is_some_and(Bytes::is_empty))
}

/// A copy of the message that fills this frame. A reference would keep the connection's read buffer,
/// which is reused for the next frames.
fn message_of<E>(frame: &Result<Frame<Bytes>, E>, limit: usize) -> Option<Bytes> {
    let message = only_message(frame.as_ref().ok()?.data_ref()?)?;
    (message.len() <= limit).then(|| Bytes::copy_from_slice(message))
}

/// A body that returns the frames already read once more, and then the others.
pub struct ReplayedBody<B: HttpBody> {
    frames: ReadFrames<B::Error>,
    body: B,
}

impl<E> ReadFrames<E> {
    /// The request as it was before any frame was read.
    pub fn replay<B>(self, request: Request<B>) -> Request<ReplayedBody<B>>
    where
        B: HttpBody<Error = E>,
    {
        request.map(|body| ReplayedBody { frames: self, body })
    }
}

impl<B> HttpBody for ReplayedBody<B>
where
    B: HttpBody<Data = Bytes> + Unpin,
    B::Error: Unpin,
{
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        for frame in &mut self.frames.0 {
            if let Some(frame) = frame.take() {
                return Poll::Ready(Some(frame));
            }
        }
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.frames.0.iter().all(Option::is_none) && self.body.is_end_stream()
    }
}

/// A response message of `len` bytes, which `write` appends, with its prefix.
///
/// # Errors
/// It is too long to be sent.
pub fn encode(len: usize, write: impl FnOnce(&mut BytesMut)) -> Result<Bytes, Status> {
    check_len(len)?;
    let mut bytes = BytesMut::with_capacity(PREFIX_BYTES + len);
    put_prefix(len, &mut bytes);
    write(&mut bytes);
    Ok(bytes.freeze())
}

/// Refuses a response that is longer than [`MAX_SENT_BYTES`], with grpc-go's status.
pub fn check_len(len: usize) -> Result<(), Status> {
    if len <= MAX_SENT_BYTES {
        return Ok(());
    }
    Err(Status::resource_exhausted(format!(
        "grpc: trying to send message larger than max ({len} vs. {MAX_SENT_BYTES})"
    )))
}

/// The HTTP response with this message, which has its prefix, or with this error.
pub fn respond(result: Result<Bytes, Status>) -> Response<Body> {
    match result {
        Ok(message) => ok_response(Body::new(UnaryBody::Message(message))),
        Err(status) => status.into_http(),
    }
}

/// The HTTP response with these frames. The first error ends it.
pub fn respond_in_frames(
    frames: impl Stream<Item = Result<Bytes, Status>> + Send + 'static,
) -> Response<Body> {
    let mut frames = Some(Box::pin(frames));
    ok_response(Body::new(StreamBody::new(futures_util::stream::poll_fn(move |cx| {
        let Some(open) = &mut frames else { return Poll::Ready(None) };
        let mut trailers = HeaderMap::new();
        let status = match std::task::ready!(open.as_mut().poll_next(cx)) {
            Some(Ok(data)) => return Poll::Ready(Some(Ok(Frame::data(data)))),
            Some(Err(status)) => status,
            None => Status::ok(""),
        };
        frames = None;
        Poll::Ready(Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }))))
}

/// The HTTP response with this body, whose trailers have the status.
fn ok_response(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

/// The part of a response that is still to be sent.
enum UnaryBody {
    Message(Bytes),
    Trailers,
    End,
}

impl HttpBody for UnaryBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(match std::mem::replace(&mut *self, UnaryBody::End) {
            UnaryBody::Message(message) => {
                *self = UnaryBody::Trailers;
                Some(Ok(Frame::data(message)))
            }
            UnaryBody::Trailers => Some(Ok(Frame::trailers(ok_trailers()))),
            UnaryBody::End => None,
        })
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, UnaryBody::End)
    }
}

/// Trailers with the status `Ok`.
fn ok_trailers() -> HeaderMap {
    let mut trailers = HeaderMap::with_capacity(2);
    trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
    trailers
}

#[cfg(test)]
mod tests {
    use std::vec::IntoIter;

    use axum::http::HeaderName;
    use bytes::BufMut as _;
    use futures_util::FutureExt as _;

    use super::*;

    type Received = Result<Frame<Bytes>, Status>;
    type Frames = Vec<Received>;

    fn data(bytes: &[u8]) -> Received {
        Ok(Frame::data(Bytes::copy_from_slice(bytes)))
    }

    /// A body of these frames.
    struct TestBody {
        frames: IntoIter<Received>,
        end: End,
    }

    /// When the stream ends.
    #[derive(PartialEq)]
    enum End {
        WithLastFrame,
        AfterLastFrame,
        Never,
    }

    impl HttpBody for TestBody {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Received>> {
            match self.frames.next() {
                None if self.end == End::Never => Poll::Pending,
                next => Poll::Ready(next),
            }
        }

        fn is_end_stream(&self) -> bool {
            self.end == End::WithLastFrame && self.frames.as_slice().is_empty()
        }
    }

    fn request(frames: Frames) -> Request<TestBody> {
        Request::new(TestBody { frames: frames.into_iter(), end: End::AfterLastFrame })
    }

    fn ending_with_last_frame(frames: Frames) -> Request<TestBody> {
        Request::new(TestBody { frames: frames.into_iter(), end: End::WithLastFrame })
    }

    /// The message, or the bytes that are left to tonic.
    async fn decoded(mut request: Request<TestBody>) -> Result<Bytes, Bytes> {
        match read_request(&mut request, 4, Some).await {
            Ok(message) => Ok(message),
            Err(frames) => {
                let collected = frames.replay(request).into_body().collect().await;
                Err(collected.expect("no error").to_bytes())
            }
        }
    }

    #[tokio::test]
    async fn a_message_in_one_frame_is_read() {
        let whole = [0, 0, 0, 0, 2, b'a', b'b'];
        assert_eq!(decoded(request(vec![data(&whole)])).await, Ok(Bytes::from_static(b"ab")));
        assert_eq!(decoded(request(vec![data(&[0; 5])])).await, Ok(Bytes::new()));
        assert_eq!(
            decoded(ending_with_last_frame(vec![data(&whole)])).await,
            Ok(Bytes::from_static(b"ab"))
        );
        let with_end = || vec![data(&whole), data(&[])];
        assert_eq!(
            decoded(ending_with_last_frame(with_end())).await,
            Ok(Bytes::from_static(b"ab"))
        );
        // More may follow the empty frame.
        assert!(decoded(request(with_end())).await.is_err());
    }

    #[tokio::test]
    async fn other_requests_are_left_to_tonic_unchanged() {
        let whole = [0, 0, 0, 0, 2, b'a', b'b'];
        let compressed = [1, 0, 0, 0, 2, b'a', b'b'];
        let too_large = [0, 0, 0, 0, 5, 1, 2, 3, 4, 5];
        let more = [0, 0, 0, 0, 2, b'a', b'b', 0];
        let frames: [Frames; 8] = [
            vec![],
            vec![data(&whole[..3])],
            vec![data(&whole[..6]), data(&whole[6..])],
            vec![data(&whole), data(&whole)],
            vec![data(&whole[..5]), data(&whole[5..6]), data(&whole[6..])],
            vec![data(&compressed)],
            vec![data(&too_large)],
            vec![data(&more)],
        ];
        for frames in frames {
            let parts = frames.iter().filter_map(|frame| frame.as_ref().ok()?.data_ref());
            let all = parts.flatten().copied().collect::<Bytes>();
            assert_eq!(decoded(request(frames)).await, Err(all));
        }
        let mut encoded = request(vec![data(&whole)]);
        let gzip = HeaderValue::from_static("gzip");
        encoded.headers_mut().insert(HeaderName::from_static(ENCODING), gzip);
        assert_eq!(decoded(encoded).await, Err(Bytes::copy_from_slice(&whole)));
    }

    #[test]
    fn a_request_that_tonic_refuses_is_not_read_to_its_end() {
        for prefix in [[0, 0, 0, 0, 5], [2, 0, 0, 0, 0], [0, 255, 255, 255, 255]] {
            let frames = vec![data(&prefix)].into_iter();
            let mut request = Request::new(TestBody { frames, end: End::Never });
            let read = read_request(&mut request, 4, Some).now_or_never();
            assert!(matches!(read, Some(Err(_))), "{prefix:?}");
        }
        let mut request =
            Request::new(TestBody { frames: vec![data(&[0; 5])].into_iter(), end: End::Never });
        let read = read_request(&mut request, 4, |_| None::<()>).now_or_never();
        assert!(matches!(read, Some(Err(_))), "the message is malformed");
    }

    #[tokio::test]
    async fn a_malformed_message_is_left_to_tonic() {
        let mut request = request(vec![data(&[0, 0, 0, 0, 1, 7])]);
        let read = read_request(&mut request, 4, |_| None::<()>).await;
        let Err(frames) = read else { panic!("it was refused") };
        let all = frames.replay(request).into_body().collect().await.expect("no error").to_bytes();
        assert_eq!(all, [0, 0, 0, 0, 1, 7][..]);
    }

    #[tokio::test]
    async fn trailers_and_errors_come_through() {
        let trailers = Ok(Frame::trailers(ok_trailers()));
        let frames = vec![data(&[0; 5]), trailers];
        let mut request = request(frames);
        let Err(frames) = read_request(&mut request, 4, Some).await else { panic!("trailers") };
        let collected = frames.replay(request).into_body().collect().await.expect("no error");
        assert_eq!(collected.trailers(), Some(&ok_trailers()));
        let frames = vec![data(&[0; 5]), Err(Status::cancelled("gone"))];
        let mut request = self::request(frames);
        let Err(frames) = read_request(&mut request, 4, Some).await else { panic!("an error") };
        let error = frames.replay(request).into_body().collect().await.expect_err("it was cut off");
        assert_eq!(error.message(), "gone");
    }

    #[tokio::test]
    async fn a_response_is_a_message_and_a_status() {
        let message = encode(2, |bytes| bytes.put_slice(b"ab"));
        let response = respond(message);
        assert_eq!(response.headers()[CONTENT_TYPE], "application/grpc");
        // An exact size would add the header `content-length`, which etcd does not send.
        assert_eq!(response.body().size_hint().exact(), None);
        let collected = response.into_body().collect().await.expect("no error");
        assert_eq!(collected.trailers(), Some(&ok_trailers()));
        assert_eq!(collected.to_bytes(), [0, 0, 0, 0, 2, b'a', b'b'][..]);
        let response = respond(Err(Status::not_found("no")));
        assert_eq!(response.headers()[Status::GRPC_STATUS], "5");
    }
}
