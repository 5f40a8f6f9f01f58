//! Leases: keys that are deleted unless their client keeps renewing them.
//!
//! - [`LeaseWriter`] is the handle for the applier. It grants and revokes leases, and attaches keys to
//!   them. All of this is replicated, and stored as etcd stores it. A lease may also have an owner.
//! - [`Lessor`] is the handle for everybody else. On the leader it renews leases, and returns those
//!   that have expired. Other members do not know when leases expire.
//! - [`Clock`] is the clock by which they expire.
//!
//! Entries of the raft log grant and revoke leases. The leader proposes to revoke those that have
//! expired by its own clock. It must be confirmed by a quorum before it does so, or answers a
//! request about a lease, as there may be another leader that has renewed the lease.
//!
//! Clients cannot renew leases during an election, or while the leader has no quorum. So after
//! either, all leases get their whole time to live again. Leases that were granted in the leader's
//! own term keep their expiry, as no other member can have renewed them.
//!
//! A renewal does not change the expiry queue, and each lease is checked about once in its time to
//! live. So the cost depends on how many leases expire, and not on how many there are. No call
//! locks the state for longer than about a thousand leases take.
//!
//! Never in this crate: deleting a key, proposing a command, a task or thread of its own.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod metrics;
mod clock;
mod keys;
mod owners;
mod state;
mod shared;
mod row;
mod spread;
mod writer;
mod lessor;
#[cfg(test)]
mod lessor_tests;

pub use clock::Clock;
pub use error::Error;
pub use lessor::{Due, Leadership, Lessor, PendingRevocation, Renewal, TimeToLive};
pub use metrics::Metrics;
pub use writer::LeaseWriter;

/// The longest time to live, 285 years, as in etcd.
pub const MAX_TTL_SECONDS: i64 = 9_000_000_000;
