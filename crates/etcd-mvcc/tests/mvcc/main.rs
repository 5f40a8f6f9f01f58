//! Tests of the store through its public API.

#![allow(clippy::unwrap_used, reason = "a test that fails may panic")]

mod support;
mod txn;
mod range;
mod frozen_range;
mod compaction;
mod hash;
mod live_checksum;
mod history;
mod usage;
mod model;
mod concurrency;
mod replacement;
