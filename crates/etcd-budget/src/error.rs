//! Why a request is not admitted.

/// A refusal, with the text that the client gets. The request had no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A pool has no room now.
    #[error("etcdserver: memory budget exhausted, try again later")]
    Exhausted,
    /// A response must be in memory as a whole, and would never fit.
    #[error("etcdserver: response is too large for the memory limit")]
    TooLarge,
}
