//! Reads the request body of a long-lived HTTP/2 stream ahead of its handler.
//!
//! h2 buffers up to a flow-control window for each stream that is not read, and does not tell how much it holds.
//! So after each poll of the stream, what its handler has left moves into a small buffer. While that is full, the budget
//! counts the window.

use std::cell::Cell;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};

use axum::BoxError;
use bytes::{Bytes, BytesMut};
use etcd_budget::{Budget, Charge, Client, Pool, Reservation};
use futures_util::future::{self, BoxFuture};
use hyper::body::{Body, Frame};
use parking_lot::Mutex;
use tonic::Status;

/// The handler gets at most this much at a time, or the decoder's buffer would grow to the size of a frame and stay so.
/// A shorter backlog is counted with its stream.
const CHUNK_BYTES: usize = 16 << 10;
/// What a long-lived call takes beyond an ordinary stream.
const CALL_BYTES: usize = 8 << 10;

thread_local! {
    /// Passes a new queue from [`read_ahead`] to the stream's future. hyper gives a service no access to that future.
    static NEW_READ_AHEAD: Cell<Option<ReadAhead>> = const { Cell::new(None) };
}

/// Returns a body with the same data, which count against [`Pool::UnreadRequests`] until they are read. It fails with
/// `Unavailable` if there is no room. Trailers are dropped.
///
/// A service must call it in its `call` or its future, not on another task.
pub fn read_ahead<B>(
    body: B,
    budget: &Budget,
    client: Client,
) -> impl Body<Data = Bytes, Error = Status> + Send + Unpin + use<B>
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin + 'static,
{
    let queue = Arc::new(Mutex::new(Queue {
        source: Source::Open(body),
        unread: BytesMut::new(),
        window: None,
        _call: budget.charge(Pool::Streams, CALL_BYTES),
        budget: budget.clone(),
        client,
        reader: None,
        is_drained: false,
    }));
    NEW_READ_AHEAD.set(Some(ReadAhead(Arc::<Mutex<Queue<B>>>::downgrade(&queue))));
    QueuedBody(queue)
}

/// The handle with which the stream's future fills a queue.
pub(crate) struct ReadAhead(Weak<Mutex<dyn AnyQueue>>);

impl ReadAhead {
    /// Takes the handle of the queue that a service has just made on this thread.
    pub(crate) fn take_new() -> Option<ReadAhead> {
        NEW_READ_AHEAD.take()
    }

    /// Queues what has arrived.
    pub(crate) fn fill(&self, cx: &mut Context<'_>) {
        if let Some(queue) = self.0.upgrade() {
            queue.lock().fill(cx);
        }
    }
}

