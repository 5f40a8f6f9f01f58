//! The lines that wait for the file.

use std::time::Duration;

use etcd_metrics::Counter;
use parking_lot::{Condvar, Mutex};

use crate::repeats::Repeats;

/// The most bytes that wait, beside as many that are being written.
const MAX_BYTES: usize = 4 << 20;
/// How long the writer waits for lines before it tries again to report lost ones.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Queue {
    pending: Mutex<Pending>,
    changed: Condvar,
    /// All lines that were lost, here or in a failed write.
    pub(crate) dropped: Counter,
    pub(crate) repeats: Mutex<Repeats>,
}

#[derive(Debug, Default)]
struct Pending {
    lines: String,
    is_writing: bool,
}

impl Queue {
    pub(crate) fn push(&self, line: &str) {
        let mut pending = self.pending.lock();
        if pending.lines.len() + line.len() > MAX_BYTES {
            return self.dropped.increment();
        }
        pending.lines.push_str(line);
        if !pending.is_writing {
            self.changed.notify_all();
        }
    }

    /// Queues the sums of refused requests, if their period is over or `is_last`.
    pub(crate) fn push_repeats(&self, is_last: bool) {
        let mut repeats = self.repeats.lock();
        if is_last || repeats.is_over() {
            repeats.end().split_inclusive('\n').for_each(|line| self.push(line));
        }
    }

    /// Marks the earlier lines as written, waits a while for more, and takes all.
    pub(crate) fn take(&self) -> String {
        let mut pending = self.pending.lock();
        if pending.lines.is_empty() {
            pending.is_writing = false;
            self.changed.notify_all();
            self.changed.wait_for(&mut pending, RETRY_INTERVAL);
        }
        pending.is_writing = true;
        // Allocate the next buffer now, so that no request has to grow it under the lock.
        let next = String::with_capacity(MAX_BYTES.min(2 * pending.lines.len()));
        std::mem::replace(&mut pending.lines, next)
    }

    /// Waits until all lines are written. Returns whether that was within `limit`.
    pub(crate) fn drain(&self, limit: Duration) -> bool {
        let is_busy = |pending: &mut Pending| pending.is_writing || !pending.lines.is_empty();
        !self.changed.wait_while_for(&mut self.pending.lock(), is_busy, limit).timed_out()
    }
}
