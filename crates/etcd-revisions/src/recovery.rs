//! Opens the revision files at a start, as the last flush left them.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use etcd_disk::Error;
use parking_lot::Mutex;

use crate::contents::Contents;
use crate::file_names::{self, FileKind};
use crate::indexed_file::{IndexedFile, LARGE_FILE_BYTES};
use crate::manifest::{FileEntry, Manifest};
use crate::row_file::RowFile;

/// How many files are opened at a time. With a cold file cache the threads mostly wait.
const OPENING_THREADS: usize = 8;

/// The result of [`recover`].
pub(crate) struct Recovered {
    pub(crate) contents: Contents,
    /// The number of the next new file.
    pub(crate) next_file: u64,
    /// The number of changes so far.
    pub(crate) changes: u64,
}

/// Opens all files that the manifest lists. Changes nothing on disk.
///
/// # Errors
/// `Damaged` if a file is missing, or does not match the manifest.
pub(crate) fn recover(directory: &Path, manifest: Manifest) -> Result<Recovered, Error> {
    if manifest.changes != manifest.flushed_changes {
        let Manifest { changes, flushed_changes, .. } = manifest;
        let reason = format!(
            "its tables reflect {changes} changes of revisions, but its revision files \
             reflect {flushed_changes}"
        );
        return Err(Error::damaged(directory, reason));
    }
    let mut files = open_files(directory, manifest.files)?;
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

/// Opens files on several threads, and returns them in any order.
fn open_files(directory: &Path, entries: Vec<FileEntry>) -> Result<Vec<IndexedFile>, Error> {
    let large = entries.iter().filter(|entry| entry.bytes >= LARGE_FILE_BYTES).count();
    let entries = Mutex::new(entries);
    let open = || -> Result<Vec<_>, Error> {
        let own = std::iter::from_fn(|| entries.lock().pop());
        own.map(|FileEntry { number, bytes, rows, deleted }| {
            IndexedFile::open(RowFile::open_damaged(directory, number)?, bytes, rows, deleted)
        })
        .collect()
    };
    std::thread::scope(|scope| {
        let start = |_| std::thread::Builder::new().spawn_scoped(scope, open).ok();
        let helpers: Vec<_> = (1..large.min(OPENING_THREADS)).map_while(start).collect();
        let mut files = open()?;
        for helper in helpers {
            files.append(&mut helper.join().expect("opening a file does not panic")?);
        }
        Ok(files)
    })
}

fn is_before(one: &IndexedFile, other: &IndexedFile) -> bool {
    let last_block = one.blocks.last().map(|block| block.first_key);
    last_block < other.blocks.first().map(|block| block.first_key)
}

/// Removes files that are not listed, temporary files, and index files that are not usable.
pub(crate) fn remove_unlisted(directory: &Path, contents: &Contents) {
    let listed: HashMap<_, _> = contents.files().map(|it| (it.file.number, &it.file)).collect();
    for (path, kind, number) in file_names::list(directory) {
        let is_used = listed.get(&number).is_some_and(|file| match kind {
            FileKind::Rows => true,
            FileKind::Index => file.coverage().bytes > 0,
            FileKind::Temporary => false,
        });
        if !is_used {
            file_names::remove(&path);
        }
    }
}
