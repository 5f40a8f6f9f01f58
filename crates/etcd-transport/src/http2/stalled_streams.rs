//! Counts the response of an HTTP/2 stream, and notices if its client does not read it.
//!
//! hyper polls a body until that is pending, or until flow control stops a frame. So a stream that
//! is pending right after a frame waits for its client. Only then does it get a timer.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::HeaderMap;
use hyper::body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;
use tonic::Status;

use crate::admission::{Account, OpenStream, STALLED_STREAM_BYTES};
use crate::http2::read_ahead::ReadAhead;

// The body and the [`TimedStream`] communicate through these variables, because hyper's future lies
// between them and gives no access to the body.
thread_local! {
    static BODY_POLL: Cell<Option<BodyPoll>> = const { Cell::new(None) };
    /// Set while a stream is polled whose response has had no data yet. The body takes the account
    /// to count its first data.
    static ACCOUNT: Cell<Option<Arc<Account>>> = const { Cell::new(None) };
}

/// The result of the last poll of a body.
#[derive(Clone, Copy)]
enum BodyPoll {
    /// The body has returned its first data, which are counted separately.
    First,
    Ready,
    Pending,
    NoRoom,
}

pin_project! {
    /// A response body whose polls the stream can see.
    pub(crate) struct ObservedBody<B> {
        #[pin]
        pub(crate) body: B,
        pub(crate) is_grpc: bool,
    }
}

impl<B: Body<Data = Bytes>> Body for ObservedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let this = self.project();
        let mut frame = this.body.poll_frame(cx);
        BODY_POLL.set(Some(if frame.is_ready() { BodyPoll::Ready } else { BodyPoll::Pending }));
        if let Poll::Ready(Some(Ok(frame))) = &mut frame
            && let Some(data) = frame.data_mut()
            && let Some(account) = ACCOUNT.take()
        {
            match account.admit_response(std::mem::take(data)) {
                Some(counted) => {
                    *data = counted;
                    BODY_POLL.set(Some(BodyPoll::First));
                }
                None if *this.is_grpc => *frame = refusal(),
                None => {
                    BODY_POLL.set(Some(BodyPoll::NoRoom));
                    return Poll::Pending;
                }
            }
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// The trailers of a gRPC response for which there is no room. It may be that of an applied write, so they must not
/// ask the client to try again.
#[cold]
fn refusal() -> Frame<Bytes> {
    let mut trailers = HeaderMap::new();
    let status = Status::unavailable(etcd_budget::Error::ResponseDropped.to_string());
    status.add_header(&mut trailers).expect("its text is valid");
    Frame::trailers(trailers)
}

pin_project! {
    /// hyper's future of a stream, which has a timer while its client stalls.
    pub(crate) struct TimedStream<F> {
        #[pin]
        future: F,
        stream: OpenStream,
        // `None` once the response has had data.
        account: Option<Arc<Account>>,
        read_ahead: Option<ReadAhead>,
        timeout: Option<BoxFuture<'static, ()>>,
    }
}

impl<F> TimedStream<F> {
    pub(crate) fn new(future: F, stream: OpenStream) -> TimedStream<F> {
        let (account, read_ahead) = (Some(stream.account.clone()), ReadAhead::take_new());
        TimedStream { future, stream, account, read_ahead, timeout: None }
    }
}

impl<F: Future<Output = ()>> Future for TimedStream<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        BODY_POLL.set(None);
        ACCOUNT.set(this.account.take());
        let polled = this.future.poll(cx);
        *this.account = ACCOUNT.take();
        if let Some(read_ahead) = ReadAhead::take_new() {
            *this.read_ahead = Some(read_ahead);
        }
        if polled.is_ready() {
            return Poll::Ready(());
        }
        if let Some(read_ahead) = this.read_ahead {
            read_ahead.fill(cx);
        }
        if BODY_POLL.get().is_some() {
            this.stream.request = None;
        }
        match BODY_POLL.get() {
            Some(last @ (BodyPoll::First | BodyPoll::Ready)) => {
                let unsent = if matches!(last, BodyPoll::First) { 0 } else { STALLED_STREAM_BYTES };
                *this.timeout = Some(Box::pin(this.stream.account.clone().stall_timeout(unsent)))
            }
            Some(BodyPoll::Pending) => *this.timeout = None,
            Some(BodyPoll::NoRoom) => return Poll::Ready(()),
            None => {}
        }
        // The stream ends with its connection. Dropped before that, it would be reset with CANCEL.
        this.timeout.take_if(|timeout| timeout.as_mut().poll(cx).is_ready());
        Poll::Pending
    }
}
