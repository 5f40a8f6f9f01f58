//! The lines that wait for the file, and the files that wait for a sync.

use std::fs::File;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::Losses;
use crate::batches::Batches;
use crate::repeats::Repeats;

/// The most bytes that wait, beside as many that are being written.
const MAX_BYTES: usize = 4 << 20;
/// The most files that wait. If the log is rotated more often during one sync, the kernel writes the oldest in its own time.
const MAX_FILES: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Queue {
    pub(crate) lines: Batches<u8>,
    /// Each with the number of its lines that wait.
    pub(crate) unsynced: Batches<(Arc<File>, u64)>,
    /// All lines that were lost, here, or in a failed write or sync.
    pub(crate) dropped: Losses,
    pub(crate) repeats: Mutex<Repeats>,
    is_closed: AtomicBool,
}

impl Queue {
    /// Ends both threads. Dropping the queue would not, since each holds it while the other one looks.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Relaxed);
    }

    pub(crate) fn unless_closed(queue: &Weak<Queue>) -> Option<Arc<Queue>> {
        queue.upgrade().filter(|queue| !queue.is_closed.load(Relaxed))
    }

    pub(crate) fn push(&self, line: &str) {
        self.lines.add(|lines| match lines.len() + line.len() <= MAX_BYTES {
            true => lines.extend_from_slice(line.as_bytes()),
            false => self.dropped.add(1),
        });
    }

    /// Queues the sums of refused requests, if their period is over or `is_last`.
    pub(crate) fn push_repeats(&self, is_last: bool) {
        let mut repeats = self.repeats.lock();
        if is_last || repeats.is_over() {
            repeats.end().split_inclusive('\n').for_each(|line| self.push(line));
        }
    }

    pub(crate) fn push_unsynced(&self, file: &Arc<File>, lines: u64) {
        self.unsynced.add(|files| match files.last_mut() {
            Some((last, count)) if Arc::ptr_eq(last, file) => *count += lines,
            _ => {
                files.drain(..files.len().saturating_sub(MAX_FILES - 1));
                files.push((Arc::clone(file), lines));
            }
        });
    }
}
