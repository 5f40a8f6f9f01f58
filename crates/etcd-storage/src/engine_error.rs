//! Sorts the errors of RocksDB by the caller's reaction.

use std::path::Path;

use rocksdb::ErrorKind;

use crate::Error;

/// Translates an error of RocksDB on `path`.
pub(crate) fn from_rocksdb(path: &Path, error: &rocksdb::Error) -> Error {
    let path = path.display().to_string();
    let reason = error.as_ref().to_owned();
    let lower = reason.to_ascii_lowercase();
    if lower.contains("no space left") || lower.contains("disk quota exceeded") {
        Error::NoSpace { path }
    } else if lower.contains("while lock file") && lower.contains("temporarily unavailable")
        || lower.contains("lock hold by")
    {
        Error::InUse { path }
    } else if error.kind() == ErrorKind::Corruption || is_failed_read(&reason) {
        Error::Damaged { path, reason }
    } else {
        Error::Io { path, reason }
    }
}

/// Whether RocksDB's text is that of a read which the disk has failed.
pub(crate) fn is_failed_read(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    let is_read = lower.contains("while pread") || lower.contains("while reading");
    is_read && lower.contains("input/output error")
}

/// Translates an error of opening an existing database, where a missing file is damage.
pub(crate) fn from_opening(path: &Path, error: &rocksdb::Error) -> Error {
    match from_rocksdb(path, error) {
        Error::Io { path, reason } if reason.contains("No such file or directory") => {
            Error::Damaged { path, reason }
        }
        other => other,
    }
}
