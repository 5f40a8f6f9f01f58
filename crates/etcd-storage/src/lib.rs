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
//! The log comes from etcd-raft-log, the revision files from etcd-revisions, and the handling of a
//! full or failing disk from etcd-disk. Those crates are internal; use their types through this one.
//!
//! Never in this crate: what a key means, protobuf, raft's own types. No other crate names RocksDB.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod crc_summand;
mod engine_error;
mod conversion_pause;
mod metrics;
mod tables;
mod salvage_findings;
mod options;
mod manifest;
mod sizes;
mod batch;
mod generation;
mod state;
mod maintainer;
mod salvage;

pub use batch::Batch;
pub use etcd_disk::Error;
pub use etcd_raft_log::{Log, LogMetrics, LogOperation, LogOptions, OnWritten};
pub use maintainer::Maintainer;
pub use metrics::StateMetrics;
pub use options::StorageOptions;
pub use sizes::Sizes;
pub use state::Storage;
pub use state::kept_copy::{KeepReason, KeptCopy};
pub use state::view::{FrozenView, View};
pub use tables::table::{Table, TableId};

// What only etcd's server, its tools and etcd-raft need. It can change in any release.
#[doc(hidden)]
pub use {
    batch::BatchPosition,
    conversion_pause::ConversionPause,
    crc_summand::crc_summand,
    etcd_disk::{Disk, Inodes, RESERVE_FILE, Spill, SpilledChunk},
    etcd_raft_log::SimulatedLogWriter,
    etcd_revisions::{LostRow, RowSummary, Seek, Summarizer},
    salvage::salvage,
    salvage_findings::Salvaged,
    state::StorageInternals,
    state::frozen_revisions::FrozenRevisions,
    state::summaries::Summaries,
    tables::engine_stats::EngineStats,
};
