//! Counters, gauges and histograms for metrics.
//!
//! - [`Count`] is a counter and [`Level`] is a gauge. [`Held`] counts work in progress in a gauge.
//! - [`Histogram`] counts durations or numbers in buckets; [`Histograms`] is an array of them.
//! - [`Lap`] is a stopwatch.
//!
//! Never in this crate: a metric's name or format, a lock.

mod count;
mod histogram;
mod histograms;
mod lap;

pub use count::{Count, Held, Level};
pub use histogram::{Distribution, Histogram, Scale};
pub use histograms::Histograms;
pub use lap::Lap;

/// Runs the README's example as a doctest.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
