//! The background work on a member's storage: flushes, compactions, and the upkeep of files.
//!
//! Never in this crate: the handling of a request, a decision about what to compact.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

pub mod file_maintenance;
pub mod flush;
mod compactor_thread;

pub use compactor_thread::CompactorThread;
