//! Reads what keys were, for `history` and `undo`.

pub(crate) mod keys;
pub(crate) mod reader;
pub(crate) mod snapshot_file;
pub(crate) mod time;
