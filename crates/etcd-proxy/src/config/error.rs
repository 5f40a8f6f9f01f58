//! The errors of a proxy's start.

/// Why a proxy cannot start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The flags must change.
    #[error("{0}")]
    Flags(String),
    /// The domain has no SRV records, or DNS does not answer.
    #[error("dns lookup errors: {0}")]
    Discovery(String),
    /// An address or a TLS file cannot be used.
    #[error(transparent)]
    Transport(#[from] etcd_transport::Error),
}
