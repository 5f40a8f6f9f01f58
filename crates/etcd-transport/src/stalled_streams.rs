//! Resets an HTTP/2 stream whose client does not read it.
//!
//! hyper polls a body until that is pending, or until flow control stops a frame. So a stream that
//! is pending right after a frame waits for its client. Only then does it get a timer.

use std::cell::Cell;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use hyper::body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;

use crate::admission::OpenStream;

thread_local! {
    /// The result of the last poll of a body. hyper's future owns the body, and offers no other
    /// way from it to the [`TimedStream`] around it.
    static BODY_POLL: Cell<Option<Poll<()>>> = const { Cell::new(None) };
}

pin_project! {
    /// A response body whose polls the stream can see.
    pub(crate) struct ObservedBody<B> {
        #[pin]
        pub(crate) body: B,
    }
}

impl<B: Body> Body for ObservedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let frame = self.project().body.poll_frame(cx);
        BODY_POLL.set(Some(if frame.is_ready() { Poll::Ready(()) } else { Poll::Pending }));
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

pin_project! {
    /// hyper's future of a stream, which ends early if its client stalls.
    pub(crate) struct TimedStream<F> {
        #[pin]
        future: F,
        stream: OpenStream,
        timeout: Option<BoxFuture<'static, ()>>,
    }
}

impl<F> TimedStream<F> {
    pub(crate) fn new(future: F, stream: OpenStream) -> TimedStream<F> {
        TimedStream { future, stream, timeout: None }
    }
}

impl<F: Future<Output = ()>> Future for TimedStream<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        BODY_POLL.set(None);
        if this.future.poll(cx).is_ready() {
            return Poll::Ready(());
        }
        match BODY_POLL.get() {
            Some(Poll::Ready(())) => {
                *this.timeout = Some(Box::pin(this.stream.account.clone().stall_timeout()))
            }
            Some(Poll::Pending) => *this.timeout = None,
            None => {}
        }
        this.timeout.as_mut().map_or(Poll::Pending, |timeout| timeout.as_mut().poll(cx))
    }
}
