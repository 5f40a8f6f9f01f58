//! Errors of the journal.

/// An error of reading or writing the journal.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The storage has failed.
    #[error(transparent)]
    Storage(#[from] etcd_storage::Error),
    /// A row or a record cannot be decoded.
    #[error("{0} is malformed")]
    Malformed(&'static str),
    /// No batch was written with the journal yet.
    #[error("the journal is empty")]
    Empty,
}
