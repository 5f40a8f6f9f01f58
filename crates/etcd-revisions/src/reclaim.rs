//! Reclaims the space of deleted rows: rewrites files without them, and joins small files.

use std::sync::Arc;

use etcd_disk::Error;
use etcd_disk::free_space::Reserve;

use crate::block::{Row, Rows};
use crate::block_builder::BlockBuilder;
use crate::block_reader::BlockReader;
use crate::contents::Contents;
use crate::conversion::Replacement;
use crate::indexed_file::IndexedFile;
use crate::row_file::RowFile;
use crate::store::Revisions;

/// Finished blocks are written once their total size reaches this.
const WRITE_BYTES: usize = 1 << 20;

/// Deleted rows may take this many percent of what the live ones take. To reclaim less would copy
/// more than three bytes for each one that it frees.
const DELETED_PERCENT_MAX: u64 = 30;
/// The percentage of deleted bytes that [`ReclaimPolicy::ShortOfSpace`] tolerates in a file.
const DELETED_PERCENT_SHORT: u64 = 10;
/// The percentage of deleted bytes that [`ReclaimPolicy::NearlyFull`] tolerates in a file.
const DELETED_PERCENT_FULL: u64 = 2;

/// Which files are rewritten. Two neighbours that fit into one file are joined in any case, and
/// a damaged file is rewritten unless it has lost live rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReclaimPolicy {
    /// Files in which at least half of the bytes are deleted, and then those with the greatest share
    /// of deleted bytes while all files together exceed `DELETED_PERCENT_MAX`.
    MostDeleted,
    /// Files in which more than `DELETED_PERCENT_SHORT` is deleted.
    ShortOfSpace,
    /// Files in which more than `DELETED_PERCENT_FULL` is deleted: copying is better than refusing puts.
    NearlyFull,
    /// Files with any deleted row.
    AnyDeleted,
}

impl Revisions {
    /// Picks the next closed files to rewrite as one, in at most `room` bytes. The caller must hold the
    /// lock for deletions until it has replaced them.
    pub fn pick(
        &self,
        policy: ReclaimPolicy,
        room: u64,
    ) -> Result<Option<Vec<IndexedFile>>, Error> {
        self.close_active_file(policy)?;
        let pinned = self.appender().files_with_pinned_copies();
        // A file is not rewritten while a reader holds its previous copy. So slow readers keep at
        // most one old copy of each row on disk.
        let must_wait = |file: &IndexedFile| {
            policy != ReclaimPolicy::AnyDeleted && pinned.contains(&file.file.number)
        };
        let can_copy = |files: &[IndexedFile]| {
            rewrite_bytes(files) <= room && !files.iter().any(|it| must_wait(it) || it.has_losses())
        };
        let file_bytes = self.appender().file_bytes;
        Ok(pick_files(&self.closed(), policy, file_bytes, can_copy).map(<[_]>::to_vec))
    }

    /// Replaces files by a copy of their live rows. The next flush removes them.
    pub fn replace(&self, files: &[IndexedFile]) -> Result<(), Error> {
        let rewritten = self.rewrite(files)?;
        let numbers: Vec<_> = files.iter().map(|file| file.file.number).collect();
        self.replace_files(&numbers, rewritten);
        Ok(())
    }

    /// Whether a rewrite could drop any row.
    pub fn has_reclaimable_rows(&self) -> bool {
        self.contents().files().any(|file| file.deleted.rows() > 0 && !file.has_losses())
    }

    /// Closes the active file if it should be rewritten, because only closed files are rewritten.
    fn close_active_file(&self, policy: ReclaimPolicy) -> Result<(), Error> {
        let mut appender = self.appender();
        let Contents { active: Some(active), buffered_rows, .. } = appender.contents() else {
            return Ok(());
        };
        let deleted = active.deleted.rows();
        let is_picked = match policy {
            ReclaimPolicy::AnyDeleted => true,
            ReclaimPolicy::ShortOfSpace if active.is_large() => deleted_percent(&active) >= 50,
            ReclaimPolicy::NearlyFull if active.is_large() => {
                deleted_percent(&active) >= DELETED_PERCENT_SHORT
            }
            _ => deleted == active.rows + buffered_rows,
        };
        if deleted > 0 && is_picked || active.is_repairable() {
            appender.close_file()
        } else {
            Ok(())
        }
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

    /// Indexes the new file if a source has an index, and compresses it if a source is compressed.
    /// The file is not synced yet, so its plain form need never reach the disk.
    fn finish_like(
        &self,
        mut new: IndexedFile,
        sources: &[IndexedFile],
    ) -> Result<IndexedFile, Error> {
        if let Some(summarize) = self.summarizer.get()
            && sources.iter().any(|source| source.file.coverage().bytes > 0)
            && let Some(index) = new.build_index(*summarize)?
        {
            new.write_index(&index)?;
        }
        if new.is_large()
            && sources.iter().any(|source| source.file.is_compressed())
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
        for block in (0..file.blocks.len()).filter(|block| file.has_live_rows(*block)) {
            let (rows, damage) = reader.read_or_rescue(file, block)?;
            for (_, row) in file.row_numbers(block).zip(Rows::new(rows)).filter(|it| is_live(it.0))
            {
                damage.map_or(Ok(()), |damage| damage.check(row.key))?;
                writer.add(row)?;
            }
        }
    }
    writer.finish()
}

/// About how much of the disk a rewrite takes, with the index file and the compressed form.
pub fn rewrite_bytes(files: &[IndexedFile]) -> u64 {
    let divisor = if files.iter().any(|file| file.file.is_compressed()) { 3 } else { 8 };
    live_bytes(files) + live_bytes(files) / divisor
}

fn live_bytes(files: &[IndexedFile]) -> u64 {
    files.iter().map(IndexedFile::live_bytes).sum()
}

fn deleted_percent(file: &IndexedFile) -> u64 {
    file.deleted.bytes() * 100 / u64::from(file.bytes)
}

/// Picks the next closed files to rewrite as one. Files without live rows come first, as they free
/// space without needing any.
fn pick_files(
    closed: &[IndexedFile],
    policy: ReclaimPolicy,
    file_bytes: u32,
    can_copy: impl Fn(&[IndexedFile]) -> bool,
) -> Option<&[IndexedFile]> {
    if let Some(empty) = closed.iter().position(IndexedFile::is_all_deleted) {
        return Some(&closed[empty..=empty]);
    }
    let fit = |files: &[IndexedFile]| live_bytes(files) <= u64::from(file_bytes) && can_copy(files);
    let deleted: u64 = closed.iter().map(|file| file.deleted.bytes()).sum();
    let min_percent = match policy {
        ReclaimPolicy::AnyDeleted => 0,
        ReclaimPolicy::NearlyFull => DELETED_PERCENT_FULL,
        ReclaimPolicy::ShortOfSpace => DELETED_PERCENT_SHORT,
        ReclaimPolicy::MostDeleted if deleted * 100 > live_bytes(closed) * DELETED_PERCENT_MAX => {
            DELETED_PERCENT_SHORT
        }
        ReclaimPolicy::MostDeleted => 50,
    };
    let is_due = |file: &IndexedFile| {
        file.deleted.rows() > 0 && deleted_percent(file) >= min_percent || file.is_damaged()
    };
    let due = (0..closed.len()).filter(|at| is_due(&closed[*at]) && can_copy(&closed[*at..=*at]));
    let picked = due.max_by_key(|at| deleted_percent(&closed[*at]));
    let mut first = picked.or_else(|| closed.windows(2).position(fit))?;
    // Include the neighbours that fit. Otherwise a later join would copy the rows a second time.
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
