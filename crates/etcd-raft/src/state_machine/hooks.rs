//! What the program around Raft adds to its work.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use crate::Entry;

/// Gets the entries that were just applied, and the time at which that began.
pub type OnApplied = Arc<dyn Fn(&[Entry], SystemTime) + Send + Sync>;

/// The value of [`Options::hooks`](crate::Options::hooks).
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Hooks {
    /// Returns the Unix time in microseconds that a leader writes into an entry of commands. The default is
    /// [`StateMachine::now_micros`](crate::StateMachine::now_micros).
    pub clock: Option<fn() -> i64>,
    /// Called before the callers of the commands get their replies. It must not block.
    pub on_applied: Option<OnApplied>,
}

impl fmt::Debug for Hooks {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Hooks").finish_non_exhaustive()
    }
}
