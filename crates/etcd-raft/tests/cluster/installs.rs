//! Counts and blocks the installations of snapshots.

use std::sync::Arc;

use parking_lot::{Condvar, Mutex};

/// The snapshots that the members of a test were sent.
#[derive(Clone, Default)]
pub(crate) struct Installs {
    shared: Arc<(Mutex<State>, Condvar)>,
}

#[derive(Default)]
struct State {
    started: usize,
    are_held_up: bool,
}

impl Installs {
    /// The number of installations that have started.
    pub(crate) fn started(&self) -> usize {
        self.shared.0.lock().started
    }

    /// Blocks all installations until the returned guard is dropped.
    pub(crate) fn block(&self) -> BlockGuard<'_> {
        self.shared.0.lock().are_held_up = true;
        BlockGuard(self)
    }

    /// Counts an installation, and waits while installations are blocked.
    pub(crate) fn record(&self) {
        let (state, changed) = &*self.shared;
        let mut state = state.lock();
        state.started += 1;
        changed.wait_while(&mut state, |state| state.are_held_up);
    }
}

/// Blocks installations while it exists.
pub(crate) struct BlockGuard<'i>(&'i Installs);

impl Drop for BlockGuard<'_> {
    fn drop(&mut self) {
        self.0.shared.0.lock().are_held_up = false;
        self.0.shared.1.notify_all();
    }
}
