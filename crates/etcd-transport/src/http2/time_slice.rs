//! Lets busy connections take turns, so that the others never wait behind all of them.
//!
//! tokio runs its tasks in order, and looks for new I/O only after dozens of them. So a connection that has used up a
//! time slice needs a permit for its next one. Only those with a permit are in the run queue.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;
use tokio::time::{Instant, timeout};

/// How long a connection runs before it counts as busy.
const DURATION: Duration = Duration::from_micros(500);
/// The connection must also have polled this many requests, since a preempted thread makes any poll long.
const MIN_REQUESTS: usize = 32;
/// The connection then stays busy for this many polls. A burst of requests is followed by short
/// polls, which only send responses.
const BUSY_POLLS: u8 = 4;
/// Each worker thread has two permits: for the connection that runs, and for the next one, which waits for a poll of I/O.
const PERMITS_PER_THREAD: usize = 2;
/// After this time a busy connection runs without a permit, if other tasks have starved the busy connections.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// Busy connections are starved if they ran for less than this per thread during [`MAX_WAIT`]. Otherwise they only wait
/// for each other, and without permits they would all enter the run queue.
const MIN_RUN_TIME: Duration = Duration::from_millis(250);

/// The permits of a listener's busy connections.
#[derive(Clone)]
pub(crate) struct Scheduler {
    permits: Arc<Semaphore>,
    /// How long connections have run with a permit.
    run_micros: Arc<AtomicU64>,
    threads: u32,
}

impl Scheduler {
    pub(crate) fn new(threads: usize) -> Scheduler {
        let permits = Arc::new(Semaphore::new(PERMITS_PER_THREAD * threads));
        Scheduler { permits, run_micros: Arc::default(), threads: threads as u32 }
    }

    async fn permit(self) -> Option<OwnedSemaphorePermit> {
        let permit = self.acquire_unless_starved().await;
        // tokio polls for I/O before it resumes a task that has yielded, so connections with new requests go first.
        yield_now().await;
        permit
    }

    async fn acquire_unless_starved(self) -> Option<OwnedSemaphorePermit> {
        let mut acquire = pin!(self.permits.acquire_owned());
        loop {
            let before = self.run_micros.load(Relaxed);
            if let Ok(permit) = timeout(MAX_WAIT, &mut acquire).await {
                return permit.ok();
            }
            let run_time = Duration::from_micros(self.run_micros.load(Relaxed) - before);
            if run_time < MIN_RUN_TIME * self.threads {
                return None;
            }
        }
    }
}

/// Measures each poll of one connection.
pub(crate) struct TimeSlice {
    /// `None` for a connection that never waits.
    scheduler: Option<Scheduler>,
    /// Set while the connection is busy. It joins the queue only when it has work again.
    next_permit: Option<BoxFuture<'static, Option<OwnedSemaphorePermit>>>,
    permit: Option<OwnedSemaphorePermit>,
    busy_polls: u8,
    started: Instant,
    requests: usize,
}

impl TimeSlice {
    pub(crate) fn new(scheduler: Option<Scheduler>) -> TimeSlice {
        let started = Instant::now();
        TimeSlice {
            scheduler,
            next_permit: None,
            permit: None,
            busy_polls: 0,
            started,
            requests: 0,
        }
    }

    /// Ready when the connection may run. [`TimeSlice::end`] must follow in the same poll.
    pub(crate) fn poll_start(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(permit) = &mut self.next_permit {
            self.permit = ready!(permit.as_mut().poll(cx));
            self.next_permit = None;
        }
        (self.started, self.requests) = (Instant::now(), 0);
        Poll::Ready(())
    }

    pub(crate) fn add_requests(&mut self, requests: usize) {
        self.requests += requests;
    }

    pub(crate) fn is_used_up(&self) -> bool {
        self.requests >= MIN_REQUESTS
            && self.scheduler.is_some()
            && self.started.elapsed() >= DURATION
    }

