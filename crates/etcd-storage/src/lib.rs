//! A member's storage: the tables of the replicated state, and the raft log.
//!
//! They are separate stores, as they have opposite needs:
//!
//! * [`Storage`] holds the replicated state: revisions in files of their own, all other tables in
//!   RocksDB. Its writes ([`Batch`]) are atomic but not synced: after a crash the state is that of
//!   the last flush, and the member applies the later entries of the raft log again.
//! * [`Log`] holds the raft log, the vote, and other named values that raft needs. Its writes are
//!   synced. One writer thread combines waiting writes into one (group commit).
//!
//! Never in this crate: what a key means, protobuf, raft's own types. No other crate names RocksDB.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod crc_summand;
mod error;
mod failing_reads;
mod descriptors;
mod space;
mod conversion_pause;
mod metrics;
mod tables;
mod salvage_findings;
mod options;
mod revisions;
mod sizes;
mod batch;
mod generation;
mod state;
mod maintainer;
mod log;
mod salvage;

pub use batch::{Batch, BatchPosition};
pub use conversion_pause::ConversionPause;
pub use crc_summand::crc_summand;
pub use error::Error;
pub use log::{Log, LogOperation, LogOptions, OnWritten, SimulatedLogWriter};
pub use maintainer::Maintainer;
pub use metrics::{LogMetrics, StateMetrics};
pub use options::StorageOptions;
pub use revisions::{LostRow, RowSummary, Summarizer};
pub use salvage::salvage;
pub use salvage_findings::Salvaged;
pub use sizes::Sizes;
pub use space::disk::Disk;
pub use space::reserve_file::RESERVE_FILE;
pub use space::spare_inodes::Inodes;
pub use space::spill::{Spill, SpilledChunk};
pub use state::{Storage, StorageInternals};
pub use state::frozen_revisions::FrozenRevisions;
pub use state::kept_copy::{KeepReason, KeptCopy};
pub use state::summaries::Summaries;
pub use state::view::{FrozenView, View};
pub use tables::engine_stats::EngineStats;
pub use tables::scan::Seek;
pub use tables::table::{Table, TableId};
