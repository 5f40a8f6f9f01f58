//! A stopwatch for consecutive steps of work.

use std::time::{Duration, Instant};

/// A stopwatch that reads the clock once between two laps: the end of one is the start of the next.
/// Its times are only for metrics, and never affect behaviour.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch {
    started: Instant,
}

impl Stopwatch {
    /// Starts the first lap.
    pub fn start() -> Stopwatch {
        Stopwatch { started: Instant::now() }
    }

    /// Returns the duration of the current lap, and starts the next.
    pub fn lap(&mut self) -> Duration {
        let now = Instant::now();
        let took = now.saturating_duration_since(self.started);
        self.started = now;
        took
    }

    /// The elapsed time of the current lap, which continues.
    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }
}
