//! A multi-version store of keys: every transaction makes a new revision, and old revisions can be
//! read until they are compacted.
//!
//! * [`Mvcc`] is the handle for readers: range queries, past changes, hashes.
//! * [`Writer`] is the handle for the applier. It begins a [`WriteTxn`], whose changes share one
//!   revision, and publishes them to readers once their batch is committed.
//! * [`Compactor`] removes the records of compacted revisions in the background.
//! * [`Replica`] writes a copy of another store.
//! * [`TimeSearch`] decides which revision a time means, from the [`ClockJumps`].
//!
//! Records are stored byte for byte as etcd stores them. So hashes equal those of etcd with the
//! same history, and responses copy stored bytes instead of encoding them again. An index in memory
//! has the history of every key. It also counts live keys, so that counting a range takes O(log n).
//! Reads lock the index for short steps only, and still see a single revision.
//!
//! Never in this crate: lease clocks, users, watchers, gRPC, a thread that outlives a call.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod metrics;
mod revision;
mod clock_jumps;
mod time_search;
mod error;
mod common_prefix;
mod key_range;
mod fields;
mod query;
mod event;
mod record;
mod index;
mod parallel;
mod load;
mod replica;
mod store;
mod read;
mod hash;
mod writer;
mod compactor;
mod large_range;
mod mvcc;
mod live_checksum;

pub use clock_jumps::{ClockJump, ClockJumps};
pub use compactor::{Compactor, CompactorOptions, Hashing};
pub use error::Error;
pub use event::Event;
pub use fields::{Fields, field_bytes, put_field_header};
pub use index::KeyState;
pub use key_range::KeyRange;
pub use large_range::frozen_range::FrozenRange;
pub use large_range::frozen_versions::FrozenVersions;
pub use large_range::range_pages::RangePages;
pub use live_checksum::LiveChecksum;
pub use load::write_indexes;
pub use metrics::{Metrics, Operations};
pub use mvcc::Mvcc;
pub use mvcc::damage::LostValues;
pub use mvcc::freeze::Selection;
pub use query::{Content, KeyValues, RangeQuery, RangeResult, SortOrder, SortTarget};
pub use read::history::{History, HistoryLimits};
pub use read::reader::{Measure, Reader, States};
pub use read::usage::{KeyUsage, UsageWalk};
pub use replica::Replica;
pub use revision::{Kind, Revision};
pub use store::hash_cache::KeyValueHash;
pub use time_search::{KnownStates, Reading, TimeSearch, UnclearTime};
pub use writer::Writer;
pub use writer::write_txn::{
    DeleteOutcome, LeaseChange, Previous, PutArgs, PutOutcome, TxnOutcome, WriteTxn,
};