/// Erases the type of the body. A boxed body would do that too, but would cost each request a cache miss.
trait AnyQueue: Send {
    fn fill(&mut self, cx: &mut Context<'_>);
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Send + Unpin> AnyQueue for Queue<B> {
    fn fill(&mut self, cx: &mut Context<'_>) {
        if std::mem::take(&mut self.is_drained) {
            return;
        }
        while self.unread.len() < CHUNK_BYTES
            && matches!(self.source, Source::Open(_))
            && let Poll::Ready(data) = self.poll_source(cx)
        {
            self.unread.extend_from_slice(&data);
            if let Some(reader) = self.reader.take() {
                reader.wake();
            }
        }
        if self.unread.len() >= CHUNK_BYTES && self.window.is_none() {
            self.count_window();
        }
    }
}

struct Queue<B> {
    source: Source<B>,
    unread: BytesMut,
    /// Counts the data that h2 may buffer. It is set when `unread` is full, and cleared when the
    /// handler has caught up.
    window: Option<Reservation>,
    _call: Charge,
    budget: Budget,
    client: Client,
    reader: Option<Waker>,
    /// The handler has read all that there is, so the next [`ReadAhead::fill`] has nothing to do.
    is_drained: bool,
}

/// What follows the unread bytes.
enum Source<B> {
    Open(B),
    Failing(BoxFuture<'static, Status>),
    Ended,
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> Queue<B> {
    /// The next data of the body. Empty for trailers, after an error, and at the end.
    fn poll_source(&mut self, cx: &mut Context<'_>) -> Poll<Bytes> {
        if let Source::Open(body) = &mut self.source {
            self.source = match ready!(Pin::new(body).poll_frame(cx)) {
                Some(Ok(frame)) => return Poll::Ready(frame.into_data().unwrap_or_default()),
                Some(Err(error)) => {
                    Source::Failing(Box::pin(future::ready(Status::from_error(error.into()))))
                }
                None => Source::Ended,
            };
        }
        Poll::Ready(Bytes::new())
    }

    fn count_window(&mut self) {
        let bytes = self.unread.len() + self.budget.stream_window_bytes();
        self.window = self.budget.count_unread(&self.client, bytes);
        if self.window.is_none() {
            let (budget, client) = (self.budget.clone(), self.client.clone());
            self.unread = BytesMut::new();
            self.source = Source::Failing(Box::pin(async move {
                Status::unavailable(budget.refuse(Pool::UnreadRequests, &client).await.to_string())
            }));
        }
    }

    fn pop(&mut self) -> Option<Bytes> {
        match self.unread.len() {
            0 => None,
            1..=CHUNK_BYTES => Some(std::mem::take(&mut self.unread).freeze()),
            _ => Some(self.unread.split_to(CHUNK_BYTES).freeze()),
        }
    }
}

struct QueuedBody<B>(Arc<Mutex<Queue<B>>>);

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> Body for QueuedBody<B> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut queue = self.0.lock();
        queue.is_drained = false;
        loop {
            if let Some(chunk) = queue.pop() {
                return Poll::Ready(Some(Ok(Frame::data(chunk))));
            }
            match &mut queue.source {
                Source::Open(_) => {}
                Source::Failing(failure) => {
                    let status = ready!(failure.as_mut().poll(cx));
                    queue.source = Source::Ended;
                    return Poll::Ready(Some(Err(status)));
                }
                Source::Ended => {
                    queue.window = None;
                    return Poll::Ready(None);
                }
            }
            let Poll::Ready(data) = queue.poll_source(cx) else {
                (queue.is_drained, queue.window) = (true, None);
                queue.reader.get_or_insert_with(|| cx.waker().clone()).clone_from(cx.waker());
                return Poll::Pending;
            };
            match data.len() {
                1..=CHUNK_BYTES => return Poll::Ready(Some(Ok(Frame::data(data)))),
                _ => queue.unread.extend_from_slice(&data),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use etcd_budget::Options;
    use futures_util::{StreamExt as _, stream};
    use http_body_util::{BodyExt as _, StreamBody};
    use tonic::Code;
    use tonic::body::Body;

    use super::*;

    /// A budget whose pool has the least capacity.
    fn small_budget() -> Budget {
        let budget = Budget::default();
        budget.configure(Options { memory_bytes: 1, ..Options::UNLIMITED });
        budget
    }

    /// Returns the data, and their body once the stream has queued what it may.
    fn unread(budget: &Budget, bytes: usize, end: Option<Status>) -> (Bytes, Body) {
        let data: Bytes = (0..bytes).map(|at| (at % 251) as u8).collect();
        let frames: Vec<_> = data.chunks(1000).map(|part| data.slice_ref(part)).collect();
        let frames =
            stream::iter(frames).map(Frame::data).map(Ok).chain(stream::iter(end.map(Err)));
        let body = read_ahead(StreamBody::new(frames), budget, Client::default());
        ReadAhead::take_new().expect("a new queue").fill(&mut Context::from_waker(Waker::noop()));
        (data, Body::new(body))
    }

    #[tokio::test(start_paused = true)]
    async fn a_backlog_stops_the_client_and_counts_its_window() {
        let budget = small_budget();
        let _short = unread(&budget, CHUNK_BYTES - 1, None);
        assert_eq!(budget.used(Pool::UnreadRequests), 0);
        let (data, body) = unread(&budget, 5 << 20, None);
        assert_eq!(budget.used(Pool::UnreadRequests), 17_000 + budget.stream_window_bytes());
        assert_eq!(body.collect().await.expect("a body").to_bytes(), data);
        assert_eq!(budget.used(Pool::UnreadRequests), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_backlog_without_room_is_refused() {
        let budget = small_budget();
        let _others = budget.charge(Pool::UnreadRequests, 2 * Pool::MIN_BYTES);
        let (_, body) = unread(&budget, 5 << 20, None);
        assert_eq!(body.collect().await.expect_err("no room").code(), Code::Unavailable);
    }

    #[tokio::test(start_paused = true)]
    async fn an_error_follows_the_data() {
        let (data, mut body) = unread(&small_budget(), 3000, Some(Status::cancelled("")));
        let frame = body.frame().await.expect("a frame").expect("data");
        assert_eq!(frame.data_ref(), Some(&data));
        assert_eq!(body.collect().await.expect_err("its end").code(), Code::Cancelled);
    }
}
