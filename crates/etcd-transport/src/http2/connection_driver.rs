//! Polls a connection and its requests on one task.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};
use std::time::{Duration, Instant};

use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::io::AsyncWrite;
use tokio::task::unconstrained;

use crate::admission::Account;
use crate::http2::request_set::{Request, RequestSet};
use crate::http2::stalled_streams::TimedStream;
use crate::http2::time_slice::TimeSlice;
use crate::socket::coalescing_writer::Flusher;

/// How often one poll goes from the connection to its requests and back. Two rounds are common: one
/// reads requests, the next writes their responses.
const MAX_ROUNDS: usize = 8;
/// How long the first polls of new requests may take in one round. The remaining ones are spawned, so
/// that idle threads can run them. While busy connections occupy all threads, they wait for the next round.
const ROUND_TIME: Duration = Duration::from_micros(250);

type Error = Box<dyn std::error::Error + Send + Sync>;

/// The executor of one HTTP/2 connection: it keeps new requests for the [`ConnectionDriver`].
#[derive(Clone)]
pub(crate) struct NewRequests(Arc<Mutex<Vec<Request>>>, Arc<Account>);

impl NewRequests {
    pub(crate) fn new(account: Arc<Account>) -> NewRequests {
        NewRequests(Arc::default(), account)
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for NewRequests {
    fn execute(&self, request: F) {
        self.0.lock().push(Box::pin(TimedStream::new(request, self.1.open_stream())));
    }
}

/// Drives a connection and its requests on one task.
///
/// With a task for each request, every request would wake another thread, and every response would wake
/// the connection's task and leave in a write of its own. Here requests that arrive together are polled
/// together, and their responses are written together.
pub(crate) struct ConnectionDriver<'a, C, S> {
    connection: Pin<&'a mut C>,
    new_requests: NewRequests,
    /// Whether new requests are left from the last round.
    has_deferred: bool,
    requests: RequestSet,
    flusher: Flusher<S>,
    time_slice: TimeSlice,
    wakeup: Arc<Wakeup>,
    /// Wakes through `wakeup`.
    waker: Waker,
    /// The connection's result, while its last bytes are being sent.
    result: Option<Result<(), Error>>,
}

impl<'a, C, S> ConnectionDriver<'a, C, S> {
    /// `connection` spawns its requests on `new_requests` and writes to the other half of `flusher`.
    pub(crate) fn new(
        connection: Pin<&'a mut C>,
        new_requests: NewRequests,
        flusher: Flusher<S>,
        time_slice: TimeSlice,
    ) -> ConnectionDriver<'a, C, S> {
        let wakeup = Arc::new(Wakeup::default());
        let waker = Waker::from(wakeup.clone());
        let requests = RequestSet::new(waker.clone());
        ConnectionDriver {
            connection,
            new_requests,
            has_deferred: false,
            requests,
            flusher,
            time_slice,
            wakeup,
            waker,
            result: None,
        }
    }

    /// Returns the connection for its shutdown. A closing connection runs without a permit, so that its last responses leave
    /// within the grace period.
    pub(crate) fn closing(&mut self) -> Pin<&mut C> {
        self.time_slice = TimeSlice::new(None);
        self.connection.as_mut()
    }

    /// Polls new requests for the first time, then those that were woken.
    fn poll_requests(&mut self) {
        let new = std::mem::take(&mut *self.new_requests.0.lock());
        self.has_deferred = false;
        if !new.is_empty() {
            let start = Instant::now();
            let mut new = new.into_iter();
            for request in &mut new {
                self.requests.insert(request);
                if start.elapsed() >= ROUND_TIME {
                    break;
                }
            }
            if new.len() > 0 && self.time_slice.is_contended() {
                self.has_deferred = true;
                self.new_requests.0.lock().extend(new);
                self.waker.wake_by_ref();
            } else {
                new.for_each(|request| drop(tokio::spawn(request)));
            }
        }
        let woken = self.requests.poll_ready();
        self.time_slice.add_requests(woken + self.new_requests.1.read_batch.as_requests());
    }
}

