//! Counters and histograms of the state and the raft log.

use etcd_figures::{Count, Histogram, Level, Scale};

/// Buckets for the durations of writes, the same as in etcd's histograms.
const WRITES: Scale = Scale::seconds(0.001, 14);
/// Buckets for the durations of full compactions.
const COMPACTIONS: Scale = Scale::seconds(0.1, 13);

/// Metrics of the state.
#[derive(Debug)]
pub struct StateFigures {
    /// Durations of commits.
    pub commits: Histogram,
    /// Durations of flushes.
    pub flushes: Histogram,
    /// Durations of full compactions.
    pub compactions: Histogram,
    /// Full compactions in progress.
    pub compacting: Level,
}

/// Metrics of the raft log.
#[derive(Debug)]
pub struct LogFigures {
    /// Durations of writing a group of operations, without the sync.
    pub groups: Histogram,
    /// Durations of syncs.
    pub syncs: Histogram,
    /// Bytes of all groups that were written.
    pub bytes: Count,
}

impl Default for StateFigures {
    fn default() -> StateFigures {
        StateFigures {
            commits: Histogram::new(WRITES),
            flushes: Histogram::new(WRITES),
            compactions: Histogram::new(COMPACTIONS),
            compacting: Level::default(),
        }
    }
}

impl Default for LogFigures {
    fn default() -> LogFigures {
        LogFigures {
            groups: Histogram::new(WRITES),
            syncs: Histogram::new(WRITES),
            bytes: Count::new(),
        }
    }
}
