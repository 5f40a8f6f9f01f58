//! Reads the request body of a long-lived HTTP/2 stream ahead of its handler.
//!
//! h2 buffers up to a flow-control window for each stream that is not read, and does not tell how much it holds.
//! So after each poll of the stream, what its handler has left moves into a queue that the budget counts.

use std::cell::Cell;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};

use axum::BoxError;
use bytes::{Bytes, BytesMut};
use etcd_budget::{Budget, Client, Pool, Reservation};
use futures_util::future::{self, BoxFuture};
use hyper::body::{Body, Frame};
use parking_lot::Mutex;
use tonic::Status;

use crate::http2::flow_control::STREAM_WINDOW;

/// Small frames are joined to chunks of this size. A queue of one chunk needs no reservation.
const CHUNK_BYTES: usize = 16 << 10;
/// The second half of the pool is for queues up to this size, such as the renewals of 16,000 leases.
const SHORT_QUEUE_BYTES: usize = 256 << 10;
/// The longest queue, if that is at most a fifth of the pool. Beyond it flow control stops the client.
const MAX_QUEUE_BYTES: usize = 4 << 20;

thread_local! {
    /// Passes a new queue from [`read_ahead`] to the stream's future. hyper gives a service no access to that future.
    static NEW_READ_AHEAD: Cell<Option<ReadAhead>> = const { Cell::new(None) };
}

/// Returns a body with the same data, which count against [`Pool::UnreadRequests`] until they are read. It fails with
/// `Unavailable` if the pool has no room. Trailers are dropped.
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
        chunks: VecDeque::new(),
        bytes: 0,
        is_full: false,
        memory: budget.reservation(Pool::UnreadRequests, client.clone()),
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
        while !self.is_full
            && matches!(self.source, Source::Open(_))
            && let Poll::Ready(data) = self.poll_source(cx)
        {
            self.push(&data);
            if let Some(reader) = self.reader.take() {
                reader.wake();
            }
        }
    }
}

struct Queue<B> {
    source: Source<B>,
    chunks: VecDeque<BytesMut>,
    bytes: usize,
    /// Nothing is added until it is empty, and `memory` includes the window.
    is_full: bool,
    memory: Reservation,
    client: Client,
    reader: Option<Waker>,
    /// The handler has read all that there is, so the next [`ReadAhead::fill`] has nothing to do.
    is_drained: bool,
}

/// What follows the chunks.
enum Source<B> {
    Open(B),
    Failing(BoxFuture<'static, Status>),
    Ended,
}

impl<B: Body<Data = Bytes, Error: Into<BoxError>> + Unpin> Queue<B> {
    /// The next data of an open source; empty if there is something else.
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

    fn push(&mut self, data: &[u8]) {
        match self.chunks.back_mut() {
            Some(last) if last.len() + data.len() <= CHUNK_BYTES => last.extend_from_slice(data),
            _ => self.chunks.extend(data.chunks(CHUNK_BYTES).map(BytesMut::from)),
        }
        self.bytes += data.len();
        if self.bytes <= CHUNK_BYTES.max(self.memory.bytes()) {
            return;
        }
        let budget = self.memory.budget().clone();
        self.is_full = self.bytes >= MAX_QUEUE_BYTES.min(budget.capacity(Pool::UnreadRequests) / 5);
        let window = if self.is_full { STREAM_WINDOW as usize } else { 0 };
        if !self.reserve(self.bytes.next_multiple_of(CHUNK_BYTES) + window) {
            self.clear();
            let client = self.client.clone();
            self.source = Source::Failing(Box::pin(async move {
                Status::unavailable(budget.refuse(Pool::UnreadRequests, &client).await.to_string())
            }));
        }
    }

    fn pop(&mut self) -> Option<Bytes> {
        let chunk = self.chunks.pop_front()?;
        self.bytes -= chunk.len();
        if self.bytes == 0 && self.memory.bytes() > 0 {
            self.clear();
        }
        Some(chunk.freeze())
    }

    fn reserve(&mut self, bytes: usize) -> bool {
        if bytes > SHORT_QUEUE_BYTES {
            return self.memory.try_spare(bytes);
        }
        let has_room = !self.memory.budget().is_full(Pool::UnreadRequests);
        if has_room {
            self.memory.resize(bytes);
        }
        has_room
    }

    fn clear(&mut self) {
        (self.chunks, self.bytes, self.is_full) = (VecDeque::new(), 0, false);
        self.memory.resize(0);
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
                Source::Ended => return Poll::Ready(None),
            }
            let Poll::Ready(data) = queue.poll_source(cx) else {
                queue.is_drained = true;
                queue.reader.get_or_insert_with(|| cx.waker().clone()).clone_from(cx.waker());
                return Poll::Pending;
            };
            match data.len() {
                1..=CHUNK_BYTES => return Poll::Ready(Some(Ok(Frame::data(data)))),
                // A large frame is split into chunks, or the decoder's buffer would grow to its size and stay so.
                _ => queue.push(&data),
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
    async fn a_long_queue_stops_the_client_and_counts_its_window() {
        let budget = small_budget();
        let (data, body) = unread(&budget, 5 << 20, None);
        assert_eq!(budget.used(Pool::UnreadRequests) >> 20, 3);
        assert_eq!(body.collect().await.expect("a body").to_bytes(), data);
        assert_eq!(budget.used(Pool::UnreadRequests), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn long_queues_leave_room_for_short_ones() {
        let budget = small_budget();
        let (_, first) = unread(&budget, 5 << 20, None);
        let (_, second) = unread(&budget, 5 << 20, None);
        assert_eq!(second.collect().await.expect_err("no room").code(), Code::Unavailable);
        let mut short = Vec::new();
        for _ in 0..16 {
            short.push(unread(&budget, SHORT_QUEUE_BYTES, None));
        }
        for (data, body) in short {
            assert_eq!(body.collect().await.expect("a body").to_bytes(), data);
        }
        drop(first);
        assert_eq!(budget.used(Pool::UnreadRequests), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn the_smallest_pool_holds_the_renewals_of_twice_100_000_leases() {
        let budget = small_budget();
        let bodies = [unread(&budget, 1_600_000, None), unread(&budget, 1_600_000, None)];
        for (data, body) in bodies {
            assert_eq!(body.collect().await.expect("a body").to_bytes(), data);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_error_follows_the_data() {
        let (data, mut body) = unread(&small_budget(), 3000, Some(Status::cancelled("")));
        let frame = body.frame().await.expect("a frame").expect("data");
        assert_eq!(frame.data_ref(), Some(&data));
        assert_eq!(body.collect().await.expect_err("its end").code(), Code::Cancelled);
    }
}