impl<C, S> ConnectionDriver<'_, C, S>
where
    C: Future<Output = Result<(), Error>>,
    S: AsyncWrite + Unpin,
{
    /// Ready when the connection has ended.
    fn poll_rounds(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Error>> {
        for _ in 0..MAX_ROUNDS {
            self.wakeup.start_poll();
            let (read_batch, is_used_up) =
                (&self.new_requests.1.read_batch, self.time_slice.is_used_up());
            read_batch.start();
            if is_used_up || self.has_deferred {
                // Let this poll write, but read no further requests.
                read_batch.end();
            }
            if let Poll::Ready(result) = self.connection.as_mut().poll(cx) {
                return Poll::Ready(result);
            }
            if is_used_up {
                break;
            }
            // Poll without tokio's cooperative budget: it is sized for one task, and all requests
            // would share it.
            let requests = std::future::poll_fn(|_| {
                self.poll_requests();
                Poll::Ready(())
            });
            let _ = pin!(unconstrained(requests)).poll(cx);
            if self.wakeup.finish_poll() {
                return Poll::Pending;
            }
        }
        self.wakeup.task.wake();
        Poll::Pending
    }
}

impl<C, S> Future for ConnectionDriver<'_, C, S>
where
    C: Future<Output = Result<(), Error>>,
    S: AsyncWrite + Unpin,
{
    type Output = Result<(), Error>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        this.wakeup.task.register(cx.waker());
        let waker = this.waker.clone();
        let (task, cx) = (cx, &mut Context::from_waker(&waker));
        if this.result.is_none() {
            ready!(this.time_slice.poll_start(task));
            let polled = this.poll_rounds(cx);
            this.time_slice.end();
            match polled {
                Poll::Ready(result) => this.result = Some(result),
                Poll::Pending => {
                    return match this.flusher.poll_flush(cx) {
                        Poll::Ready(Err(error)) => Poll::Ready(Err(error.into())),
                        _ => Poll::Pending,
                    };
                }
            }
        }
        this.wakeup.state.store(Wakeup::IDLE, Ordering::SeqCst);
        let flushed = ready!(this.flusher.poll_flush(cx));
        let result = this.result.take().expect("the driver is not polled after its end");
        Poll::Ready(result.and(flushed.map_err(Error::from)))
    }
}

impl<C, S> Drop for ConnectionDriver<'_, C, S> {
    /// Drops the requests that were never polled. Each holds a clone of [`NewRequests`], so they would leak in a
    /// reference cycle.
    fn drop(&mut self) {
        drop(std::mem::take(&mut *self.new_requests.0.lock()));
    }
}

/// Wakes the task of a connection. While the task is being polled a wake-up only sets the state, which
/// the task reads before it returns.
#[derive(Default)]
struct Wakeup {
    task: AtomicWaker,
    state: AtomicU8,
}

impl Wakeup {
    const IDLE: u8 = 0;
    const POLLING: u8 = 1;
    const WOKEN: u8 = 2;

    fn start_poll(&self) {
        self.state.store(Wakeup::POLLING, Ordering::SeqCst);
    }

    /// Returns false if there was a wake-up since [`Wakeup::start_poll`]: then there is more to poll.
    fn finish_poll(&self) -> bool {
        let finished = self.state.compare_exchange(
            Wakeup::POLLING,
            Wakeup::IDLE,
            Ordering::SeqCst,
            Ordering::SeqCst,
        );
        finished.is_ok()
    }
}

impl Wake for Wakeup {
    fn wake(self: Arc<Wakeup>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Wakeup>) {
        if self.state.swap(Wakeup::WOKEN, Ordering::SeqCst) == Wakeup::IDLE {
            self.task.wake();
        }
    }
}
