//! Handles a disk that is full, has bad sectors, or lacks inodes or descriptors, for the raft log,
//! the revision files and the tables alike.
//!
//! [`Error`] sorts failures by the caller's reaction. [`Disk`] measures the free space, and
//! [`free_space`] checks that a write fits. [`ReserveFile`] and [`SpareInodes`] keep room from other
//! programs. [`Spill`] is a temporary file for long reads.
//!
//! Never in this crate: the format of a member's data, a call to RocksDB.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod flipped_bit;
mod failing_reads;
mod descriptors;
mod unnamed_file;
mod reserved_blocks;
mod disk;
mod spare_inodes;
mod reserve_file;
pub mod free_space;
mod spill;

pub use descriptors::{retry_open, sync_directory, wait_for_flush};
pub use disk::Disk;
pub use error::Error;
pub use failing_reads::{is_bad_sector, read_around_errors, read_pages, read_twice};
pub use flipped_bit::{CRC_POLYNOMIAL, correct_bit};
pub use reserve_file::{RESERVE_FILE, ReserveFile};
pub use spare_inodes::{Inodes, SPARE_INODES, SpareInodes};
pub use spill::{Spill, SpilledChunk};
