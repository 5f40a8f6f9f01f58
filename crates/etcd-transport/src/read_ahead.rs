//! Reads the request body of a long-lived HTTP/2 stream ahead of its handler.
//!
//! h2 buffers up to a flow-control window for each stream that is not read, and does not tell how much
//! it holds. So a task moves the data into a queue, which the budget counts.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{Bytes, BytesMut};
use etcd_budget::{Budget, Client, Pool, Reservation};
use http_body_util::BodyExt as _;
use hyper::body::Frame;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use tonic::body::Body;

use crate::serve::STREAM_WINDOW;

/// Small frames are joined to chunks of this size. A queue of one chunk needs no reservation.
const CHUNK_BYTES: usize = 16 << 10;
/// The second half of the pool is for queues up to this size, such as the renewals of 16,000 leases.
const SHORT_QUEUE_BYTES: usize = 256 << 10;
/// The longest queue, if that is at most a fifth of the pool. Beyond it flow control stops the client.
const MAX_QUEUE_BYTES: usize = 4 << 20;

/// Returns a body with the same data, which counts against [`Pool::Backlogs`] until it is read. It fails with
/// `Unavailable` if the pool has no room. Trailers are dropped.
pub fn read_ahead(body: Body, budget: &Budget, client: Client) -> Body {
    let queue = Queue {
        chunks: VecDeque::new(),
        bytes: 0,
        memory: budget.reservation(Pool::Backlogs, client.clone()),
        end: None,
        reader: None,
    };
    let shared = Arc::new(Shared { queue: Mutex::new(queue), emptied: Notify::new() });
    let task = tokio::spawn(fill(body, shared.clone(), budget.clone(), client));
    Body::new(QueuedBody { shared, _task: AbortOnDropHandle::new(task) })
}

struct Shared {
    queue: Mutex<Queue>,
    /// Notified when a queue with a reservation has become empty.
    emptied: Notify,
}

struct Queue {
    chunks: VecDeque<BytesMut>,
    bytes: usize,
    memory: Reservation,
    /// How the body ends after the chunks.
    end: Option<Result<(), Status>>,
    reader: Option<Waker>,
}

/// What the task does after it has queued data.
enum Next {
    Read,
    WaitUntilEmpty,
    Refuse,
}

async fn fill(mut body: Body, shared: Arc<Shared>, budget: Budget, client: Client) {
    let end = loop {
        let data = match body.frame().await {
            Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
            Some(Err(status)) => break Err(status),
            None => break Ok(()),
        };
        let next = shared.queue.lock().push(&data);
        // It would keep the read buffer of the connection alive.
        drop(data);
        match next {
            Next::Read => {}
            Next::WaitUntilEmpty => {
                while shared.queue.lock().bytes > 0 {
                    shared.emptied.notified().await;
                }
            }
            Next::Refuse => {
                drop(body);
                let error = budget.refuse(Pool::Backlogs, &client).await;
                break Err(Status::unavailable(error.to_string()));
            }
        }
    };
    let mut queue = shared.queue.lock();
    queue.end = Some(end);
    queue.wake_reader();
}

impl Queue {
    fn push(&mut self, data: &[u8]) -> Next {
        match self.chunks.back_mut() {
            Some(last) if last.len() + data.len() <= CHUNK_BYTES => last.extend_from_slice(data),
            _ if data.is_empty() => return Next::Read,
            _ => self.chunks.extend(data.chunks(CHUNK_BYTES).map(BytesMut::from)),
        }
        self.bytes += data.len();
        self.wake_reader();
        if self.bytes <= CHUNK_BYTES.max(self.memory.bytes()) {
            return Next::Read;
        }
        let capacity = self.memory.budget().capacity(Pool::Backlogs);
        let (next, bytes) = match self.bytes >= MAX_QUEUE_BYTES.min(capacity / 5) {
            true => (Next::WaitUntilEmpty, self.bytes + STREAM_WINDOW as usize),
            false => (Next::Read, self.bytes.next_multiple_of(CHUNK_BYTES)),
        };
        if self.reserve(bytes) {
            return next;
        }
        self.clear();
        Next::Refuse
    }

