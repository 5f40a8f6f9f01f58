//! HTTP/2 on an accepted connection: its task, its flow control, and its limits against slow clients.

pub(crate) mod flow_control;
pub(crate) mod read_ahead;
pub(crate) mod stalled_streams;
pub(crate) mod header_memory;
pub(crate) mod h2_compat;
pub(crate) mod preface_timeout;
mod request_set;
pub(crate) mod time_slice;
pub(crate) mod connection_driver;
