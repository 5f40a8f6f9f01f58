//! The table of revisions as etcd-storage uses it.

use std::ops::{ControlFlow, Range};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use etcd_disk::Error;
use parking_lot::{Mutex, MutexGuard, RwLock};

use crate::appender::Appender;
use crate::block_cache::BlockCache;
use crate::block_reader::BlockReader;
use crate::contents::{BlockLocation, Contents, RowLocation};
use crate::file_names::{self, FileKind};
use crate::indexed_file::IndexedFile;
use crate::manifest::Manifest;
use crate::recovery::{self, Recovered};
use crate::row_key::RowKey;
use crate::scan;
use crate::seek::Seek;
use crate::summary::Summarizer;

/// The table of revisions. It allows one writer and any number of concurrent readers.
pub struct Revisions {
    contents: Arc<RwLock<Contents>>,
    /// Invariant: it has only blocks of files in `contents`, except while a file is being replaced.
    cache: BlockCache,
    appender: Mutex<Appender>,
    /// Held while rows are deleted or files rewritten. Lock order: before `appender`.
    deleting: Mutex<()>,
    /// Without it no index files are written.
    pub summarizer: OnceLock<Summarizer>,
}

/// The rows of revisions that a batch deletes.
#[derive(Debug, Default)]
pub struct Deletions {
    /// Single keys, in any order.
    pub keys: Vec<RowKey>,
    /// Ranges of keys. An empty end means no end.
    pub ranges: Vec<Range<Vec<u8>>>,
}

impl Deletions {
    /// Whether there is neither a key nor a range.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.ranges.is_empty()
    }
}

impl Revisions {
    /// Opens the files in `directory` that the manifest lists. Changes nothing on disk.
    pub fn open(
        directory: &Path,
        manifest: Manifest,
        cache_bytes: usize,
    ) -> Result<Revisions, Error> {
        let recovered = recovery::recover(directory, manifest)?;
        let Recovered { contents, next_file, changes } = recovered;
        let contents = Arc::new(RwLock::new(contents));
        let appender = Appender::new(directory, contents.clone(), next_file, changes)?;
        let (appender, deleting) = (Mutex::new(appender), Mutex::default());
        let (cache, summarizer) = (BlockCache::new(cache_bytes), OnceLock::new());
        Ok(Revisions { contents, cache, appender, deleting, summarizer })
    }

    /// Whether a directory has revision files.
    pub fn exist_in(directory: &Path) -> bool {
        file_names::list(directory).next().is_some()
    }

    /// Removes from `directory` the files that the manifest does not list. Must be called before any
    /// change.
    pub fn remove_unlisted(&self, directory: &Path) {
        recovery::remove_unlisted(directory, &self.contents());
    }

    /// Frees what was appended to files after the last flush, which is never read. Not for the files
    /// of a snapshot: they may be links to those of a state in use, which reads more of them.
    pub fn truncate_unflushed(&self) -> Result<(), Error> {
        self.closed().iter().try_for_each(|file| file.file.truncate(file.bytes))
    }

    /// Whether `path` is a revision file in `directory`.
    pub fn is_file_in(directory: &Path, path: &Path) -> bool {
        path.parent() == Some(directory)
            && matches!(file_names::parse(path), Some((FileKind::Rows, _)))
    }

    /// The closed files, in the order of their rows.
    pub fn closed(&self) -> Arc<Vec<IndexedFile>> {
        self.contents.read().closed.clone()
    }

