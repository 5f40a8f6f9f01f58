//! Errors of leases, one variant for each reaction of the caller.

/// An error of the leases.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No lease has this id.
    #[error("lease not found")]
    NotFound,
    /// A lease has this id already.
    #[error("lease already exists")]
    Exists,
    /// The time to live is greater than [`MAX_TTL_SECONDS`](crate::MAX_TTL_SECONDS).
    #[error("too large lease TTL")]
    TtlTooLarge,
    /// This member is not the leader, which alone knows when leases expire.
    #[error("not a primary lessor")]
    NotPrimary,
    /// A stored row is not a valid lease. The process must stop.
    #[error("damaged row in lease: {0}")]
    Damaged(String),
    /// The storage failed. The process must stop.
    #[error(transparent)]
    Storage(#[from] etcd_storage::Error),
}
