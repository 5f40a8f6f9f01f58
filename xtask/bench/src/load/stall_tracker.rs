//! Counts the responses of a load and tracks the longest gap between them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tonic::Status;

use crate::load::{RequestContext, Workload};

/// Shared by all clients of a load.
pub(crate) struct StallTracker {
    epoch: Instant,
    responses: AtomicU64,
    /// The time of the last response, in nanoseconds since `epoch`.
    last: AtomicU64,
    /// The longest gap between two responses, in nanoseconds.
    longest: AtomicU64,
}

impl StallTracker {
    pub(crate) fn new() -> Arc<StallTracker> {
        Arc::new(StallTracker {
            epoch: Instant::now(),
            responses: AtomicU64::new(0),
            last: AtomicU64::new(0),
            longest: AtomicU64::new(0),
        })
    }

    fn record_response(&self) {
        self.responses.fetch_add(1, Ordering::Relaxed);
        let now = self.epoch.elapsed().as_nanos() as u64;
        let last = self.last.fetch_max(now, Ordering::Relaxed);
        // The time before the first response is startup, not a stall.
        if last > 0 {
            self.longest.fetch_max(now.saturating_sub(last), Ordering::Relaxed);
        }
    }

    pub(crate) fn responses(&self) -> u64 {
        self.responses.load(Ordering::Relaxed)
    }

    /// Returns the longest gap between two responses, or the time since the last if that is longer.
    pub(crate) fn longest_stall(&self) -> Duration {
        let past = Duration::from_nanos(self.longest.load(Ordering::Relaxed));
        match self.last.load(Ordering::Relaxed) {
            0 => past,
            last => past.max(self.epoch.elapsed().saturating_sub(Duration::from_nanos(last))),
        }
    }
}

/// A workload that records each successful response in a [`StallTracker`].
#[derive(Clone)]
pub(crate) struct Tracked<S> {
    pub(crate) load: S,
    pub(crate) tracker: Arc<StallTracker>,
}

impl<S: Workload + Sync> Workload for Tracked<S> {
    const KINDS: &'static [&'static str] = S::KINDS;

    fn kind(&self, client: u64, number: u64) -> usize {
        self.load.kind(client, number)
    }

    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let moved = self.load.send(context).await?;
        self.tracker.record_response();
        Ok(moved)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_gap_between_responses_is_kept() {
        let tracker = StallTracker::new();
        assert_eq!(tracker.longest_stall(), Duration::ZERO);
        tracker.record_response();
        let quiet = Duration::from_millis(20);
        let begin = Instant::now();
        while begin.elapsed() < quiet {
            std::hint::spin_loop();
        }
        tracker.record_response();
        tracker.record_response();
        assert!(tracker.longest_stall() >= quiet);
        assert_eq!(tracker.responses(), 3);
    }

    #[test]
    fn an_ongoing_stall_counts() {
        let tracker = StallTracker::new();
        tracker.record_response();
        while tracker.longest_stall() < Duration::from_millis(5) {
            std::hint::spin_loop();
        }
        assert_eq!(tracker.longest.load(Ordering::Relaxed), 0);
    }
}
