//! The raft log. One writer thread writes all waiting operations with one sync (group commit).
//!
//! Entries are appended and purged in order, so they lie one after the other in segment files of a
//! fixed size. A segment is recycled once all its entries are purged. This copies and syncs less
//! than a table would.
//!
//! [`Log`] takes each [`LogOperation`], and reads entries by their index. [`salvage()`] reads what is
//! left of a damaged log.
//!
//! Never in this crate: the meaning of an entry, openraft, RocksDB.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod metrics;
mod queue;
mod frame;
mod index;
mod newest_frame;
mod directory;
mod recovery;
mod zero_fill;
mod writer;
mod log;
mod salvage;

pub use directory::lock_to_read;
pub use log::simulated::SimulatedLogWriter;
pub use log::{Log, LogOptions};
pub use metrics::LogMetrics;
pub use queue::{LogOperation, OnWritten};
pub use salvage::{SalvagedLog, salvage};
