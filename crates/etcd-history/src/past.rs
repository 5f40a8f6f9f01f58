//! Reads what keys were, for `history`, `undo`, `export`, `import`, `kube` and `tenant restore`.

pub(crate) mod keys;
pub(crate) mod memory;
pub(crate) mod moment;
pub(crate) mod reader;
pub(crate) mod snapshot_file;
pub(crate) mod tenant;
pub(crate) mod time;
