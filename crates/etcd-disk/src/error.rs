//! Errors of the storage, one variant for each reaction of the caller.

use std::path::Path;

/// An error of the storage. Every variant has the path, as a member has several directories.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// Another process has locked the directory.
    #[error("{path} is in use by another process: stop it, or use another directory")]
    InUse {
        /// The directory that is locked.
        path: String,
    },
    /// The directory holds files that this crate did not write.
    #[error(
        "{path} does not hold etcd-rust's data ({reason}): use an empty directory, or move it away"
    )]
    Foreign {
        /// The directory.
        path: String,
        /// What was found instead.
        reason: String,
    },
    /// Data on disk is missing or is not what was written. Nothing was changed on disk.
    ///
    /// The message gives no advice, because the remedy depends on the member's peers and on what
    /// was lost.
    #[error("{path} is damaged: {reason}")]
    Damaged {
        /// The directory or the file.
        path: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The disk has no free bytes, or no free inodes.
    #[error(
        "no space left on the disk of {path}: free some bytes or inodes, and start again; nothing acknowledged is lost"
    )]
    NoSpace {
        /// The directory or file that could not grow.
        path: String,
    },
    /// Reading or writing failed: the process must stop, since what reached the disk is unknown.
    #[error("{path}: {reason}")]
    Io {
        /// The directory or the file.
        path: String,
        /// The operating system's or RocksDB's text.
        reason: String,
    },
}

impl Error {
    /// Whether it is [`Error::Damaged`].
    pub fn is_damage(&self) -> bool {
        matches!(self, Error::Damaged { .. })
    }

    /// Translates an error of the operating system on `path`.
    #[doc(hidden)]
    pub fn from_io(path: &Path, error: &std::io::Error) -> Error {
        let path = path.display().to_string();
        match error.kind() {
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => {
                Error::NoSpace { path }
            }
            _ => Error::Io { path, reason: error.to_string() },
        }
    }

    /// Reports damage of `path`.
    #[doc(hidden)]
    pub fn damaged(path: &Path, reason: impl Into<String>) -> Error {
        Error::Damaged { path: path.display().to_string(), reason: reason.into() }
    }

    /// Reports that `path` holds foreign files.
    #[doc(hidden)]
    pub fn foreign(path: &Path, reason: impl Into<String>) -> Error {
        Error::Foreign { path: path.display().to_string(), reason: reason.into() }
    }
}

impl From<Error> for std::io::Error {
    fn from(error: Error) -> std::io::Error {
        let kind = match error {
            Error::NoSpace { .. } => std::io::ErrorKind::StorageFull,
            Error::Damaged { .. } => std::io::ErrorKind::InvalidData,
            Error::InUse { .. } => std::io::ErrorKind::ResourceBusy,
            Error::Foreign { .. } | Error::Io { .. } => std::io::ErrorKind::Other,
        };
        std::io::Error::new(kind, error)
    }
}
