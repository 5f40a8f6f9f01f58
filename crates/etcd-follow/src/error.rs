//! Errors of following an etcd.

use std::io;
use std::path::{Path, PathBuf};

/// An error of [`follow`](crate::follow). The source is unchanged, and no data directory was
/// created unless the variant says so.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An option has a value that cannot be used.
    #[error("{0}")]
    Options(String),
    /// The source cannot be reached at any endpoint.
    #[error("cannot reach the source: {0}")]
    Unreachable(String),
    /// The source rejected a request.
    #[error("{endpoint}: {reason}{}", advice(.reason))]
    Rejected {
        /// The endpoint that rejected it.
        endpoint: String,
        /// The error message of the source.
        reason: String,
    },
    /// The copy can no longer catch up with the source, and must restart.
    #[error("{0}")]
    Outdated(String),
    /// The copy differs from the source.
    #[error(
        "the copy differs from the source at revision {revision}: its hash is {found}, the source's \
         {expected}. Do not use it, and report this"
    )]
    HashMismatch {
        /// The revision at which both were hashed.
        revision: i64,
        /// The source's hash.
        expected: u32,
        /// The copy's hash.
        found: u32,
    },
    /// The data directories were created, but could not be compared with the source.
    #[error("the data are ready, but could not be verified: {0}")]
    Unverified(String),
    /// The data directories were created, but a client wrote to the source after the cut-over.
    #[error(
        "the data are ready at revision {revision}, but the source was written to since, up to revision \
         {source_revision}: to include these changes, stop all writers and start again"
    )]
    Incomplete {
        /// The last revision in the data directories.
        revision: i64,
        /// The last revision of the source.
        source_revision: i64,
    },
    /// A signal has aborted the copy before the cut-over was complete.
    #[error("aborted by a signal")]
    Aborted,
    /// A file operation failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The snapshot cannot be imported.
    #[error(transparent)]
    Migration(#[from] etcd_migration::Error),
    /// The copy cannot be read.
    #[error(transparent)]
    Mvcc(#[from] etcd_mvcc::Error),
    /// The copy cannot be written.
    #[error(transparent)]
    Storage(#[from] etcd_storage::Error),
}

impl Error {
    /// Adds the path to an I/O error.
    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> Error + '_ {
        move |source| Error::Io { path: path.to_owned(), source }
    }
}

impl From<etcd_membership::Error> for Error {
    fn from(error: etcd_membership::Error) -> Error {
        Error::Options(error.to_string())
    }
}

/// The hint to append to the message of a rejected request.
fn advice(reason: &str) -> &'static str {
    let lacks_rights =
        ["user name is empty", "permission denied"].iter().any(|text| reason.contains(text));
    if lacks_rights { "; name a user who has the role root" } else { "" }
}
