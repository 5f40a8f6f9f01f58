//! The names of revision files, and of the files that belong to them.
//!
//! All are a prefix and 16 hexadecimal digits, of which the first tells the kind.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

const PREFIX: &str = "revisions-";

/// The kind of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileKind {
    Rows = 0,
    /// An unfinished replacement of a revision file.
    Temporary = 0xe,
    Index = 0xf,
}

impl FileKind {
    pub(crate) fn name(self, number: u64) -> String {
        format!("{PREFIX}{:x}{number:015x}", self as u8)
    }
}

/// The kind and the number of a file; `None` for foreign names.
pub(crate) fn parse(path: &Path) -> Option<(FileKind, u64)> {
    let digits = path.file_name()?.to_str()?.strip_prefix(PREFIX)?;
    let digits = u64::from_str_radix(digits, 16).ok()?;
    let kinds = [FileKind::Rows, FileKind::Temporary, FileKind::Index];
    let kind = kinds.into_iter().find(|kind| *kind as u64 == digits >> 60)?;
    Some((kind, digits & (u64::MAX >> 4)))
}

/// The files of all kinds in a directory.
pub(crate) fn list(directory: &Path) -> impl Iterator<Item = (PathBuf, FileKind, u64)> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        let (kind, number) = parse(&entry.path())?;
        Some((entry.path(), kind, number))
    })
}

/// Removes a file if it exists. If that fails, the next start tries again.
pub(crate) fn remove(path: &Path) {
    if let Err(error) = fs::remove_file(path)
        && error.kind() != ErrorKind::NotFound
    {
        tracing::warn!(path = %path.display(), %error, "could not remove old revisions");
    }
}
