//! The lines that wait for the file.

use std::time::{Duration, Instant};

use etcd_metrics::Counter;
use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;
use tokio::time::timeout_at;

use crate::repeats::Repeats;

/// The most bytes that wait, beside as many that are being written.
const MAX_BYTES: usize = 4 << 20;
/// How long the writer waits for lines before it tries again to report lost ones.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The output counts as stalled while the write of one batch has taken longer than this.
const STALL_TIMEOUT: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(crate) struct Queue {
    pending: Mutex<Pending>,
    changed: Condvar,
    /// How many batches the writer has finished, with or without success.
    finished: watch::Sender<u64>,
    /// All lines that were lost, here or in a failed write.
    pub(crate) dropped: Counter,
    pub(crate) repeats: Mutex<Repeats>,
}

#[derive(Debug, Default)]
struct Pending {
    lines: String,
    /// How many batches the writer has taken. `lines` will be the next one.
    taken: u64,
    /// When the writer took the batch that it writes.
    writing_since: Option<Instant>,
}

impl Queue {
    pub(crate) fn push(&self, line: &str) {
        let mut pending = self.pending.lock();
        if pending.lines.len() + line.len() > MAX_BYTES {
            return self.dropped.increment();
        }
        pending.lines.push_str(line);
        if pending.writing_since.is_none() {
            self.changed.notify_all();
        }
    }

    /// Queues the sums of refused requests, if their period is over or `is_last`.
    pub(crate) fn push_repeats(&self, is_last: bool) {
        let mut repeats = self.repeats.lock();
        if is_last || repeats.is_over() {
            repeats.end().split_inclusive('\n').for_each(|line| self.push(line));
        }
    }

    /// Marks the earlier lines as written, waits a while for more, and takes all.
    pub(crate) fn take(&self) -> String {
        let mut pending = self.pending.lock();
        self.finished.send_replace(pending.taken);
        if pending.lines.is_empty() {
            pending.writing_since = None;
            self.changed.notify_all();
            self.changed.wait_for(&mut pending, RETRY_INTERVAL);
        }
        pending.taken += 1;
        pending.writing_since = Some(Instant::now());
        // Allocate the next buffer now, so that no request has to grow it under the lock.
        let next = String::with_capacity(MAX_BYTES.min(2 * pending.lines.len()));
        std::mem::replace(&mut pending.lines, next)
    }

    /// Completes when the lines that are queued now are written, or the output is stalled.
    pub(crate) async fn written(&self) {
        let batch = {
            let pending = self.pending.lock();
            pending.taken + u64::from(!pending.lines.is_empty())
        };
        let mut finished = self.finished.subscribe();
        while *finished.borrow_and_update() < batch {
            let since = self.pending.lock().writing_since.unwrap_or_else(Instant::now);
            if timeout_at((since + STALL_TIMEOUT).into(), finished.changed()).await.is_err() {
                return;
            }
        }
    }

    /// Waits until all lines are written. Returns whether that was within `limit`.
    pub(crate) fn drain(&self, limit: Duration) -> bool {
        let is_busy =
            |pending: &mut Pending| pending.writing_since.is_some() || !pending.lines.is_empty();
        !self.changed.wait_while_for(&mut self.pending.lock(), is_busy, limit).timed_out()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_caller_waits_for_the_batch_with_its_line() {
        let queue = Queue::default();
        queue.push("earlier\n");
        assert_eq!(queue.take(), "earlier\n");
        queue.push("own\n");
        let mut written = pin!(queue.written());
        let mut is_done =
            || written.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
        assert!(!is_done());
        assert_eq!(queue.take(), "own\n");
        assert!(!is_done());
        queue.push("later\n");
        assert_eq!(queue.take(), "later\n");
        assert!(is_done());
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_first_caller_waits_for_a_stalled_output() {
        let queue = Queue::default();
        queue.push("first\n");
        queue.take();
        queue.written().await;
        let stalled = tokio::time::Instant::now();
        queue.push("second\n");
        queue.written().await;
        assert_eq!(stalled.elapsed(), Duration::ZERO);
    }
}
