//! Errors, with one variant for each reaction of the caller.

use std::path::{Path, PathBuf};

/// An error of reading or writing a log or a snapshot file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file operation failed.
    #[error("{}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error of the operating system.
        source: std::io::Error,
    },
    /// The directory contains no log.
    #[error("{}: no write-ahead log: it holds no file like {}", directory.display(), "0000000000000000-0000000000000000.wal")]
    NoLog {
        /// Where the log was expected.
        directory: PathBuf,
    },
    /// Another process has locked a segment.
    #[error("{}: in use by another process; stop the member first", file.display())]
    InUse {
        /// The locked file.
        file: PathBuf,
    },
    /// The file is corrupt in a way that a torn last record does not explain. It is left unchanged.
    #[error("{}: damaged at offset {offset}: {reason}", file.display())]
    Damaged {
        /// The damaged file.
        file: PathBuf,
        /// The offset at which the unreadable data start.
        offset: u64,
        /// What is wrong there.
        reason: String,
    },
    /// The log has no valid record of the requested snapshot.
    #[error("{}: the log has no snapshot with index {index} and term {term}", directory.display())]
    NoSnapshot {
        /// The log's directory.
        directory: PathBuf,
        /// The requested index.
        index: u64,
        /// The requested term.
        term: u64,
    },
    /// Entries between two others, or between the snapshot and the first one, are missing.
    #[error("{}: expected entry {expected}, found entry {found}", file.display())]
    Gap {
        /// The segment that the later entry is in.
        file: PathBuf,
        /// The index of the first missing entry.
        expected: u64,
        /// The index of the entry that is there instead.
        found: u64,
    },
    /// The log has no entry of this index.
    #[error("entry {index} is not in the log")]
    NoEntry {
        /// The requested index.
        index: u64,
    },
    /// The path for a new file or log already exists. It is left unchanged.
    #[error("{}: exists already; remove it or choose another place", path.display())]
    AlreadyExists {
        /// The existing path.
        path: PathBuf,
    },
    /// etcd would not start from the log that the caller writes.
    #[error("not a log that etcd starts from: {0}")]
    Unusable(String),
}

impl Error {
    pub(crate) fn io(path: &Path) -> impl FnOnce(std::io::Error) -> Error {
        let path = path.to_owned();
        move |source| Error::Io { path, source }
    }

    pub(crate) fn damaged(file: &Path, offset: u64, reason: impl Into<String>) -> Error {
        Error::Damaged { file: file.to_owned(), offset, reason: reason.into() }
    }
}
