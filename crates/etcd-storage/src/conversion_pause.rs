//! Pauses compression and decompression while a snapshot is sent, so that an interrupted transfer
//! can resume.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How long a pause outlasts an interrupted transfer.
const LINGER: Duration = Duration::from_secs(60);
/// Conversions resume after this time, even if new pauses keep following each other.
const PAUSE_MAX: Duration = Duration::from_secs(30 * 60);

/// The pauses of one state.
#[derive(Debug, Default)]
pub(crate) struct Pauses {
    held: usize,
    lingers_until: Option<Instant>,
    since: Option<Instant>,
}

impl Pauses {
    pub(crate) fn is_paused(&mut self, now: Instant) -> bool {
        let is_wanted = self.held > 0 || self.lingers_until.is_some_and(|until| now < until);
        self.since = is_wanted.then_some(self.since.unwrap_or(now));
        self.since.is_some_and(|since| now < since + PAUSE_MAX)
    }
}

/// Pauses background compression and decompression, for at most half an hour. If you drop it
/// without calling [`ConversionPause::end`], the pause lasts another minute.
#[derive(Debug)]
#[must_use]
pub struct ConversionPause {
    pauses: Arc<Mutex<Pauses>>,
    lingers: bool,
}

impl ConversionPause {
    pub(crate) fn new(pauses: Arc<Mutex<Pauses>>) -> ConversionPause {
        pauses.lock().held += 1;
        ConversionPause { pauses, lingers: true }
    }

    /// Ends this pause at once. Pauses that were dropped earlier stop lingering too.
    pub fn end(mut self) {
        self.lingers = false;
    }
}

impl Drop for ConversionPause {
    fn drop(&mut self) {
        let mut pauses = self.pauses.lock();
        pauses.held -= 1;
        pauses.lingers_until = self.lingers.then(|| Instant::now() + LINGER);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_lingers_unless_it_is_ended() {
        let (pauses, before) = (Arc::<Mutex<Pauses>>::default(), Instant::now());
        ConversionPause::new(pauses.clone()).end();
        assert!(!pauses.lock().is_paused(before));
        drop(ConversionPause::new(pauses.clone()));
        assert!(pauses.lock().is_paused(before + LINGER / 2));
        assert!(!pauses.lock().is_paused(Instant::now() + LINGER));
    }
}
