//! Earlier names of public items.

use std::time::Duration;

use crate::{Counter, Gauge, Histogram, Stopwatch};

/// The earlier name of [`Counter`].
#[deprecated(note = "renamed to `Counter`")]
pub use crate::Counter as Count;

/// The earlier name of [`Gauge`].
#[deprecated(note = "renamed to `Gauge`")]
pub use crate::Gauge as Level;

/// The earlier name of [`GaugeGuard`](crate::GaugeGuard).
#[deprecated(note = "renamed to `GaugeGuard`")]
pub use crate::GaugeGuard as Held;

/// The earlier name of [`Buckets`](crate::Buckets).
#[deprecated(note = "renamed to `Buckets`")]
pub use crate::Buckets as Scale;

/// The earlier name of [`Stopwatch`].
#[deprecated(note = "renamed to `Stopwatch`")]
pub use crate::Stopwatch as Lap;

impl Counter {
    /// The earlier name of [`Counter::increment`].
    #[deprecated(note = "renamed to `increment`")]
    pub fn raise(&self) {
        self.increment();
    }
}

impl Gauge {
    /// The earlier name of [`Gauge::sub`].
    #[deprecated(note = "renamed to `sub`")]
    pub fn take(&self, amount: u64) {
        self.sub(amount);
    }
}

impl Histogram {
    /// The earlier name of [`Histogram::record`].
    #[deprecated(note = "renamed to `record`")]
    pub fn note(&self, size: u64) {
        self.record(size);
    }

    /// The earlier name of [`Histogram::record_duration`].
    #[deprecated(note = "renamed to `record_duration`")]
    pub fn note_time(&self, took: Duration) {
        self.record_duration(took);
    }

    /// The earlier name of [`Histogram::record_batch`].
    #[deprecated(note = "renamed to `record_batch`")]
    pub fn note_together(&self, took: Duration, times: u64) {
        self.record_batch(took, times);
    }
}

impl Stopwatch {
    /// The earlier name of [`Stopwatch::start`].
    #[deprecated(note = "renamed to `start`")]
    pub fn begin() -> Stopwatch {
        Stopwatch::start()
    }

    /// The earlier name of [`Stopwatch::lap`].
    #[deprecated(note = "renamed to `lap`")]
    pub fn end(&mut self) -> Duration {
        self.lap()
    }

    /// The earlier name of [`Stopwatch::elapsed`].
    #[deprecated(note = "renamed to `elapsed`")]
    pub fn so_far(&self) -> Duration {
        self.elapsed()
    }
}
