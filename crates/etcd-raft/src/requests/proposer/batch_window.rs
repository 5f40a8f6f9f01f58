//! Decides when the batcher may send another batch.
//!
//! A batch is in flight until its commit. A pause before the next one makes that larger, which saves only processor
//! time. So the pause grows with the batches in flight, and with the load of the Raft thread. A saturated member then has
//! a few large batches in flight, and one that waits for distant peers or slow disks has many small ones.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The pause of a saturated member, for each batch in flight but the first.
const PAUSE: Duration = Duration::from_millis(16);
/// No batch is sent while this many bytes are in flight.
const MAX_BYTES: usize = 24 << 20;
/// A smaller batch counts as this many bytes, which bounds the number of batches too.
const MIN_BATCH_BYTES: usize = 64 << 10;
/// A moving average gives the last commit the weight 1 / `SMOOTHING`.
const SMOOTHING: u32 = 8;

struct SentBatch {
    at: Instant,
    /// How long the Raft thread had worked by then.
    busy: Duration,
    bytes: usize,
}

/// The batches in flight.
#[derive(Default)]
pub(crate) struct BatchWindow {
    /// The oldest first.
    sent: VecDeque<SentBatch>,
    /// The sum of their bytes.
    bytes: usize,
    /// The moving averages of the time that a commit takes, and of the work of the Raft thread during it.
    mean_latency: Duration,
    mean_busy: Duration,
}

impl BatchWindow {
    /// Adds a batch. The Raft thread has worked for `busy` by now.
    pub(crate) fn send(&mut self, bytes: usize, busy: Duration) {
        let bytes = bytes.max(MIN_BATCH_BYTES);
        self.bytes += bytes;
        self.sent.push_back(SentBatch { at: Instant::now(), busy, bytes });
    }

    /// Removes the oldest batch, which was committed. The Raft thread has worked for `busy` by now.
    pub(crate) fn commit(&mut self, busy: Duration) {
        let Some(batch) = self.sent.front() else { return };
        let smooth = |mean: Duration, last: Duration| (mean * (SMOOTHING - 1) + last) / SMOOTHING;
        self.mean_latency = smooth(self.mean_latency, batch.at.elapsed());
        self.mean_busy = smooth(self.mean_busy, busy.saturating_sub(batch.busy));
        self.discard();
    }

    /// Removes the oldest batch without measuring it.
    pub(crate) fn discard(&mut self) {
        self.bytes -= self.sent.pop_front().map_or(0, |batch| batch.bytes);
    }

    /// Whether a batch may be sent now.
    pub(crate) fn is_open(&self) -> bool {
        self.opens_at().is_some_and(|at| at <= Instant::now())
    }

    /// When a batch may be sent. `None` if another must leave the window first.
    pub(crate) fn opens_at(&self) -> Option<Instant> {
        let Some(last) = self.sent.back() else { return Some(Instant::now()) };
        // The square keeps the pause of a mostly idle member negligible, even with dozens of batches in flight.
        let pause = PAUSE.mul_f64((self.sent.len() - 1) as f64 * self.load().powi(2));
        (self.bytes < MAX_BYTES).then_some(last.at + pause)
    }

    /// The share of a commit's time for which the Raft thread works. It is 1 before the first commit.
    fn load(&self) -> f64 {
        match self.mean_busy < self.mean_latency {
            true => self.mean_busy.div_duration_f64(self.mean_latency),
            false => 1.0,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// How many batches of `bytes` are sent during a commit, after one that took `latency_ms`, and `busy_ms` of work.
    async fn batches(latency_ms: u64, busy_ms: u64, bytes: usize) -> usize {
        let mut window = BatchWindow::default();
        window.send(bytes, Duration::ZERO);
        advance(Duration::from_millis(latency_ms)).await;
        window.commit(Duration::from_millis(busy_ms));
        for _ in 0..latency_ms {
            while window.is_open() {
                window.send(bytes, Duration::ZERO);
            }
            advance(Duration::from_millis(1)).await;
        }
        window.sent.len()
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_member_sends_few_batches_and_an_idle_one_many() {
        assert_eq!(batches(10, 9, 100).await, 2);
        assert_eq!(batches(300, 400, 100).await, 7);
        assert!(batches(300, 10, 100).await > 130);
    }

    #[tokio::test(start_paused = true)]
    async fn the_bytes_and_the_batches_in_flight_are_bounded() {
        assert_eq!(batches(1, 0, 1 << 20).await, 24);
        assert_eq!(batches(1, 0, 0).await, MAX_BYTES / MIN_BATCH_BYTES);
        assert_eq!(batches(1, 0, 2 * MAX_BYTES).await, 1);
    }
}
