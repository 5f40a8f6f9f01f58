//! Reclaims the space of deleted rows: rewrites files without them, and joins small files.

use std::sync::Arc;

use super::block::Row;
use super::block_builder::BlockBuilder;
use super::block_reader::BlockReader;
use super::contents::Contents;
use super::indexed_file::IndexedFile;
use super::row_file::{FILE_BYTES, RowFile};
use super::store::Revisions;
use crate::Error;

/// Finished blocks are written once their total size reaches this.
const WRITE_BYTES: usize = 1 << 20;

/// Which files are rewritten. Two neighbours that fit into one file are joined in any case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReclaimPolicy {
    /// Files in which at least half of the bytes are deleted.
    HalfDeleted,
    /// Files with any deleted row.
    AnyDeleted,
}

impl Revisions {
    /// Rewrites files until the policy selects no more. The caller must hold the lock for
    /// deletions. The next flush removes the old files.
    pub(crate) fn reclaim(&self, policy: ReclaimPolicy) -> Result<(), Error> {
        self.close_active_file(policy)?;
        while let Some(files) = pick_files(&self.contents(), policy) {
            let rewritten = self.rewrite(&files)?;
            let numbers: Vec<_> = files.iter().map(|file| file.file.number).collect();
            self.appender().replace(&numbers, rewritten);
        }
        Ok(())
    }

    /// Closes the active file if it should be rewritten, because only closed files are rewritten.
    fn close_active_file(&self, policy: ReclaimPolicy) -> Result<(), Error> {
        let mut appender = self.appender();
        let Contents { active: Some(active), buffered_rows, .. } = appender.contents() else {
            return Ok(());
        };
        let deleted = active.deleted.rows();
        let is_picked = deleted > 0
            && (policy == ReclaimPolicy::AnyDeleted || deleted == active.rows + buffered_rows);
        if is_picked { appender.close_file() } else { Ok(()) }
    }

    /// Copies the live rows of neighbouring files into one new file; `None` if there are none.
    fn rewrite(&self, files: &[IndexedFile]) -> Result<Option<IndexedFile>, Error> {
        if files.iter().all(IndexedFile::is_all_deleted) {
            return Ok(None);
        }
        let target = Arc::new(self.appender().create_file()?);
        let contents = Contents { closed: Arc::new(files.to_vec()), ..Contents::default() };
        let copied = copy_live_rows(&contents, target.clone()).and_then(|copy| {
            let live: u32 = files.iter().map(|file| file.rows - file.deleted.rows()).sum();
            if copy.rows == live {
                return Ok(Some(copy));
            }
            let reason = format!("expected {live} live rows, found {}", copy.rows);
            Err(Error::damaged(&files[0].file.path, reason))
        });
        // The new file is not part of the contents yet.
        copied.inspect_err(|_| target.remove())
    }
}

fn copy_live_rows(contents: &Contents, target: Arc<RowFile>) -> Result<IndexedFile, Error> {
    let mut writer = FileWriter::new(target);
    let (mut reader, mut location) = (BlockReader::default(), contents.seek(&[]));
    while let Some(rows) = contents.rows(location, &mut reader)? {
        rows.live().try_for_each(|row| writer.add(row))?;
        location = contents.next(location);
    }
    writer.finish()
}

/// Picks the next closed files to rewrite as one: a file that the policy selects, or else two
/// neighbours that fit into one file.
fn pick_files(contents: &Contents, policy: ReclaimPolicy) -> Option<Vec<IndexedFile>> {
    let closed = &contents.closed[..];
    let is_picked = |file: &&IndexedFile| match policy {
        ReclaimPolicy::HalfDeleted => {
            file.deleted.bytes() * 2 >= u64::from(file.bytes) || file.is_all_deleted()
        }
        ReclaimPolicy::AnyDeleted => file.deleted.rows() > 0,
    };
    let fit_together = |pair: &&[IndexedFile]| {
        pair.iter().map(IndexedFile::live_bytes).sum::<u64>() <= u64::from(FILE_BYTES)
    };
    let single = closed.iter().find(is_picked).map(|file| vec![file.clone()]);
    single.or_else(|| closed.windows(2).find(fit_together).map(<[IndexedFile]>::to_vec))
}

/// Writes rows to a new file, and indexes it on the way.
struct FileWriter {
    file: IndexedFile,
    builder: BlockBuilder,
}

impl FileWriter {
    fn new(file: Arc<RowFile>) -> FileWriter {
        let mut builder = BlockBuilder::default();
        builder.reset(file.number, 0, 0);
        FileWriter { file: IndexedFile::empty(file), builder }
    }

    fn add(&mut self, row: Row<'_>) -> Result<(), Error> {
        self.builder.add(row);
        if self.builder.finished().len() >= WRITE_BYTES { self.write() } else { Ok(()) }
    }

    /// Writes all rows that were added.
    fn write(&mut self) -> Result<(), Error> {
        self.builder.finish_block();
        let IndexedFile { file, blocks, bytes, rows, .. } = &mut self.file;
        file.write(self.builder.finished(), *bytes)?;
        Arc::make_mut(blocks).append(&mut self.builder.handles);
        (*bytes, *rows) = (self.builder.end_offset(), self.builder.file_rows);
        self.builder.reset(file.number, *bytes, *rows);
        Ok(())
    }

    fn finish(mut self) -> Result<IndexedFile, Error> {
        self.write()?;
        Ok(self.file)
    }
}
