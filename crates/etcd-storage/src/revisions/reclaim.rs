//! Reclaims the space of deleted rows: rewrites files without them, and joins small files.

use std::sync::Arc;

use super::block::{Row, Rows};
use super::block_builder::BlockBuilder;
use super::block_reader::BlockReader;
use super::contents::Contents;
use super::conversion::Replacement;
use super::indexed_file::IndexedFile;
use super::row_file::{FILE_BYTES, RowFile};
use super::store::Revisions;
use crate::Error;
use crate::free_space::Reserve;

/// Finished blocks are written once their total size reaches this.
const WRITE_BYTES: usize = 1 << 20;

/// Deleted rows may take this many percent of what the live ones take. To reclaim less would copy
/// more than three bytes for each one that it frees.
const DELETED_PERCENT_MAX: u64 = 30;

/// Which files are rewritten. Two neighbours that fit into one file are joined in any case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReclaimPolicy {
    /// Files in which at least half of the bytes are deleted, and then those with the greatest share
    /// of deleted bytes while all files together exceed `DELETED_PERCENT_MAX`.
    MostDeleted,
    /// Files with any deleted row.
    AnyDeleted,
}

impl Revisions {
    /// Rewrites or drops the next files that the policy selects, and returns whether there were any.
    /// The caller must hold the lock for deletions. The next flush removes the old files.
    pub(crate) fn reclaim_next(&self, policy: ReclaimPolicy) -> Result<bool, Error> {
        self.close_active_file(policy)?;
        let closed = self.closed();
        let Some(files) = pick_files(&closed, policy) else { return Ok(false) };
        let rewritten = self.rewrite(files)?;
        let numbers: Vec<_> = files.iter().map(|file| file.file.number).collect();
        self.appender().replace(&numbers, rewritten);
        Ok(true)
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
        let copied = copy_live_rows(files, target.clone()).and_then(|copy| {
            let live: u32 = files.iter().map(|file| file.rows - file.deleted.rows()).sum();
            if copy.rows == live {
                return self.finish_like(copy, files).map(Some);
            }
            let reason = format!("expected {live} live rows, found {}", copy.rows);
            Err(Error::damaged(&files[0].file.path, reason))
        });
        // The new file is not part of the contents yet.
        copied.inspect_err(|_| target.remove())
    }

    /// Indexes and compresses a new file if its sources were. It is not synced yet, so its plain form
    /// need never reach the disk.
    fn finish_like(
        &self,
        mut new: IndexedFile,
        sources: &[IndexedFile],
    ) -> Result<IndexedFile, Error> {
        if !new.is_large() {
            return Ok(new);
        }
        if let Some(summarize) = self.summarizer.get()
            && sources.iter().any(|source| source.file.has_index())
        {
            new.write_index(&new.build_index(*summarize)?)?;
        }
        if sources.iter().any(|source| source.file.is_compressed())
            && let Some(compressed) = Replacement::compressed(&new, Reserve::None)?
        {
            new.file = Arc::new(compressed.install(&new.file)?);
        }
        Ok(new)
    }
}

/// Does not read blocks that have only deleted rows.
fn copy_live_rows(files: &[IndexedFile], target: Arc<RowFile>) -> Result<IndexedFile, Error> {
    let (mut writer, mut reader) = (FileWriter::new(target), BlockReader::default());
    for file in files {
        let is_live = |number: u32| !file.deleted.contains(number);
        for block in (0..file.blocks.len()).filter(|block| file.row_numbers(*block).any(is_live)) {
            let rows = file.row_numbers(block).zip(Rows::new(reader.read(file, block)?));
            rows.filter(|(number, _)| is_live(*number)).try_for_each(|(_, row)| writer.add(row))?;
        }
    }
    writer.finish()
}

/// Picks the next closed files to rewrite as one. Files without live rows come first, as they free
/// space without needing any.
fn pick_files(closed: &[IndexedFile], policy: ReclaimPolicy) -> Option<&[IndexedFile]> {
    if let Some(empty) = closed.iter().position(IndexedFile::is_all_deleted) {
        return Some(&closed[empty..=empty]);
    }
    let live_bytes = |files: &[IndexedFile]| files.iter().map(IndexedFile::live_bytes).sum::<u64>();
    let fit = |files: &[IndexedFile]| live_bytes(files) <= u64::from(FILE_BYTES);
    let picked = match policy {
        ReclaimPolicy::AnyDeleted => closed.iter().position(|file| file.deleted.rows() > 0),
        ReclaimPolicy::MostDeleted => {
            let percent =
                |at: &usize| closed[*at].deleted.bytes() * 100 / u64::from(closed[*at].bytes);
            let deleted: u64 = closed.iter().map(|file| file.deleted.bytes()).sum();
            let is_too_much = deleted * 100 > live_bytes(closed) * DELETED_PERCENT_MAX;
            (0..closed.len()).max_by_key(percent).filter(|at| is_too_much || percent(at) >= 50)
        }
    };
    let mut first = picked.or_else(|| closed.windows(2).position(fit))?;
    // Neighbours that fit are taken along, or a join would copy the rows a second time.
    let mut last = first;
    while first > 0 && fit(&closed[first - 1..=last]) {
        first -= 1;
    }
    while closed.get(first..=last + 1).is_some_and(fit) {
        last += 1;
    }
    Some(&closed[first..=last])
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
        Arc::make_mut(&mut self.file.blocks).shrink_to_fit();
        Ok(self.file)
    }
}
