//! Decides when the batcher may send another batch.
//!
//! A batch is in flight until its commit. Waiting makes batches larger, which saves only processor time. So a member that is
//! mostly idle, and has few commands in flight, sends each small batch at once.
//!
//! Otherwise two batches in flight keep nearby members busy. Between regions a command would wait a round trip for its
//! turn, so more batches follow at intervals. None follows an overdue one: the leader may have failed, and commands that
//! were not sent can go to the next leader. Even if the window has room, a member may delay a batch: see [`Pace`].

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::proposer::pace::{Pace, Round, Waiting};

/// One batch is written while the one before is replicated.
const MIN_IN_FLIGHT: usize = 2;
const MAX_IN_FLIGHT: usize = 48;
/// An idle member sends a batch at once if fewer commands are in flight, and the batch has fewer bytes.
const FEW_COMMANDS: usize = MAX_IN_FLIGHT / 2;
const FEW_BYTES: usize = 64 << 10;
/// The pause before a further batch, for each batch in flight.
const INTERVAL: Duration = Duration::from_millis(2);

/// A batch in flight.
pub(crate) struct SentBatch {
    pub(crate) at: Instant,
    /// How long the thread of the consensus had worked by then.
    pub(crate) busy: Duration,
    pub(crate) commands: usize,
    pub(crate) is_forwarded: bool,
}

/// The batches in flight.
#[derive(Default)]
pub(crate) struct BatchWindow {
    /// The oldest first.
    sent: VecDeque<SentBatch>,
    last_sent: Option<Instant>,
    /// How long the last committed batch took.
    latency: Duration,
    pace: Pace,
}

impl BatchWindow {
    pub(crate) fn send(&mut self, batch: SentBatch) {
        self.last_sent = Some(batch.at);
        self.sent.push_back(batch);
    }

    /// Removes the oldest batch, which was committed. The thread of the consensus has worked for `busy` by now.
    pub(crate) fn commit(&mut self, busy: Duration, waiting: Waiting) {
        let in_flight = self.commands();
        let Some(batch) = self.sent.pop_front() else { return };
        self.latency = batch.at.elapsed();
        self.pace.record(&Round {
            latency: self.latency,
            busy: busy.saturating_sub(batch.busy),
            concurrency: in_flight + waiting.commands,
            is_forwarded: batch.is_forwarded,
        });
    }

    /// Removes the oldest batch without measuring it.
    pub(crate) fn discard(&mut self) {
        self.sent.pop_front();
    }

    /// Whether a batch may be sent now.
    pub(crate) fn is_open(&self, waiting: Waiting) -> bool {
        self.opens_at(waiting).is_some_and(|at| at <= Instant::now())
    }

    /// When a batch may be sent. `None` if that is not a matter of time.
    pub(crate) fn opens_at(&self, waiting: Waiting) -> Option<Instant> {
        let Some(last) = self.last_sent else { return Some(Instant::now()) };
        if self.pace.is_idle() && waiting.bytes < FEW_BYTES && self.commands() < FEW_COMMANDS {
            return Some(last);
        }
        let has_room_at = match self.sent.len() {
            ..MIN_IN_FLIGHT => last,
            _ => self.spans_latency_at(last)?,
        };
        Some(has_room_at.max(self.pace.next_round(last, self.sent.is_empty(), waiting)))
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

    const ONE: Waiting = Waiting { commands: 1, bytes: 100 };

    fn batch(busy: Duration, commands: usize) -> SentBatch {
        SentBatch { at: Instant::now(), busy, commands, is_forwarded: false }
    }

    /// How many batches are sent to a silent leader after one that took `latency_ms`, and `busy_ms` of work.
    async fn batches_after(latency_ms: u64, busy_ms: u64) -> usize {
        let mut window = BatchWindow::default();
        window.send(batch(Duration::ZERO, 1));
        advance(Duration::from_millis(latency_ms)).await;
        window.commit(Duration::from_millis(busy_ms), Waiting::default());
        for _ in 0..3000 {
            while window.is_open(ONE) {
                window.send(batch(Duration::ZERO, 1));
            }
            advance(Duration::from_millis(1)).await;
        }
        window.sent.len()
    }

    /// Runs a member that is always busy, and whose rounds take 4 ms, for a second. `arrivals` gets the number of
    /// pending commands each millisecond, and returns that of new ones. Returns the numbers of batches and commands.
    async fn run_busy(arrivals: impl Fn(usize) -> usize) -> (usize, usize) {
        let (mut window, mut waiting) = (BatchWindow::default(), Waiting::default());
        let (started, mut batches, mut commands) = (Instant::now(), 0, 0);
        for _ in 0..1000 {
            let is_done = |batch: &SentBatch| batch.at.elapsed() >= Duration::from_millis(4);
            while window.sent.front().is_some_and(is_done) {
                window.commit(started.elapsed(), waiting);
            }
            waiting.commands += arrivals(window.commands() + waiting.commands);
            if waiting.commands > 0 && window.is_open(waiting) {
                (batches, commands) = (batches + 1, commands + waiting.commands);
                window.send(batch(started.elapsed(), std::mem::take(&mut waiting).commands));
            }
            advance(Duration::from_millis(1)).await;
        }
        (batches, commands)
    }

    #[tokio::test(start_paused = true)]
    async fn independent_commands_share_rounds_and_sequential_clients_wait_for_none() {
        let (batches, commands) = run_busy(|_| 1).await;
        assert!(batches < 220 && commands > 990, "{commands} commands in {batches} batches");
        assert_eq!(run_busy(|pending| 1 - pending).await, (250, 250));
        assert_eq!(run_busy(|pending| 8 - pending).await, (250, 2000));
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_member_sends_a_few_commands_at_once() {
        assert_eq!(batches_after(1, 0).await, FEW_COMMANDS);
    }

    #[tokio::test(start_paused = true)]
    async fn the_window_spans_one_usual_latency() {
        assert_eq!(batches_after(1, 1).await, MIN_IN_FLIGHT);
        assert_eq!(batches_after(120, 120).await, 11);
        assert_eq!(batches_after(60_000, 60_000).await, MAX_IN_FLIGHT);
    }
}
