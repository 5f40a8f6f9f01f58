//! What callers wait for: proposals and read indexes.

pub(crate) mod proposer;
pub(crate) mod read_index;
