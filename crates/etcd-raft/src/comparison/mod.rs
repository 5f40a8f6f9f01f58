//! Finds a member whose state differs from that of the others, by their running checksums.

pub(crate) mod message;
pub(crate) mod tally;
mod snapshots;
pub(crate) mod rounds;
