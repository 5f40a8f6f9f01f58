//! The HTTP/2 windows with which connections receive, unless a memory limit sets them.

/// The flow-control window of one stream, in bytes. The largest request within etcd's default
/// limits and most batches fit, so they need not wait for a round trip. HTTP/2's default of 64 KiB
/// would limit a client to 64 MB/s at a round-trip time of 1 ms, and to 1.3 MB/s at 50 ms.
pub(crate) const STREAM_WINDOW: u32 = 2 << 20;
/// The flow-control window of a connection, enough for a few concurrent large requests.
pub(crate) const CONNECTION_WINDOW: u32 = 8 << 20;
