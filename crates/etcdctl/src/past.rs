//! Reads what keys were, for `history`, `undo`, `export` and `import`.

pub(crate) mod keys;
pub(crate) mod memory;
pub(crate) mod reader;
pub(crate) mod snapshot_file;
pub(crate) mod time;
