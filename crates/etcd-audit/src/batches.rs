//! Work that one thread does in batches, and for which requests wait unless that thread stalls.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long the thread waits for work before it looks at its other duties.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Batches<T> {
    pending: Mutex<Pending<T>>,
    changed: Condvar,
    /// How many batches the thread has finished, with or without success.
    finished: watch::Sender<u64>,
}

#[derive(Debug)]
struct Pending<T> {
    items: Vec<T>,
    /// How many batches the thread has taken. `items` will be the next one.
    taken: u64,
    /// When the thread took the batch that it works on.
    busy_since: Option<Instant>,
}

impl<T> Default for Batches<T> {
    fn default() -> Batches<T> {
        let pending = Mutex::new(Pending { items: Vec::new(), taken: 0, busy_since: None });
        Batches { pending, changed: Condvar::new(), finished: watch::Sender::default() }
    }
}

impl<T> Batches<T> {
    /// Lets `add` extend the next batch.
    pub(crate) fn add(&self, add: impl FnOnce(&mut Vec<T>)) {
        let mut pending = self.pending.lock();
        add(&mut pending.items);
        if pending.busy_since.is_none() {
            self.changed.notify_all();
        }
    }

    /// Marks the earlier batch as finished, waits a while for more, and takes all.
    pub(crate) fn take(&self) -> Vec<T> {
        let mut pending = self.pending.lock();
        self.finished.send_replace(pending.taken);
        if pending.items.is_empty() {
            pending.busy_since = None;
            self.changed.notify_all();
            self.changed.wait_for(&mut pending, IDLE_INTERVAL);
        }
        pending.taken += 1;
        pending.busy_since = Some(Instant::now());
        // Allocate the next buffer now, so that a request seldom has to grow it under the lock.
        let next = Vec::with_capacity(pending.items.len().next_power_of_two());
        std::mem::replace(&mut pending.items, next)
    }

    /// Returns `true` when all that was added so far is finished. Returns `false` once one batch has taken the thread
    /// longer than `stall_timeout`.
    pub(crate) async fn finished(&self, stall_timeout: Duration) -> bool {
        let batch = {
            let pending = self.pending.lock();
            pending.taken + u64::from(!pending.items.is_empty())
        };
        let mut finished = self.finished.subscribe();
        while *finished.borrow_and_update() < batch {
            let since = self.pending.lock().busy_since.unwrap_or_else(Instant::now);
            if timeout_at(since + stall_timeout, finished.changed()).await.is_err() {
                return false;
            }
        }
        true
    }

    /// Waits until all is finished. Returns whether that was before the `deadline`.
    pub(crate) fn drain(&self, deadline: std::time::Instant) -> bool {
        let is_busy = |it: &mut Pending<T>| it.busy_since.is_some() || !it.items.is_empty();
        !self.changed.wait_while_until(&mut self.pending.lock(), is_busy, deadline).timed_out()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    const STALL_TIMEOUT: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn a_caller_waits_for_the_batch_with_its_item() {
        let batches = Batches::default();
        batches.add(|it| it.push("earlier"));
        assert_eq!(batches.take(), ["earlier"]);
        batches.add(|it| it.push("own"));
        let mut finished = pin!(batches.finished(STALL_TIMEOUT));
        let mut is_done =
            || finished.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
        assert!(!is_done());
        assert_eq!(batches.take(), ["own"]);
        assert!(!is_done());
        batches.add(|it| it.push("later"));
        assert_eq!(batches.take(), ["later"]);
        assert!(is_done());
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_first_caller_waits_for_a_stalled_thread() {
        let batches = Batches::default();
        batches.add(|it| it.push("first"));
        batches.take();
        assert!(!batches.finished(STALL_TIMEOUT).await);
        let stalled = Instant::now();
        batches.add(|it| it.push("second"));
        assert!(!batches.finished(STALL_TIMEOUT).await);
        assert_eq!(stalled.elapsed(), Duration::ZERO);
    }
}
