//! Gauges and histograms of the state.

use etcd_metrics::{Buckets, Gauge, Histogram};

/// Buckets for the durations of writes, the same as in etcd's histograms.
const WRITES: Buckets = Buckets::seconds(0.001, 14);
/// Buckets for the durations of full compactions.
const COMPACTIONS: Buckets = Buckets::seconds(0.1, 13);

/// Metrics of the state.
#[derive(Debug)]
pub struct StateMetrics {
    /// Durations of commits.
    pub commits: Histogram,
    /// Durations of flushes.
    pub flushes: Histogram,
    /// Durations of full compactions.
    pub compactions: Histogram,
    /// Full compactions in progress.
    pub compacting: Gauge,
}

impl Default for StateMetrics {
    fn default() -> StateMetrics {
        StateMetrics {
            commits: Histogram::new(WRITES),
            flushes: Histogram::new(WRITES),
            compactions: Histogram::new(COMPACTIONS),
            compacting: Gauge::default(),
        }
    }
}
