//! The values that pass through the interface, and through openraft.

pub(crate) mod openraft_types;
pub(crate) mod position;
pub(crate) mod membership;
pub(crate) mod error;
pub(crate) mod metrics;
pub(crate) mod status;
pub(crate) mod entry;
pub(crate) mod applied;
pub(crate) mod features;
