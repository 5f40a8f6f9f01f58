//! Metrics of the state machine. Their meanings are those of etcd's metrics.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use etcd_metrics::{Buckets, Counter, Distribution, Histogram, Histograms};
use parking_lot::Mutex;

use crate::{Kind, Version};

/// etcd's histogram buckets for the durations of commands and ranges.
const SCALE: Buckets = Buckets::seconds(0.0001, 20);
/// Buckets for the durations of snapshots.
const SNAPSHOT_SCALE: Buckets = Buckets::seconds(0.01, 17);
/// Buckets for the durations of hashes.
const HASH_SCALE: Buckets = Buckets::seconds(0.01, 15);
/// The default of `--warning-apply-duration`, as in etcd.
const DEFAULT_SLOW_THRESHOLD: Duration = Duration::from_millis(100);

/// Whether a request succeeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The command succeeded.
    Done,
    /// The command was refused, or failed.
    Refused,
}

/// Durations of commands and reads since the process was started.
#[derive(Debug)]
pub struct Metrics {
    /// Two histograms for each kind: refused, then done.
    commands: Histograms,
    ranges: Histograms,
    /// Slow commands and reads.
    pub slow: Counter,
    /// Durations of sending a snapshot to a client.
    pub copies: Histogram,
    /// Durations of hashing the whole state.
    pub hashes: Histogram,
    /// Requests that take longer than this many nanoseconds are slow.
    slow_threshold: AtomicU64,
    /// Versions that the cluster has had since this member was started.
    versions: Mutex<BTreeSet<Version>>,
}

impl Default for Metrics {
    fn default() -> Metrics {
        let metrics = Metrics {
            commands: Histograms::new(SCALE, Kind::ALL.len() * 2),
            ranges: Histograms::new(SCALE, 2),
            slow: Counter::new(),
            copies: Histogram::new(SNAPSHOT_SCALE),
            hashes: Histogram::new(HASH_SCALE),
            slow_threshold: AtomicU64::new(0),
            versions: Mutex::default(),
        };
        metrics.set_slow_threshold(DEFAULT_SLOW_THRESHOLD);
        metrics
    }
}

impl Metrics {
    /// Sets the duration above which a request is slow (`--warning-apply-duration`).
    pub fn set_slow_threshold(&self, threshold: Duration) {
        let threshold = u64::try_from(threshold.as_nanos()).unwrap_or(u64::MAX);
        self.slow_threshold.store(threshold, Ordering::Relaxed);
    }

    /// The duration above which a request is slow.
    pub fn slow_threshold(&self) -> Duration {
        Duration::from_nanos(self.slow_threshold.load(Ordering::Relaxed))
    }

    /// Records the duration of a command. Returns whether it was slow.
    pub(crate) fn record_command(&self, kind: Kind, outcome: Outcome, took: Duration) -> bool {
        self.commands.at(histogram_index(kind as usize, outcome)).record_duration(took);
        self.record_if_slow(took)
    }

    /// Records the duration of a range request.
    pub fn record_range(&self, outcome: Outcome, took: Duration) {
        self.ranges.at(histogram_index(0, outcome)).record_duration(took);
        self.record_if_slow(took);
    }

    /// Counts a request if it was slow. Returns whether it was.
    pub fn record_if_slow(&self, took: Duration) -> bool {
        let is_slow = took > self.slow_threshold();
        if is_slow {
            self.slow.increment();
        }
        is_slow
    }

    /// Adds a version that the cluster has.
    pub(crate) fn record_version(&self, version: Version) {
        self.versions.lock().insert(version);
    }

    /// All versions that the cluster has had since this member was started, including the current one.
    pub fn versions(&self) -> Vec<Version> {
        self.versions.lock().iter().copied().collect()
    }

    /// The durations of commands, for each kind and outcome that occurred.
    pub fn commands(&self) -> impl Iterator<Item = (Kind, Outcome, Distribution)> + '_ {
        self.commands.distributions().map(|(index, times)| {
            let (kind, outcome) = (Kind::ALL[index / 2], outcome(index));
            (kind, outcome, times)
        })
    }

    /// The durations of range requests.
    pub fn ranges(&self) -> impl Iterator<Item = (Outcome, Distribution)> + '_ {
        self.ranges.distributions().map(|(index, times)| (outcome(index), times))
    }
}

fn histogram_index(kind: usize, outcome: Outcome) -> usize {
    kind * 2 + usize::from(outcome == Outcome::Done)
}

fn outcome(index: usize) -> Outcome {
    if index % 2 == 1 { Outcome::Done } else { Outcome::Refused }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_recorded_by_kind_and_outcome() {
        let metrics = Metrics::default();
        assert!(!metrics.record_command(Kind::Put, Outcome::Done, Duration::from_millis(1)));
        assert!(metrics.record_command(Kind::Put, Outcome::Done, Duration::from_millis(101)));
        assert!(!metrics.record_command(Kind::Txn, Outcome::Refused, Duration::from_millis(1)));
        let seen: Vec<_> =
            metrics.commands().map(|(kind, outcome, times)| (kind, outcome, times.count)).collect();
        assert_eq!(seen, [(Kind::Put, Outcome::Done, 2), (Kind::Txn, Outcome::Refused, 1)]);
        assert_eq!(metrics.slow.get(), 1);
        metrics.set_slow_threshold(Duration::from_millis(1));
        metrics.record_range(Outcome::Done, Duration::from_millis(2));
        assert_eq!(metrics.slow.get(), 2);
        assert_eq!(metrics.ranges().count(), 1);
    }

    #[test]
    fn the_number_of_each_kind_is_its_index_in_the_list() {
        for (index, kind) in Kind::ALL.iter().enumerate() {
            assert_eq!(*kind as usize, index);
        }
    }
}
