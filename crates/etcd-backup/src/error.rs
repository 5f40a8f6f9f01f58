//! Errors of the backup.

/// The reason for an object that the bucket gives out only after a request to restore it.
pub(crate) const COLD: &str = "is in an archive tier of the bucket";

/// An error of reading or writing an archive.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A URL, a key file or another setting cannot be used.
    #[error("{0}")]
    Options(String),
    /// The bucket cannot be reached, or refuses a request.
    #[error("{0}")]
    Bucket(String),
    /// The object with this name does not exist.
    #[error("{0} is missing")]
    Missing(String),
    /// An object is cut, changed, in an archive tier, or not the one that belongs there.
    #[error("{name} {reason}")]
    Damaged {
        /// The object.
        name: String,
        /// Completes a sentence that starts with the name.
        reason: &'static str,
    },
    /// An object needs a key that was not given.
    #[error("wrong key: {0}")]
    WrongKey(String),
    /// The archive lacks the wanted state. The text says what it has.
    #[error("{0}")]
    NotRestorable(String),
    /// A wrong clock leaves open which state a time means.
    #[error(transparent)]
    UnclearTime(#[from] etcd_mvcc::UnclearTime),
    /// Another process writes to the timeline.
    #[error("another process has written to the timeline")]
    Conflict,
    /// The cluster cannot be backed up now.
    #[error("{0}")]
    Unavailable(String),
    /// The local state cannot be read or written.
    #[error(transparent)]
    State(#[from] etcd_journal::Error),
}

impl Error {
    /// Whether one object is missing or damaged, so that others may still serve.
    pub fn is_damage(&self) -> bool {
        matches!(self, Error::Missing(_) | Error::Damaged { .. })
    }

    pub(crate) fn is_cold(&self) -> bool {
        matches!(self, Error::Damaged { reason: COLD, .. })
    }

    /// Whether reading the object again cannot help.
    pub(crate) fn is_unreadable(&self) -> bool {
        self.is_damage() || matches!(self, Error::WrongKey(_))
    }

    pub(crate) fn damaged(name: impl ToString, reason: &'static str) -> Error {
        Error::Damaged { name: name.to_string(), reason }
    }
}

impl From<etcd_storage::Error> for Error {
    fn from(error: etcd_storage::Error) -> Error {
        Error::State(error.into())
    }
}

impl From<tokio::task::JoinError> for Error {
    fn from(error: tokio::task::JoinError) -> Error {
        Error::Unavailable(error.to_string())
    }
}
