//! Collects latencies and prints their percentiles.

use std::fmt;
use std::time::Duration;

/// Latency samples.
#[derive(Debug, Default)]
pub struct Latencies(Vec<Duration>);

impl Latencies {
    /// Adds a sample.
    pub fn add(&mut self, took: Duration) {
        self.0.push(took);
    }

    /// Adds all samples of `other`.
    pub fn append(&mut self, mut other: Latencies) {
        self.0.append(&mut other.0);
    }

    /// The number of samples.
    pub fn count(&self) -> usize {
        self.0.len()
    }
}

impl fmt::Display for Latencies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut sorted = self.0.clone();
        sorted.sort_unstable();
        let Some(last) = sorted.len().checked_sub(1) else { return write!(f, "none") };
        let at = |part: usize| sorted[last * part / 100];
        let (median, high, most) = (at(50), at(99), at(100));
        write!(f, "{}, p50 {median:.1?}, p99 {high:.1?}, at most {most:.1?}", sorted.len())
    }
}
