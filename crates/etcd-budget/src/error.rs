//! Why a request is not admitted.

/// A refusal, with the text that the client gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A pool has no room now. The request had no effect, so clients repeat even a write.
    #[error("etcdserver: memory budget exhausted, try again later")]
    Exhausted,
    /// The request was executed, but its client reads too little for the response to have room.
    #[error("etcdserver: memory budget exhausted, the response was dropped")]
    ResponseDropped,
    /// A response must be in memory as a whole, and would never fit.
    #[error("etcdserver: response is too large for the memory limit")]
    TooLarge,
}
