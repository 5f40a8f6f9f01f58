//! Reads and writes etcd's write-ahead log and raft snapshot files, of the versions 3.4 to 3.7.
//!
//! - [`Wal`] opens and checks a log, and returns its metadata; [`Log`] has the valid entries after
//!   a snapshot.
//! - [`WalWriter`] writes a new log that etcd can start from.
//! - [`SnapshotFile`] reads and writes a `.snap` file.
//!
//! A log is a sequence of segments: files of checksummed records. If a member was killed, the last
//! record may be torn, which is not an error. Any other corruption is. Reading never changes a
//! file.
//!
//! Never in this crate: what an entry does, a log that is written to while a member runs.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod file_name;
mod snapshot_file;
mod record;
mod segment;
mod record_index;
mod log;
mod wal;
mod writer;

#[cfg(test)]
mod damage_tests;
#[cfg(test)]
mod log_tests;
#[cfg(test)]
mod writer_tests;

pub use error::Error;
pub use etcd_proto::walpb::Metadata;
pub use log::Log;
pub use snapshot_file::SnapshotFile;
pub use wal::{TornTail, Wal};
pub use writer::WalWriter;
