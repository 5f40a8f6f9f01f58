//! The writer of revisions: appends rows, marks deleted ones, and tracks what the next flush must
//! write.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use etcd_disk::{Disk, Error, sync_directory};
use parking_lot::RwLock;

use crate::block::{BLOCK_BYTES, Rows, count_rows};
use crate::block_builder::BlockBuilder;
use crate::contents::{Contents, RowLocation};
use crate::indexed_file::{IndexedFile, LARGE_FILE_BYTES};
use crate::row_file::RowFile;
use crate::row_key::RowKey;

/// Blocks are written once they have this many bytes, while they are still in the processor's cache.
const WRITE_BYTES: usize = 256 << 10;
/// A sync is due at this many bytes. It must be short, because a sync of the raft log on the same disk waits for it.
const SYNC_BYTES: usize = 256 << 10;
/// The pause after a sync, as a multiple of its duration. A slow disk would otherwise never stop syncing.
const SYNC_PAUSE_FACTOR: u32 = 20;
/// At this many bytes, a sync is due in spite of the pause.
const UNSYNCED_BYTES_MAX: usize = 4 << 20;

/// The only writer of the contents, which it shares with readers.
#[derive(Debug)]
pub struct Appender {
    directory: PathBuf,
    contents: Arc<RwLock<Contents>>,
    /// The target size of a file: once it is reached, the file is closed and the next one created.
    pub(crate) file_bytes: u32,
    /// The number of the next new file.
    next_file: u64,
    /// The key of the last row that was appended.
    newest_key: Option<RowKey>,
    builder: BlockBuilder,
    unsynced: Unsynced,
    sync_pause_end: Instant,
    /// Files whose entries in the manifest are out of date.
    pub(crate) changed_files: BTreeSet<u64>,
    /// Files that were replaced by rewritten ones. They stay until a flush has removed them from
    /// the manifest.
    pub(crate) obsolete_files: Vec<Arc<RowFile>>,
    /// The number of appends and deletions since the state was created.
    pub(crate) changes: u64,
    /// The length of all rows that were appended since the state was opened.
    pub appended_bytes: u64,
    /// The length of the obsolete files.
    obsolete_bytes: u64,
    /// Replaced files, each with its length and the number of its replacement.
    replaced: Vec<(Weak<RowFile>, u32, u64)>,
}

/// What was written since the last sync.
#[derive(Debug, Default)]
pub struct Unsynced {
    files: Vec<Arc<RowFile>>,
    /// The number of written bytes.
    pub bytes: usize,
    /// The directory, if files were created or renamed in it.
    directory: Option<PathBuf>,
}

impl Unsynced {
    /// Makes it durable. After an error, what has reached the disk is unknown.
    pub fn sync(self) -> Result<(), Error> {
        self.files.iter().try_for_each(|file| file.sync())?;
        let Some(directory) = self.directory else { return Ok(()) };
        sync_directory(&directory).map_err(|error| Error::from_io(&directory, &error))
    }

    fn add(&mut self, file: &Arc<RowFile>, bytes: usize) {
        self.bytes += bytes;
        if !self.files.iter().any(|known| known.number == file.number) {
            self.files.push(file.clone());
        }
    }
}

impl Appender {
    pub(crate) fn new(
        directory: &Path,
        contents: Arc<RwLock<Contents>>,
        next_file: u64,
        changes: u64,
    ) -> Result<Appender, Error> {
        let newest_key = contents.read().newest_key()?;
        Ok(Appender {
            directory: directory.to_owned(),
            contents,
            file_bytes: Disk::measure(directory)?.file_bytes(),
            next_file,
            newest_key,
            builder: BlockBuilder::default(),
            unsynced: Unsynced::default(),
            sync_pause_end: Instant::now(),
            changed_files: BTreeSet::new(),
            obsolete_files: Vec::new(),
            changes,
            appended_bytes: 0,
            obsolete_bytes: 0,
            replaced: Vec::new(),
        })
    }

    /// Appends encoded rows. Their keys must ascend, and be greater than all keys that were ever
    /// appended.
    ///
    /// # Errors
    /// `Io` if the order is violated or a write fails: the caller must stop the process.
    #[inline]
    pub fn append(&mut self, rows: &[u8]) -> Result<(), Error> {
        if rows.is_empty() {
            return Ok(());
        }
        self.check_order(rows)?;
        self.changes += 1;
        self.appended_bytes += rows.len() as u64;
        let mut left = rows;
        while !left.is_empty() {
            left = self.append_to_file(left)?;
        }
        Ok(())
    }

    fn check_order(&mut self, rows: &[u8]) -> Result<(), Error> {
        let before = self.newest_key;
        let mut newest = before.as_ref().map(RowKey::as_bytes);
        for row in Rows::new(rows) {
            if newest.is_some_and(|newest| row.key <= newest) {
                let reason = "a revision's row was put before the newest one".to_owned();
                return Err(Error::Io { path: self.directory.display().to_string(), reason });
            }
            newest = Some(row.key);
        }
        self.newest_key = newest.and_then(RowKey::new);
        Ok(())
    }

