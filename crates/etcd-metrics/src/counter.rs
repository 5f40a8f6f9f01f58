//! Counters and gauges.

use std::sync::atomic::{AtomicU64, Ordering};

/// A counter, which only increases.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

/// A gauge, which goes up and down.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

/// A guard that decrements a gauge when it is dropped.
#[derive(Debug)]
pub struct GaugeGuard<'l>(&'l Gauge);

impl Counter {
    /// Creates a counter at zero.
    pub const fn new() -> Counter {
        Counter(AtomicU64::new(0))
    }

    /// Increments the counter.
    pub fn increment(&self) {
        self.add(1);
    }

    /// Adds `amount` to the counter.
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    /// The current value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Gauge {
    /// Adds `amount` to the gauge.
    pub fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    /// Subtracts `amount` from the gauge.
    pub fn sub(&self, amount: u64) {
        self.0.fetch_sub(amount, Ordering::Relaxed);
    }

    /// Increments the gauge until the returned guard is dropped.
    pub fn hold(&self) -> GaugeGuard<'_> {
        self.add(1);
        GaugeGuard(self)
    }

    /// The current value. A subtraction on one thread may be visible before the matching addition
    /// on another, so a negative value is returned as 0.
    pub fn get(&self) -> u64 {
        let value = self.0.load(Ordering::Relaxed);
        if value > u64::MAX / 2 { 0 } else { value }
    }
}

impl Drop for GaugeGuard<'_> {
    fn drop(&mut self) {
        self.0.sub(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_increases() {
        let counter = Counter::new();
        counter.increment();
        counter.add(3);
        assert_eq!(counter.get(), 4);
    }

    #[test]
    fn a_gauge_goes_up_and_down_and_is_never_negative() {
        let gauge = Gauge::default();
        let guard = gauge.hold();
        gauge.add(2);
        assert_eq!(gauge.get(), 3);
        drop(guard);
        gauge.sub(2);
        assert_eq!(gauge.get(), 0);
        gauge.sub(1);
        assert_eq!(gauge.get(), 0, "a negative value reads as 0");
        gauge.add(1);
        assert_eq!(gauge.get(), 0);
    }
}
