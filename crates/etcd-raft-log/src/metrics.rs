//! Counters and histograms of the raft log.

use etcd_metrics::{Buckets, Counter, Histogram};

/// Buckets for the durations of writes, the same as in etcd's histograms.
const WRITES: Buckets = Buckets::seconds(0.001, 14);

/// Metrics of the raft log.
#[derive(Debug)]
pub struct LogMetrics {
    /// Durations of writing a group of operations, without the sync.
    pub groups: Histogram,
    /// Durations of syncs.
    pub syncs: Histogram,
    /// Bytes of all groups that were written.
    pub bytes: Counter,
}

impl Default for LogMetrics {
    fn default() -> LogMetrics {
        LogMetrics {
            groups: Histogram::new(WRITES),
            syncs: Histogram::new(WRITES),
            bytes: Counter::new(),
        }
    }
}
