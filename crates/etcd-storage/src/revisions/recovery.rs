//! Opens the revision files at a start, as the last flush left them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rocksdb::{ColumnFamily, DB};

use super::contents::Contents;
use super::indexed_file::IndexedFile;
use super::manifest::{FileEntry, Manifest};
use super::row_file::{self, RowFile};
use crate::Error;

/// The result of [`recover`].
pub(super) struct Recovered {
    pub(super) contents: Contents,
    /// The number of the next new file.
    pub(super) next_file: u64,
    /// The number of changes so far.
    pub(super) changes: u64,
}

/// Opens all files that the manifest lists. Changes nothing on disk.
///
/// # Errors
/// `Damaged` if a file is missing, or does not match the manifest.
pub(super) fn recover(
    directory: &Path,
    db: &DB,
    family: &ColumnFamily,
) -> Result<Recovered, Error> {
    let manifest = Manifest::read(db, family).map_err(|error| match error {
        Some(error) => Error::from_rocksdb(directory, &error),
        None => Error::damaged(directory, "the manifest of its revision files is unreadable"),
    })?;
    if manifest.changes != manifest.flushed_changes {
        let Manifest { changes, flushed_changes, .. } = manifest;
        let reason = format!(
            "its tables reflect {changes} changes of revisions, but its revision files \
             reflect {flushed_changes}"
        );
        return Err(Error::damaged(directory, reason));
    }
    let mut files = Vec::with_capacity(manifest.files.len());
    for entry in manifest.files {
        let FileEntry { number, bytes, rows, deleted } = entry;
        let file = RowFile::open(directory, number)?;
        files.push(IndexedFile::open(file, bytes, rows, deleted)?);
    }
    // The order of the numbers is not that of the rows: a rewritten file has a greater number than
    // the files after it.
    files.sort_by_key(|file| file.blocks.first().map(|block| block.first_key));
    if let Some(pair) = files.windows(2).find(|pair| !is_before(&pair[0], &pair[1])) {
        return Err(Error::damaged(&pair[1].file.path, "its rows overlap those of another file"));
    }
    let greatest = files.iter().map(|file| file.file.number).max();
    let next_file = greatest.map_or(1, |greatest| greatest + 1);
    let contents = Contents { closed: Arc::new(files), ..Contents::default() };
    Ok(Recovered { contents, next_file, changes: manifest.changes })
}

fn is_before(one: &IndexedFile, other: &IndexedFile) -> bool {
    let last_block = one.blocks.last().map(|block| block.first_key);
    last_block < other.blocks.first().map(|block| block.first_key)
}

/// Removes everything that was written after the last flush: the tails of listed files, and files
/// that are not listed.
pub(super) fn remove_unflushed(directory: &Path, contents: &Contents) -> Result<(), Error> {
    contents.files().try_for_each(|file| file.file.truncate(file.bytes))?;
    let listed: Vec<_> = contents.files().map(|file| file.file.number).collect();
    for (path, number) in files(directory) {
        if !listed.contains(&number)
            && let Err(error) = std::fs::remove_file(&path)
        {
            tracing::warn!(path = %path.display(), %error, "could not remove old revisions");
        }
    }
    Ok(())
}

/// The paths and numbers of all revision files in a directory.
pub(super) fn files(directory: &Path) -> impl Iterator<Item = (PathBuf, u64)> {
    let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| {
        let number = row_file::parse_file_name(entry.file_name().to_str()?)?;
        Some((entry.path(), number))
    })
}
