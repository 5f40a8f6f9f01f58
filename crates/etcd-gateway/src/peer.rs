//! The HTTP routes that only the peer listener serves.

pub(crate) mod members;
pub(crate) mod downgrade;
pub(crate) mod hash_kv;
