//! Errors of conversions.

use std::io;
use std::path::{Path, PathBuf};

use etcd_input::quote;

/// A conversion error. The original data are unchanged.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file or directory has invalid or unexpected contents.
    #[error("{path}: {reason}")]
    Data {
        /// The file or directory.
        path: PathBuf,
        /// What is wrong with it, and what to do.
        reason: String,
    },
    /// A running etcd uses the data.
    #[error("{path} is in use by a running etcd: stop it first")]
    InUse {
        /// The locked file.
        path: PathBuf,
    },
    /// A file operation failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// No member has this name or id.
    #[error("no member {}: the cluster has {members}", quote(.wanted))]
    UnknownMember {
        /// The requested name or id.
        wanted: String,
        /// The ids and names of all members.
        members: String,
    },
    /// etcd's log or a snapshot file cannot be read or written.
    #[error(transparent)]
    Wal(#[from] etcd_wal::Error),
    /// This server's state or log cannot be read or written.
    #[error(transparent)]
    Storage(#[from] etcd_storage::Error),
    /// This server's raft log cannot be imported or replayed.
    #[error(transparent)]
    Raft(#[from] etcd_raft::Error),
    /// A member must not be forced.
    #[error(transparent)]
    Refused(#[from] etcd_recovery::Refusal),
}

impl Error {
    pub(crate) fn data(path: &Path, reason: impl Into<String>) -> Error {
        Error::Data { path: path.to_owned(), reason: reason.into() }
    }

    /// Adds the path to an I/O error.
    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> Error + '_ {
        move |source| Error::Io { path: path.to_owned(), source }
    }

    /// Adds the path to a bbolt error.
    pub(crate) fn bolt(path: &Path) -> impl FnOnce(etcd_bolt::Error) -> Error + '_ {
        move |error| match error {
            etcd_bolt::Error::Io(source) => Error::Io { path: path.to_owned(), source },
            error => Error::data(path, error.to_string()),
        }
    }

    /// Adds the path to an error of the state machine.
    pub(crate) fn state(path: &Path) -> impl FnOnce(etcd_apply::Error) -> Error + '_ {
        move |error| Error::data(path, error.to_string())
    }
}
