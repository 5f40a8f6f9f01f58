//! The replicated state machine: executes committed commands, with the same result on every member.
//!
//! - [`Applier`] implements raft's state machine. It takes committed commands in order, checks alarms
//!   and permissions, executes the commands, and commits all changes of a call in one batch.
//! - [`Views`] is the read side: keys, members, alarms, versions, and the applied position. It also
//!   executes requests that need no log entry: ranges and read-only transactions.
//! - [`Buckets`] is the whole state at one moment, byte for byte as etcd stores it, for hashes and
//!   snapshots. [`SnapshotParts`] makes that file for a client, and [`KeyspaceSnapshot`] one of a
//!   single keyspace.
//! - [`Quota`] knows how much space this member's storage has left. Only this may differ between
//!   members, so a command that exceeds the quota is still executed.
//! - [`Tenants`] has the limits of users and prefixes, and their use.
//! - [`Reply`] is the result of a command: a [`CommandResponse`], or the same [`Refusal`] on every
//!   member.
//! - [`Authors`] reads when each revision was made, and by whom.
//! - [`Metrics`] measures how long commands of each [`Kind`] take.
//!
//! Never in this crate: a clock, randomness, tasks, the order of a hash map, the network. The result
//! of a command must be the same on every member and on every replay.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod refusal;
mod error;
mod kind;
mod version;
mod metrics;
mod cluster;
mod tenants;
mod kv;
mod leases;
mod auth;
mod authors;
mod reply;
mod command;
mod buckets;
mod outcome;
mod quota;
mod views;
mod keyspace_snapshot;
mod access;
mod applier;
#[cfg(test)]
mod harness;

pub use applier::Applier;
pub use auth::AuthResponse;
pub use authors::field::{append_author, take_author};
pub use authors::reader::Authors;
pub use authors::row::Authorship;
pub use buckets::Buckets;
pub use buckets::history_row::HistoryRow;
pub use buckets::snapshot_parts::SnapshotParts;
pub use cluster::Cluster;
pub use cluster::alarms::Alarms;
pub use cluster::downgrade::Downgrade;
pub use command::cost::{LEASE_COST, put_cost, txn_cost};
pub use error::Error;
pub use keyspace_snapshot::KeyspaceSnapshot;
pub use kind::Kind;
pub use kv::list::List;
pub use kv::result_pages::PagedResults;
pub use metrics::{Metrics, Outcome};
pub use quota::Quota;
pub use refusal::Refusal;
pub use reply::{CommandResponse, Reply};
pub use tenants::record::{LIMITS_KEY, LimitsCommand, NEWEST_RULES, RULES_KEY, load_limits};
pub use tenants::view::Tenants;
pub use version::Version;
pub use views::{FrozenTxn, Views};
