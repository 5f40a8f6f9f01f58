//! The count of the lines that the log has lost.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::UNIX_EPOCH;

use etcd_metrics::Counter;

/// The lines that were lost, since the queue was full or the file failed.
#[derive(Debug, Default)]
pub struct Losses {
    lines: Counter,
    last_seconds: AtomicU64,
}

impl Losses {
    /// How many lines were lost.
    pub fn lines(&self) -> &Counter {
        &self.lines
    }

    /// The Unix time of the last loss; zero if there was none.
    pub fn last_seconds(&self) -> u64 {
        self.last_seconds.load(Relaxed)
    }

    pub(crate) fn add(&self, lines: u64) {
        if lines > 0 {
            self.last_seconds.store(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(), Relaxed);
            self.lines.add(lines);
        }
    }
}
