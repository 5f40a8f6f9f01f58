//! The stream to one other member: its protocols, its calls, and the detection of its failure.

pub(crate) mod codec;
pub(crate) mod route;
pub(crate) mod framing;
pub(crate) mod message_stream;
pub(crate) mod probe;
pub(crate) mod call;
pub(crate) mod pending_calls;
mod keep_alive;
pub(crate) mod message_counts;
pub(crate) mod reverse_calls;
pub(crate) mod backoff;
mod connection_log;
mod attempts;
pub(crate) mod connection_driver;
pub(crate) mod connection;
pub(crate) mod tunnel;
