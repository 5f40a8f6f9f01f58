//! The commands that manage leases, and the locks and elections that rest on them.

pub(super) mod lease;
mod lock_queue;
pub(super) mod concurrency;