    /// Whether busy connections occupy all threads.
    pub(crate) fn is_contended(&self) -> bool {
        self.scheduler.as_ref().is_some_and(|scheduler| scheduler.permits.available_permits() == 0)
    }

    pub(crate) fn end(&mut self) {
        if let (Some(_), Some(scheduler)) = (self.permit.take(), &self.scheduler) {
            scheduler.run_micros.fetch_add(self.started.elapsed().as_micros() as u64, Relaxed);
        }
        self.busy_polls =
            if self.is_used_up() { BUSY_POLLS } else { self.busy_polls.saturating_sub(1) };
        if self.busy_polls > 0 {
            self.next_permit = self.scheduler.clone().map(|it| Box::pin(it.permit()) as _);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures_util::FutureExt as _;
    use tokio::time::advance;

    use super::*;

    async fn start(slice: &mut TimeSlice) {
        poll_fn(|cx| slice.poll_start(cx)).await;
    }

    /// A connection after one poll.
    async fn polled(scheduler: Option<&Scheduler>, requests: usize, time: Duration) -> TimeSlice {
        let mut slice = TimeSlice::new(scheduler.cloned());
        start(&mut slice).now_or_never().expect("a new connection does not wait");
        slice.add_requests(requests);
        advance(time).await;
        slice.end();
        slice
    }

    async fn busy(scheduler: &Scheduler) -> TimeSlice {
        polled(Some(scheduler), MIN_REQUESTS, DURATION).await
    }

    /// A scheduler, and the connections that have its permits.
    async fn contended() -> (Scheduler, [TimeSlice; PERMITS_PER_THREAD]) {
        let scheduler = Scheduler::new(1);
        let mut running = [busy(&scheduler).await, busy(&scheduler).await];
        for slice in &mut running {
            assert!(!slice.is_contended(), "a busy connection without work takes no permit");
            start(slice).await;
        }
        assert!(running[0].is_contended());
        (scheduler, running)
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_long_poll_of_many_requests_makes_a_client_wait() {
        let (scheduler, _running) = contended().await;
        for (scheduler, requests, time, waits) in [
            (Some(&scheduler), MIN_REQUESTS, DURATION, true),
            (Some(&scheduler), MIN_REQUESTS - 1, 100 * DURATION, false),
            (Some(&scheduler), 100 * MIN_REQUESTS, DURATION / 2, false),
            (None, MIN_REQUESTS, DURATION, false),
        ] {
            let (mut slice, before) = (polled(scheduler, requests, time).await, Instant::now());
            start(&mut slice).await;
            assert_eq!(before.elapsed() >= MAX_WAIT, waits, "{requests} in {time:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn busy_connections_run_in_the_order_of_their_arrival() {
        let (scheduler, [mut ends, dropped]) = contended().await;
        let mut waiting = [busy(&scheduler).await, busy(&scheduler).await, busy(&scheduler).await];
        for slice in &mut waiting {
            assert!(start(slice).now_or_never().is_none());
        }
        ends.end();
        drop(dropped);
        for (slice, has_permit) in waiting.iter_mut().zip([true, true, false]).rev() {
            start(slice).await;
            assert_eq!(slice.permit.is_some(), has_permit);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_keeps_waiting_while_other_busy_ones_run() {
        let (scheduler, [mut ends, _running]) = contended().await;
        let mut waiting = [busy(&scheduler).await, busy(&scheduler).await];
        let before = Instant::now();
        for slice in &mut waiting {
            assert!(start(slice).now_or_never().is_none());
        }
        advance(MIN_RUN_TIME).await;
        ends.end();
        start(&mut waiting[1]).await;
        assert_eq!(before.elapsed().as_secs(), 2, "it runs after a second without progress");
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_stays_busy_for_some_short_polls() {
        let mut slice = busy(&Scheduler::new(1)).await;
        for poll in 0..2 * BUSY_POLLS {
            start(&mut slice).await;
            assert_eq!(slice.permit.is_some(), poll < BUSY_POLLS);
            slice.end();
        }
    }
}
