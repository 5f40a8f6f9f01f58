//! Decides when the batcher may send another batch.
//!
//! Two batches in flight keep nearby members busy, and make batches large. Between regions a command
//! would wait a round trip for its turn, so more batches follow at intervals. None follows an overdue
//! one: the leader may have failed, and commands that were not sent can go to the next leader.
//!
//! A batch stays in flight until this member has applied it. So if only the leader's apply lags, its window opens at
//! intervals, and the other members keep taking writes.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// One batch is written while the one before is applied.
const MIN_IN_FLIGHT: usize = 2;
const MAX_IN_FLIGHT: usize = 48;
/// The most while the leader's apply lags. With 1,024 commands for its state machine, openraft would stop handling messages.
const MAX_LAGGING: usize = 512;
/// The pause before a further batch, for each batch in flight.
const INTERVAL: Duration = Duration::from_millis(2);

/// Fewer commands wait for a batch that is about to be committed, and then share an entry.
const FEW_COMMANDS: usize = 16;

/// The batches in flight.
#[derive(Default)]
pub(crate) struct BatchWindow {
    /// When they were sent, the oldest first.
    sent: VecDeque<Instant>,
    /// How long the last committed batch took.
    latency: Duration,
    /// The interval of batches while this leader's apply lags behind another voter's.
    pub(super) lagging_interval: Option<Duration>,
}

impl BatchWindow {
    pub(crate) fn send(&mut self) {
        self.sent.push_back(Instant::now());
    }

    /// Removes the oldest batch, which was committed.
    pub(crate) fn commit(&mut self) {
        self.latency = self.sent.pop_front().map_or(Duration::ZERO, |sent| sent.elapsed());
    }

    /// Removes the oldest batch without measuring it.
    pub(crate) fn discard(&mut self) {
        self.sent.pop_front();
    }

    /// Whether a batch may be sent now, when so many commands wait.
    pub(crate) fn is_open(&self, waiting: usize) -> bool {
        if self.sent.len() == 1
            && self.latency < INTERVAL
            && waiting < FEW_COMMANDS
            && self.lagging_interval.is_none()
        {
            return false;
        }
        self.sent.len() < MIN_IN_FLIGHT || self.opens_at().is_some_and(|at| at <= Instant::now())
    }

    /// When a batch beyond the first two may be sent. `None` if that is not a matter of time.
    pub(crate) fn opens_at(&self) -> Option<Instant> {
        let lagging = self.lagging_interval.filter(|_| self.sent.len() < MAX_LAGGING);
        self.spans_latency_at().or_else(|| Some(*self.sent.back()? + lagging?))
    }

    fn spans_latency_at(&self) -> Option<Instant> {
        if !(MIN_IN_FLIGHT..MAX_IN_FLIGHT).contains(&self.sent.len()) {
            return None;
        }
        let at = *self.sent.back()? + INTERVAL * self.sent.len() as u32;
        let overdue = *self.sent.front()? + self.latency;
        (at < overdue && Instant::now() < overdue).then_some(at)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// How many batches are sent to a silent leader after one that took `latency_ms`.
    async fn batches_after(latency_ms: u64, waiting: usize) -> usize {
        let mut window = BatchWindow::default();
        window.send();
        advance(Duration::from_millis(latency_ms)).await;
        window.commit();
        for _ in 0..3000 {
            while window.is_open(waiting) {
                window.send();
            }
            advance(Duration::from_millis(1)).await;
        }
        window.sent.len()
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_whose_apply_lags_appends_at_intervals_up_to_a_bound() {
        let interval = Duration::from_millis(50);
        let mut window = BatchWindow { lagging_interval: Some(interval), ..BatchWindow::default() };
        for step in 0..600 {
            while window.is_open(1) {
                window.send();
            }
            assert_eq!(window.sent.len(), MAX_LAGGING.min(MIN_IN_FLIGHT + step));
            advance(interval).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_spans_one_usual_latency() {
        assert_eq!(batches_after(1, 1).await, 1);
        assert_eq!(batches_after(1, FEW_COMMANDS).await, MIN_IN_FLIGHT);
        assert_eq!(batches_after(120, 1).await, 11);
        assert_eq!(batches_after(60_000, 1).await, MAX_IN_FLIGHT);
    }
}
