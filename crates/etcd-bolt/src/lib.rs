//! Reads and writes the bbolt file format of etcd's snapshots.
//!
//! - [`Layout`] computes the size of a file, and then writes it from front to back. So the sink
//!   need not seek, and the receiver can get the size first.
//! - [`BoltWriter`] takes buckets in name order and their pairs in key order.
//! - [`LeafRun`] builds the pages of many pairs on any thread, and [`RunLayout`] measures them.
//! - [`GrowingFile`] writes one bucket ahead of the others, to a file that can seek.
//! - [`PartialFile`] writes a file in parts, for a receiver that may take long.
//! - [`BoltReader`] opens a file, and [`Entries`] iterates over a bucket. Any damage of a file is
//!   an error, and never a panic or an endless loop.
//!
//! The format is bbolt's version 2 with little-endian numbers: a copy-on-write B+tree of pages, in
//! which the values of the root's keys are buckets with trees of their own.
//!
//! Never in this crate: what etcd stores in its buckets, other storages, changes of existing files.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod page;
mod meta;
mod node;
mod leaf_run;
mod tree_builder;
mod writer;
mod layout;
mod growing_file;
mod partial_file;
mod reader;
mod entries;

pub use entries::{Content, Entries, Entry};
pub use error::Error;
pub use growing_file::GrowingFile;
pub use layout::Layout;
pub use leaf_run::{LeafRun, RunLayout};
pub use page::PAGE_SIZE;
pub use partial_file::PartialFile;
pub use reader::{BoltReader, Bucket};
pub use writer::BoltWriter;
