//! Writes an archive: one task uploads changes, and another one makes bases, merges and expires.

pub(crate) mod context;
pub(crate) mod retention;
mod inventory;
mod rehearsal;
mod late_uploads;
pub(crate) mod changes;
pub(crate) mod base;
pub(crate) mod merge;
pub(crate) mod expiry;
pub(crate) mod maintenance;
