//! The tables, and RocksDB, which holds all but the revisions.

pub(crate) mod engine_stats;
pub(crate) mod table;
pub(crate) mod scan;
pub(crate) mod column_families;
