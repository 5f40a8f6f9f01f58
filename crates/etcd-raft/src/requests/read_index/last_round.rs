//! Decides whether a round of reads first lets other threads run.
//!
//! The Raft thread sleeps often, so the kernel runs it ahead of the threads that bring more reads. On saturated CPUs,
//! small rounds then take the time that those threads lack. A yield makes the rounds larger, and returns at once if no
//! other thread waits for the CPU. A timer would also delay reads on a machine with idle CPUs.

use std::time::Duration;

use tokio::time::Instant;

/// With fewer concurrent reads, too few arrive during a yield to pay for it.
const MANY_READS: usize = 16;
/// A round that ended this long ago says nothing about the clients that read now.
const MAX_AGE: Duration = Duration::from_millis(10);

/// The round that ended last.
pub(super) struct LastRound {
    /// Its reads, and those that arrived during it.
    concurrent_reads: usize,
    ended: Instant,
}

impl LastRound {
    /// A round that ends now.
    pub(super) fn new(concurrent_reads: usize) -> LastRound {
        LastRound { concurrent_reads, ended: Instant::now() }
    }

    /// Whether more reads are likely to arrive if other threads run first.
    pub(super) fn expects_more_reads(&self) -> bool {
        self.concurrent_reads >= MANY_READS && self.ended.elapsed() < MAX_AGE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn more_reads_are_expected_only_just_after_many() {
        assert!(!LastRound::new(1).expects_more_reads(), "a single client");
        assert!(!LastRound::new(MANY_READS - 1).expects_more_reads());
        let round = LastRound::new(MANY_READS);
        assert!(round.expects_more_reads());
        tokio::time::advance(MAX_AGE).await;
        assert!(!round.expects_more_reads(), "a single client after many");
    }
}
