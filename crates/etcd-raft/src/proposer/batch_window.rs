//! Decides when the batcher may send another batch.
//!
//! A batch is in flight until its commit. Waiting makes batches larger, which saves only processor time. So a member that is
//! mostly idle, and has few commands in flight, sends each small batch at once.
//!
//! Otherwise two batches in flight keep nearby members busy. Between regions a command would wait a round trip for its
//! turn, so more batches follow at intervals. None follows an overdue one: the leader may have failed, and commands that
//! were not sent can go to the next leader.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// One batch is written while the one before is replicated.
const MIN_IN_FLIGHT: usize = 2;
const MAX_IN_FLIGHT: usize = 48;
/// An idle member sends a batch at once if fewer commands are in flight, and the batch has fewer bytes.
const FEW_COMMANDS: usize = MAX_IN_FLIGHT / 2;
const FEW_BYTES: usize = 64 << 10;
/// The pause before a further batch, for each batch in flight.
const INTERVAL: Duration = Duration::from_millis(2);
/// A member is idle if a commit takes this many times as long as the thread of the consensus works meanwhile.
const IDLE_FACTOR: u32 = 8;
/// It is also idle if that thread rests this long. A few clients cannot fill even a slow processor then.
const LONG_REST: Duration = Duration::from_millis(40);
/// A moving average gives the last commit the weight 1 / `SMOOTHING`.
const SMOOTHING: u32 = 8;

/// A batch in flight.
pub(crate) struct SentBatch {
    pub(crate) at: Instant,
    /// How long the thread of the consensus had worked by then.
    pub(crate) busy: Duration,
    pub(crate) commands: usize,
}

/// The batches in flight.
#[derive(Default)]
pub(crate) struct BatchWindow {
    /// The oldest first.
    sent: VecDeque<SentBatch>,
    last_sent: Option<Instant>,
    /// How long the last committed batch took.
    latency: Duration,
    /// The moving averages of that time, and of the work of the thread of the consensus during it.
    mean_latency: Duration,
    mean_busy: Duration,
}

impl BatchWindow {
    pub(crate) fn send(&mut self, batch: SentBatch) {
        self.last_sent = Some(batch.at);
        self.sent.push_back(batch);
    }

    /// Removes the oldest batch, which was committed. The thread of the consensus has worked for `busy` by now.
    pub(crate) fn commit(&mut self, busy: Duration) {
        let Some(batch) = self.sent.pop_front() else { return };
        self.latency = batch.at.elapsed();
        let smooth = |mean: Duration, last: Duration| (mean * (SMOOTHING - 1) + last) / SMOOTHING;
        self.mean_latency = smooth(self.mean_latency, self.latency);
        self.mean_busy = smooth(self.mean_busy, busy.saturating_sub(batch.busy));
    }

    /// Removes the oldest batch without measuring it.
    pub(crate) fn discard(&mut self) {
        self.sent.pop_front();
    }

    /// Whether a batch may be sent now.
    pub(crate) fn is_open(&self, waiting_bytes: usize) -> bool {
        self.opens_at(waiting_bytes).is_some_and(|at| at <= Instant::now())
    }

    /// When a batch may be sent. `None` if that is not a matter of time.
    pub(crate) fn opens_at(&self, waiting_bytes: usize) -> Option<Instant> {
        let Some(last) = self.last_sent else { return Some(Instant::now()) };
        let is_idle =
            (self.mean_busy * IDLE_FACTOR).min(self.mean_busy + LONG_REST) < self.mean_latency;
        let is_cheap = is_idle && waiting_bytes < FEW_BYTES && self.commands() < FEW_COMMANDS;
        if is_cheap || self.sent.len() < MIN_IN_FLIGHT {
            Some(last)
        } else {
            self.spans_latency_at(last)
        }
    }

    fn commands(&self) -> usize {
        self.sent.iter().map(|batch| batch.commands).sum()
    }

    fn spans_latency_at(&self, last: Instant) -> Option<Instant> {
        // About this many growing pauses fit into one latency. Batches that were sent at once must not lengthen them.
        let spaced = (2 * self.latency.as_micros() / INTERVAL.as_micros()).isqrt() as usize + 1;
        let at = last + INTERVAL * self.sent.len().min(spaced.max(MIN_IN_FLIGHT)) as u32;
        let overdue = self.sent.front()?.at + self.latency;
        (self.sent.len() < MAX_IN_FLIGHT && at < overdue && Instant::now() < overdue).then_some(at)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn batch() -> SentBatch {
        SentBatch { at: Instant::now(), busy: Duration::ZERO, commands: 1 }
    }

    /// How many batches are sent to a silent leader after one that took `latency_ms`, and `busy_ms` of work.
    async fn batches_after(latency_ms: u64, busy_ms: u64) -> usize {
        let mut window = BatchWindow::default();
        window.send(batch());
        advance(Duration::from_millis(latency_ms)).await;
        window.commit(Duration::from_millis(busy_ms));
        for _ in 0..3000 {
            while window.is_open(100) {
                window.send(batch());
            }
            advance(Duration::from_millis(1)).await;
        }
        window.sent.len()
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_member_sends_a_few_commands_at_once() {
        assert_eq!(batches_after(1, 0).await, FEW_COMMANDS);
        // A distant member is idle even on a slow processor. Ten spaced batches fit into the rest of its latency.
        assert_eq!(batches_after(480, 120).await, FEW_COMMANDS + 10);
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_spans_one_usual_latency() {
        assert_eq!(batches_after(1, 1).await, MIN_IN_FLIGHT);
        assert_eq!(batches_after(120, 120).await, 11);
        assert_eq!(batches_after(60_000, 60_000).await, MAX_IN_FLIGHT);
    }
}
