//! The way to the other members: who may pass, the streams, and what this member sends.

pub(crate) mod disk_space;
pub(crate) mod gate;
pub(crate) mod peer_stream;
pub(crate) mod snapshot;
pub(crate) mod outbound;
pub(crate) mod links;