    /// Appends as many rows as one write to the active file takes, and returns the others. Rows that
    /// do not fill a block stay in the buffer.
    fn append_to_file<'r>(&mut self, rows: &'r [u8]) -> Result<&'r [u8], Error> {
        let contents = self.contents.clone();
        let (active, buffer) = {
            let contents = contents.read();
            (contents.active.clone(), contents.buffer.clone())
        };
        let Some(active) = active else {
            // The disk may have been resized.
            self.file_bytes = Disk::measure(&self.directory)?.file_bytes();
            let file = Arc::new(self.create_file()?);
            contents.write().active = Some(IndexedFile::empty(file));
            return Ok(rows);
        };
        if buffer.len() + rows.len() < BLOCK_BYTES {
            // Otherwise `make_mut` would copy the buffer.
            drop(buffer);
            let contents = &mut *contents.write();
            Arc::make_mut(&mut contents.buffer).extend_from_slice(rows);
            contents.buffered_rows +=
                u32::try_from(count_rows(rows)).expect("a block has few rows");
            return Ok(&[]);
        }
        self.builder.reset(active.file.number, active.bytes, active.rows);
        Rows::new(&buffer).for_each(|row| self.builder.add(row));
        let mut left = Rows::new(rows);
        while self.builder.end_offset() < self.file_bytes
            && self.builder.finished().len() < WRITE_BYTES
            && let Some(row) = left.next()
        {
            self.builder.add(row);
        }
        self.write_blocks(active)?;
        Ok(left.remaining())
    }

    /// Writes the finished blocks and publishes them to readers. The rows of the unfinished block
    /// become the buffer; if the file is full, they are written as well, and the file is closed.
    fn write_blocks(&mut self, mut active: IndexedFile) -> Result<(), Error> {
        let is_full = self.builder.end_offset() >= self.file_bytes;
        if is_full {
            self.builder.finish_block();
        }
        let blocks = self.builder.finished();
        active.file.write(blocks, active.bytes)?;
        self.unsynced.add(&active.file, blocks.len());
        self.changed_files.insert(active.file.number);
        let (buffer, buffered_rows) = self.builder.unfinished();
        let buffer = Arc::new(buffer.to_vec());
        let mut contents = self.contents.write();
        // With one reference less, `make_mut` copies the index only if a reader holds it.
        contents.active = None;
        Arc::make_mut(&mut active.blocks).append(&mut self.builder.handles);
        (active.bytes, active.rows) = (self.builder.end_offset(), self.builder.file_rows);
        contents.active = Some(active);
        (contents.buffer, contents.buffered_rows) = (buffer, buffered_rows);
        if is_full {
            contents.close_active_file();
        }
        Ok(())
    }

    /// Writes the buffered rows as a block, however few they are.
    pub fn write_buffer(&mut self) -> Result<(), Error> {
        let (active, buffer) = {
            let contents = self.contents.read();
            (contents.active.clone(), contents.buffer.clone())
        };
        let Some(active) = active.filter(|_| !buffer.is_empty()) else { return Ok(()) };
        self.builder.reset(active.file.number, active.bytes, active.rows);
        Rows::new(&buffer).for_each(|row| self.builder.add(row));
        self.builder.finish_block();
        self.write_blocks(active)
    }

    /// Writes the buffered rows and closes the active file.
    pub fn close_file(&mut self) -> Result<(), Error> {
        self.write_buffer()?;
        self.contents.write().close_active_file();
        Ok(())
    }

    /// Creates an empty file with the next number.
    pub(crate) fn create_file(&mut self) -> Result<RowFile, Error> {
        let file = RowFile::create(&self.directory, self.next_file)?;
        self.next_file += 1;
        self.unsynced.directory = Some(self.directory.clone());
        Ok(file)
    }

    /// Marks the rows that [`Revisions::find`](crate::Revisions::find) has found as deleted.
    #[inline]
    pub fn mark_deleted(&mut self, rows: &[RowLocation]) {
        if rows.is_empty() {
            return;
        }
        self.changes += 1;
        self.changed_files.extend(rows.iter().map(|row| row.file));
        self.contents.write().mark_deleted(rows);
    }

    /// Replaces neighbouring closed files, given by their numbers, by a rewritten one or by none.
    pub(crate) fn replace(&mut self, numbers: &[u64], rewritten: Option<IndexedFile>) {
        let mut contents = self.contents.write();
        let closed = Arc::make_mut(&mut contents.closed);
        let first = closed.iter().position(|old| old.file.number == numbers[0]);
        let Some(first) = first else { return };
        if let Some(file) = &rewritten {
            // It may have been renamed since the directory was last synced.
            self.unsynced.directory = Some(self.directory.clone());
            self.unsynced.add(&file.file, usize::try_from(file.bytes).unwrap_or(usize::MAX));
            self.changed_files.insert(file.file.number);
            let old = closed[first..first + numbers.len()].iter();
            self.replaced
                .extend(old.map(|old| (Arc::downgrade(&old.file), old.bytes, file.file.number)));
        }
        for old in closed.splice(first..first + numbers.len(), rewritten) {
            self.obsolete_bytes += u64::from(old.bytes);
            self.obsolete_files.push(old.file);
        }
        self.changed_files.retain(|number| !numbers.contains(number));
        self.newest_key = self.newest_key.filter(|_| contents.files().next().is_some());
    }

    /// Makes readers use the compressed or decompressed form of a closed file, unless the file is
    /// obsolete.
    pub fn replace_form(&mut self, new: &Arc<RowFile>) {
        let mut contents = self.contents.write();
        let mut closed = Arc::make_mut(&mut contents.closed).iter_mut();
        if let Some(old) = closed.find(|old| old.file.number == new.number) {
            old.file = new.clone();
        }
    }

    /// The length of the replaced files that still take space.
    pub fn replaced_bytes(&self) -> u64 {
        let open = self.replaced.iter().filter(|(old, ..)| old.strong_count() > 0);
        open.map(|(_, bytes, _)| u64::from(*bytes)).sum()
    }

    /// The numbers of the rewritten files whose predecessors still take disk space, since a reader
    /// holds them open.
    pub(crate) fn files_with_pinned_copies(&mut self) -> Vec<u64> {
        self.replaced.retain(|(old, ..)| old.strong_count() > 0);
        let own = |old: &Weak<RowFile>| {
            self.obsolete_files.iter().filter(|it| Arc::as_ptr(it) == old.as_ptr()).count()
        };
        let pinned = self.replaced.iter().filter(|(old, ..)| old.strong_count() > own(old));
        pinned.map(|(.., number)| *number).collect()
    }

    /// Whether the obsolete files are worth a flush.
    pub fn has_space_to_free(&self) -> bool {
        self.obsolete_bytes >= u64::from(LARGE_FILE_BYTES)
    }

    /// All rows as they are at this moment.
    pub fn contents(&self) -> Contents {
        self.contents.read().clone()
    }

    /// Takes the files that may be removed once a flush is complete.
    pub fn take_obsolete_files(&mut self) -> Vec<Arc<RowFile>> {
        self.obsolete_bytes = 0;
        std::mem::take(&mut self.obsolete_files)
    }

    /// The number of files that wait for a flush to be removed.
    pub fn obsolete_files(&self) -> usize {
        self.obsolete_files.len()
    }

    /// Whether so much is unsynced that the caller should sync it ahead of the next flush.
    #[inline]
    pub fn is_sync_due(&self) -> bool {
        let bytes = self.unsynced.bytes;
        bytes >= UNSYNCED_BYTES_MAX || bytes >= SYNC_BYTES && Instant::now() >= self.sync_pause_end
    }

    /// Starts the pause after a sync that `took` so long.
    pub fn pause_syncs(&mut self, took: Duration) {
        self.sync_pause_end = Instant::now() + took * SYNC_PAUSE_FACTOR;
    }

    /// Takes what was written since the last call, so that the caller can sync it without the lock.
    pub fn take_unsynced(&mut self) -> Unsynced {
        std::mem::take(&mut self.unsynced)
    }
}

