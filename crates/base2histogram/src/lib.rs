//! Histograms of integers, for openraft's internal statistics.
//!
//! - [`Histogram`] counts values in buckets that are at most a quarter of their value wide.
//! - [`PercentileStats`] has the percentiles of a histogram; [`AsciiChart`] prints those of
//!   several.
//!
//! Never in this crate: precomputed tables, which are the reason for replacing the original crate.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod bucket;
mod percentile_stats;
mod histogram;
mod ascii_chart;

pub use ascii_chart::AsciiChart;
pub use histogram::Histogram;
pub use percentile_stats::PercentileStats;
