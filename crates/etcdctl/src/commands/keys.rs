//! The commands that read, write and watch keys.

mod key_leases;
pub(super) mod get;
pub(super) mod write;
pub(super) mod txn;
pub(super) mod watch;
pub(super) mod ls;
