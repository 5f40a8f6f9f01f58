//! The replicated state machine: executes committed commands, with the same result on every member.
//!
//! - [`Applier`] implements raft's state machine. It takes committed commands in order, checks alarms
//!   and permissions, executes the commands, and commits all changes of a call in one batch.
//! - [`Views`] is the read side: keys, members, alarms, versions, and the applied position. It also
//!   executes requests that need no log entry: ranges and read-only transactions.
//! - [`Buckets`] is the whole state at one moment, byte for byte as etcd stores it, for hashes and
//!   snapshots.
//! - [`Quota`] knows how much space this member's storage has left. Only this may differ between
//!   members, so a command that exceeds the quota is still executed.
//! - [`Reply`] is the result of a command: a [`CommandResponse`], or the same [`Refusal`] on every
//!   member.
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
mod cost;
mod brief;
mod overtaking;
mod alarms;
mod downgrade;
mod cluster;
mod range;
mod list;
mod compare;
mod plan;
mod prefix_quotas;
mod leased_txn;
mod leases;
mod paged_results;
mod execute;
mod auth;
mod auth_log;
mod reply;
mod command;
mod alarm_checks;
mod permission_checks;
mod key_pages;
mod buckets;
mod quota;
mod slow;
mod views;
mod access;
mod applier;
mod deprecated;
#[cfg(test)]
mod harness;
#[cfg(test)]
mod lease_tests;
#[cfg(test)]
mod auth_tests;
#[cfg(test)]
mod txn_tests;
#[cfg(test)]
mod watch_tests;
#[cfg(test)]
mod nesting_tests;

pub use alarms::Alarms;
pub use applier::Applier;
pub use auth::AuthResponse;
pub use buckets::Buckets;
pub use cluster::Cluster;
pub use cost::{LEASE_COST, put_cost, txn_cost};
pub use deprecated::{Answer, AuthAnswer, Figures};
pub use downgrade::Downgrade;
pub use error::Error;
pub use kind::Kind;
pub use list::List;
pub use metrics::{Metrics, Outcome};
pub use paged_results::PagedResults;
pub use prefix_quotas::{PrefixQuota, PrefixQuotas, PrefixUsage};
pub use quota::Quota;
pub use refusal::Refusal;
pub use reply::{CommandResponse, Reply};
pub use version::Version;
pub use views::{FrozenTxn, Views};