    /// The value of `key`.
    #[inline]
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        BlockReader::with(|reader| {
            self.with_value(key, reader, |value| value.map(Bytes::copy_from_slice))
        })
    }

    /// Passes the index and the value of each key to `visit`, until it breaks.
    pub fn look_up(
        &self,
        keys: impl IntoIterator<Item: AsRef<[u8]>>,
        mut visit: impl FnMut(usize, Option<&[u8]>) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        BlockReader::with(|reader| {
            for (index, key) in keys.into_iter().enumerate() {
                if self.with_value(key.as_ref(), reader, |value| visit(index, value))?.is_break() {
                    break;
                }
            }
            Ok(())
        })
    }

    /// Calls `read` once with the value of `key`.
    fn with_value<T>(
        &self,
        key: &[u8],
        reader: &mut BlockReader,
        mut read: impl FnMut(Option<&[u8]>) -> T,
    ) -> Result<T, Error> {
        let contents = self.contents.read();
        let BlockLocation::Block { file: index, block } = contents.seek(key) else {
            return Ok(read(contents.buffered_value(key)));
        };
        let Some(file) = contents.file(index) else { return Ok(read(None)) };
        let id = (file.file.number, block);
        if let Some(value) = self.cache.with_rows(id, |rows| read(file.value(block, rows, key))) {
            return Ok(value);
        }
        let file = file.clone();
        // The appender need not wait for the disk read.
        drop(contents);
        let (rows, damage) = reader.read_or_rescue(&file, block)?;
        let value = file.value(block, rows, key);
        match damage {
            None => {
                // The file may have been replaced during the read.
                let contents = self.contents.read();
                if contents.file(index).is_some_and(|now| now.file.number == file.file.number) {
                    self.cache.insert(id, rows);
                }
            }
            Some(damage) if value.is_some() => damage.check(key)?,
            Some(_) => {}
        }
        Ok(read(value))
    }

    /// Passes the rows of `range` to `visit` in key order, as of one moment. An empty end means no
    /// end.
    pub fn scan(
        &self,
        range: Range<&[u8]>,
        visit: impl FnMut(&[u8], &[u8]) -> Seek,
    ) -> Result<(), Error> {
        scan::scan(&self.contents(), range, visit)
    }

    /// The row with the greatest key.
    pub fn last(&self) -> Result<Option<(Bytes, Bytes)>, Error> {
        self.contents().last()
    }

    /// All rows as they are at this moment.
    #[inline]
    pub fn contents(&self) -> Contents {
        self.contents.read().clone()
    }

    /// Replaces neighbouring closed files by a rewritten one or by none, and frees their cached blocks.
    pub(crate) fn replace_files(&self, numbers: &[u64], rewritten: Option<IndexedFile>) {
        self.appender().replace(numbers, rewritten);
        self.cache.remove_files(numbers);
    }

    /// The bytes of the cached blocks.
    pub fn cache_bytes(&self) -> usize {
        self.cache.bytes()
    }

    /// Frees the cached blocks.
    pub fn clear_cache(&self) {
        self.cache.clear();
    }

    /// How many lookups the block cache has served since the last call.
    pub fn take_cache_hits(&self) -> u64 {
        self.cache.take_hits()
    }

    /// Locks the table for changes.
    #[inline]
    pub fn appender(&self) -> MutexGuard<'_, Appender> {
        self.appender.lock()
    }

    /// Locks the table for deletions; rows can still be appended.
    #[inline]
    pub fn lock_deletions(&self) -> MutexGuard<'_, ()> {
        self.deleting.lock()
    }

    /// Finds the rows to be deleted. The caller must hold the lock for deletions, so that no file
    /// is rewritten before the rows are marked.
    pub fn find(&self, deletions: &mut Deletions) -> Result<Vec<RowLocation>, Error> {
        let contents = self.contents();
        let Deletions { keys, ranges } = deletions;
        for range in ranges {
            scan::scan(&contents, &range.start[..]..&range.end[..], |key, _| {
                keys.extend(RowKey::new(key));
                Seek::Next
            })?;
        }
        // In key order each block is read only once.
        keys.sort_unstable();
        let mut reader = BlockReader::default();
        let found = keys.iter().map(|key| contents.find(key.as_bytes(), &mut reader).transpose());
        found.flatten().collect()
    }

    /// The length of all rows in bytes, and that of the deleted ones among them.
    pub fn sizes(&self) -> (u64, u64) {
        self.contents.read().sizes()
    }

    /// The number of files.
    pub fn files(&self) -> usize {
        self.contents.read().files().count()
    }
}

impl Contents {
    /// Creates hard links to all files in another directory. All rows must be in closed files.
    pub fn link(&self, directory: &Path) -> Result<(), Error> {
        self.files().try_for_each(|file| file.file.link(directory))?;
        // An incomplete index file would grow while it is sent.
        let indexed = self.files().filter(|file| file.unindexed_bytes() == 0);
        indexed.for_each(|file| file.file.link_index(directory));
        let synced = std::fs::File::open(directory).and_then(|directory| directory.sync_all());
        synced.map_err(|error| Error::from_io(directory, &error))
    }

    /// See [`Revisions::get`].
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let mut value = None;
        scan::scan(self, key..&[], |found, bytes| {
            value = (found == key).then(|| Bytes::copy_from_slice(bytes));
            Seek::End
        })?;
        Ok(value)
    }

    /// See [`Revisions::scan`].
    pub fn scan(
        &self,
        range: Range<&[u8]>,
        visit: impl FnMut(&[u8], &[u8]) -> Seek,
    ) -> Result<(), Error> {
        scan::scan(self, range, visit)
    }
}
