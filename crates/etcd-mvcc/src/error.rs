//! Errors of the store, one variant for each reaction of the caller.

use crate::Revision;

/// An error of the multi-version store.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The requested revision was compacted, before the read or during it. The caller may try a
    /// newer one.
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    /// The requested revision is greater than the current one.
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
    /// A put that keeps the value or the lease names a key that does not exist.
    #[error("key not found")]
    KeyNotFound,
    /// The index lists a record that storage does not have. Either a snapshot replaced the state
    /// during the read, and the caller tries again, or storage is damaged.
    #[error("the record of revision {0} is missing")]
    Missing(Revision),
    /// A stored row is not a valid record. The process must stop.
    #[error("damaged record {key}: {reason}")]
    Damaged {
        /// The row's key in hexadecimal.
        key: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The storage failed.
    #[error(transparent)]
    Storage(#[from] etcd_storage::Error),
}

impl Error {
    /// Whether storage could not read a row. Other rows may be readable.
    pub(crate) fn is_lost_row(&self) -> bool {
        matches!(self, Error::Storage(error) if error.is_damage())
    }

    /// Reports damage of the row with this key.
    pub(crate) fn damaged(key: &[u8], reason: impl Into<String>) -> Error {
        let key = key.iter().map(|byte| format!("{byte:02x}")).collect();
        Error::Damaged { key, reason: reason.into() }
    }
}
