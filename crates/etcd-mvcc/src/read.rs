//! Reads of the store at one revision, and of its history.

pub(crate) mod cursor;
pub(crate) mod fetch;
pub(crate) mod reader;
mod range;
mod changed_revisions;
pub(crate) mod history;
pub(crate) mod usage;
