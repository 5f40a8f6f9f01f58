//! Lets one caller at a time do by itself what the others share a task for.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// A lone caller saves the start of a task and two hand-overs between threads. Nobody waits for the caller in the
/// lane, so it may stall or be dropped.
#[derive(Default)]
pub(crate) struct FastLane {
    is_taken: AtomicBool,
}

/// Frees the lane when it is dropped.
pub(crate) struct InLane<'l>(&'l FastLane);

impl FastLane {
    /// `None` if another caller is in it.
    pub(crate) fn enter(&self) -> Option<InLane<'_>> {
        (!self.is_taken.swap(true, Relaxed)).then(|| InLane(self))
    }
}

impl Drop for InLane<'_> {
    fn drop(&mut self) {
        self.0.is_taken.store(false, Relaxed);
    }
}
