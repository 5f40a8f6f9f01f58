//! A histogram of durations or numbers with exponential buckets.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const NANOSECONDS_PER_SECOND: u64 = 1_000_000_000;
const NANOSECONDS_PER_MILLISECOND: u64 = 1_000_000;

/// The buckets of a histogram. The first has the upper bound `first`, and each further bound is
/// twice the previous one. Larger values are counted in an overflow bucket.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Buckets {
    /// The upper bound of the first bucket, in the exported unit.
    first: f64,
    buckets: usize,
    /// The recorded units (nanoseconds, or 1 for plain numbers) per exported unit.
    per_unit: u64,
}

impl Buckets {
    /// Buckets for durations that are exported in seconds.
    pub const fn seconds(first: f64, buckets: usize) -> Buckets {
        Buckets { first, buckets, per_unit: NANOSECONDS_PER_SECOND }
    }

    /// Buckets for durations that are exported in milliseconds.
    pub const fn milliseconds(first: f64, buckets: usize) -> Buckets {
        Buckets { first, buckets, per_unit: NANOSECONDS_PER_MILLISECOND }
    }

    /// Buckets for integers.
    pub const fn numbers(first: f64, buckets: usize) -> Buckets {
        Buckets { first, buckets, per_unit: 1 }
    }
}

/// Counts samples in buckets. Recording a sample takes two relaxed atomic additions.
#[derive(Debug)]
pub struct Histogram {
    scale: Buckets,
    /// The upper bound of the first bucket, in the recorded unit.
    first: u64,
    /// The buckets of the scale, followed by the overflow bucket.
    buckets: Box<[AtomicU64]>,
    sum: AtomicU64,
}

/// A snapshot of a histogram.
#[derive(Debug, Clone, PartialEq)]
pub struct Distribution {
    /// The buckets: each upper bound in the exported unit, with its cumulative count.
    pub places: Vec<(f64, u64)>,
    /// The number of samples.
    pub count: u64,
    /// The sum of the samples in the exported unit.
    pub sum: f64,
}

impl Histogram {
    /// Creates an empty histogram.
    pub fn new(scale: Buckets) -> Histogram {
        // The first bound is at least one recorded unit.
        let first = ((scale.first * scale.per_unit as f64).round() as u64).max(1);
        let buckets = (0..=scale.buckets).map(|_| AtomicU64::new(0)).collect();
        Histogram { scale, first, buckets, sum: AtomicU64::new(0) }
    }

    /// Records a duration.
    pub fn record_duration(&self, took: Duration) {
        let seconds = took.as_secs().saturating_mul(NANOSECONDS_PER_SECOND);
        self.record(seconds.saturating_add(u64::from(took.subsec_nanos())));
    }

    /// Records a number, or a duration in nanoseconds.
    pub fn record(&self, size: u64) {
        self.record_n(size, 1);
    }

    /// Records `times` equal samples whose total duration is `took`.
    pub fn record_batch(&self, took: Duration, times: u64) {
        let nanoseconds = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.record_n(nanoseconds / times.max(1), times);
    }

    fn record_n(&self, size: u64, times: u64) {
        // The bounds double, so the bit length of the quotient is the index of the bucket.
        let quotient = size.saturating_sub(1) / self.first;
        let bucket = (u64::BITS - quotient.leading_zeros()) as usize;
        self.buckets[bucket.min(self.scale.buckets)].fetch_add(times, Ordering::Relaxed);
        self.sum.fetch_add(size.saturating_mul(times), Ordering::Relaxed);
    }

    /// Returns a snapshot of the histogram.
    pub fn distribution(&self) -> Distribution {
        let mut count = 0;
        let mut end = self.scale.first;
        let mut buckets = Vec::with_capacity(self.scale.buckets);
        for (index, bucket) in self.buckets.iter().enumerate() {
            count += bucket.load(Ordering::Relaxed);
            if index < self.scale.buckets {
                buckets.push((end, count));
                end *= 2.0;
            }
        }
        let sum = self.sum.load(Ordering::Relaxed) as f64 / self.scale.per_unit as f64;
        Distribution { places: buckets, count, sum }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The non-cumulative count of each bucket.
    fn bucket_counts(histogram: &Histogram) -> Vec<u64> {
        let snapshot = histogram.distribution();
        let before = std::iter::once(0).chain(snapshot.places.iter().map(|(_, count)| *count));
        let until = snapshot.places.iter().map(|(_, count)| *count).chain([snapshot.count]);
        before.zip(until).map(|(before, until)| until - before).collect()
    }

    #[test]
    fn upper_bounds_are_inclusive() {
        let histogram = Histogram::new(Buckets::numbers(3.0, 4));
        for (size, bucket) in [(0, 0), (1, 0), (3, 0), (4, 1), (6, 1), (7, 2), (12, 2), (13, 3)] {
            let before = bucket_counts(&histogram);
            histogram.record(size);
            let after = bucket_counts(&histogram);
            let grown: Vec<_> = (0..5).filter(|at| after[*at] > before[*at]).collect();
            assert_eq!(grown, [bucket], "{size}");
        }
        histogram.record(24);
        histogram.record(25);
        histogram.record(1 << 60);
        assert_eq!(bucket_counts(&histogram), [3, 2, 2, 2, 2]);
        let snapshot = histogram.distribution();
        let ends: Vec<f64> = snapshot.places.iter().map(|(end, _)| *end).collect();
        assert_eq!(ends, [3.0, 6.0, 12.0, 24.0]);
        assert_eq!(snapshot.count, 11);
    }

    #[test]
    fn times_are_shown_in_their_unit() {
        let seconds = Histogram::new(Buckets::seconds(0.0001, 20));
        seconds.record_duration(Duration::from_micros(100));
        seconds.record_duration(Duration::from_micros(101));
        let snapshot = seconds.distribution();
        assert_eq!(snapshot.places[..2], [(0.0001, 1), (0.0002, 2)]);
        assert_eq!((snapshot.places.len(), snapshot.sum), (20, 0.000_201));
        let milliseconds = Histogram::new(Buckets::milliseconds(0.5, 14));
        milliseconds.record_duration(Duration::from_secs(3));
        let snapshot = milliseconds.distribution();
        assert_eq!((snapshot.places[12], snapshot.places[13]), ((2048.0, 0), (4096.0, 1)));
        assert_eq!((snapshot.count, snapshot.sum), (1, 3000.0));
        milliseconds.record_batch(Duration::from_millis(6), 3);
        milliseconds.record_batch(Duration::from_millis(6), 0);
        let snapshot = milliseconds.distribution();
        assert_eq!((snapshot.places[1], snapshot.places[2]), ((1.0, 0), (2.0, 3)));
        assert_eq!((snapshot.count, snapshot.sum), (4, 3006.0));
    }
}