impl Contents {
    /// Closes the active file, unless it is empty.
    fn close_active_file(&mut self) {
        // The deletion bitmap of this file already counts the buffered rows.
        assert!(self.buffer.is_empty(), "the buffered rows belong to the file that is closed");
        if let Some(mut active) = self.active.take_if(|active| !active.blocks.is_empty()) {
            Arc::make_mut(&mut active.blocks).shrink_to_fit();
            Arc::make_mut(&mut self.closed).push(active);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_disk_gets_short_syncs_and_a_slow_one_gets_few() {
        let root = tempfile::tempdir().unwrap();
        let mut appender = Appender::new(root.path(), Arc::default(), 1, 0).unwrap();
        let file = appender.create_file().unwrap().into();
        for (took, kib_per_sync) in [(Duration::ZERO, 256), (Duration::from_secs(60), 4096)] {
            appender.pause_syncs(took);
            while !appender.is_sync_due() {
                appender.unsynced.add(&file, 1 << 10);
            }
            assert_eq!(appender.take_unsynced().bytes >> 10, kib_per_sync);
        }
    }

    #[test]
    fn the_directory_is_synced_again_after_a_rewrite() {
        let root = tempfile::tempdir().unwrap();
        let mut appender = Appender::new(root.path(), Arc::default(), 1, 0).unwrap();
        let [old, new] =
            [(); 2].map(|()| IndexedFile::empty(appender.create_file().unwrap().into()));
        appender.contents.write().closed = vec![old].into();
        appender.take_unsynced();
        appender.replace(&[1], Some(new));
        assert_eq!(appender.take_unsynced().directory.as_deref(), Some(root.path()));
    }
}
