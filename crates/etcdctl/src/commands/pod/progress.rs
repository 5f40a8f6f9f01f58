//! Says what a loop waits for, without repeating it in each round.

use std::time::Duration;

use crate::log::log;

/// The pause between the rounds of a loop that waits.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Progress {
    last: String,
}

impl Progress {
    #[track_caller]
    pub(super) fn report(&mut self, line: String) {
        if line != self.last {
            log("warn", &line, &[]);
            self.last = line;
        }
    }
}
