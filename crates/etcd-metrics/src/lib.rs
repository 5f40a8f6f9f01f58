//! Counters, gauges and histograms for metrics.
//!
//! - [`Counter`] only increases, and [`Gauge`] goes up and down.
//! - [`GaugeGuard`] counts work in progress in a gauge.
//! - [`Histogram`] counts durations or numbers in buckets; [`Histograms`] is an array of them.
//! - [`Stopwatch`] times consecutive steps of work.
//! - With the feature `prometheus`, the module `families` exports them, and `process` the metrics of the process.
//!
//! Never in this crate: a metric of a member, a lock.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod counter;
mod histogram;
mod histograms;
mod stopwatch;
#[cfg(feature = "prometheus")]
pub mod families;
#[cfg(feature = "prometheus")]
pub mod process;

pub use counter::{Counter, Gauge, GaugeGuard};
pub use histogram::{Buckets, Distribution, Histogram};
pub use histograms::Histograms;
pub use stopwatch::Stopwatch;
