//! The audit log: a line of JSON for each [`Record`] that the policy of an [`AuditLog`] selects.
//!
//! Never in this crate: a value, a password or token, a request that waits for a stalled output.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod record;
mod line;
mod policy;
mod repeats;
mod batches;
mod losses;
mod queue;
mod output;
mod writer;
mod syncer;
mod audit_log;

pub use audit_log::AuditLog;
pub use error::Error;
pub use losses::Losses;
pub use record::{Class, Record};