    fn reserve(&mut self, bytes: usize) -> bool {
        if bytes > SHORT_QUEUE_BYTES {
            return self.memory.try_spare(bytes);
        }
        let has_room = !self.memory.budget().is_full(Pool::Backlogs);
        if has_room {
            self.memory.resize(bytes);
        }
        has_room
    }

    fn clear(&mut self) {
        (self.chunks, self.bytes) = (VecDeque::new(), 0);
        self.memory.resize(0);
    }

    fn wake_reader(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

struct QueuedBody {
    shared: Arc<Shared>,
    _task: AbortOnDropHandle<()>,
}

impl hyper::body::Body for QueuedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let mut queue = self.shared.queue.lock();
        if let Some(chunk) = queue.chunks.pop_front() {
            queue.bytes -= chunk.len();
            if queue.bytes == 0 && queue.memory.bytes() > 0 {
                queue.clear();
                self.shared.emptied.notify_one();
            }
            return Poll::Ready(Some(Ok(Frame::data(chunk.freeze()))));
        }
        match &mut queue.end {
            Some(end) => Poll::Ready(std::mem::replace(end, Ok(())).err().map(Err)),
            None => {
                queue.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use etcd_budget::Options;
    use futures_util::{StreamExt as _, stream};
    use http_body_util::StreamBody;
    use tonic::Code;

    use super::*;

    /// Its pool has the least capacity.
    fn small_budget() -> Budget {
        let budget = Budget::default();
        budget.configure(Options { memory_bytes: 1, ..Options::UNLIMITED });
        budget
    }

    /// Returns the data, and their body once its task has read what it may.
    async fn unread(budget: &Budget, bytes: usize, end: Option<Status>) -> (Bytes, Body) {
        let data: Bytes = (0..bytes).map(|at| (at % 251) as u8).collect();
        let frames: Vec<_> = data.chunks(1000).map(|part| data.slice_ref(part)).collect();
        let frames =
            stream::iter(frames).map(Frame::data).map(Ok).chain(stream::iter(end.map(Err)));
        let body = read_ahead(Body::new(StreamBody::new(frames)), budget, Client::default());
        // The paused clock advances only when all tasks wait.
        tokio::time::sleep(Duration::from_millis(1)).await;
        (data, body)
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_queue_stops_the_client_and_counts_its_window() {
        let budget = small_budget();
        let (data, body) = unread(&budget, 5 << 20, None).await;
        assert_eq!(budget.used(Pool::Backlogs) >> 20, 3);
        assert_eq!(body.collect().await.expect("a body").to_bytes(), data);
        assert_eq!(budget.used(Pool::Backlogs), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn long_queues_leave_room_for_short_ones() {
        let budget = small_budget();
        let (_, first) = unread(&budget, 5 << 20, None).await;
        let (_, second) = unread(&budget, 5 << 20, None).await;
        assert_eq!(second.collect().await.expect_err("no room").code(), Code::Unavailable);
        let mut short = Vec::new();
        for _ in 0..16 {
            short.push(unread(&budget, SHORT_QUEUE_BYTES, None).await);
        }
        for (data, body) in short {
            assert_eq!(body.collect().await.expect("a body").to_bytes(), data);
        }
        drop(first);
        tokio::task::yield_now().await;
        assert_eq!(budget.used(Pool::Backlogs), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn the_smallest_pool_holds_the_renewals_of_twice_100_000_leases() {
        let budget = small_budget();
        let bodies =
            [unread(&budget, 1_600_000, None).await, unread(&budget, 1_600_000, None).await];
        for (data, body) in bodies {
            assert_eq!(body.collect().await.expect("a body").to_bytes(), data);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_error_follows_the_data() {
        let (data, mut body) = unread(&small_budget(), 3000, Some(Status::cancelled(""))).await;
        let frame = body.frame().await.expect("a frame").expect("data");
        assert_eq!(frame.data_ref(), Some(&data));
        assert_eq!(body.collect().await.expect_err("its end").code(), Code::Cancelled);
    }
}
