//! The raft log: its records and marks, openraft's access to it, and changes while no member runs.

pub(crate) mod stats;
pub(crate) mod retention_pins;
pub(crate) mod records;
mod growth;
pub(crate) mod store;
pub(crate) mod identity;
pub(crate) mod hard_state;
pub(crate) mod status_record;
pub(crate) mod import;
pub(crate) mod divergence;
pub(crate) mod force_new_cluster;
