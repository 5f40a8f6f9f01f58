//! Reads the revision files of a state that may be too damaged to open.

use std::collections::HashMap;
use std::path::Path;

use etcd_disk::{Error, read_around_errors};

use crate::block::{self, BlockHandle, BlockHeader, HEADER_LEN, Rows};
use crate::block_reader::BlockReader;
use crate::file_names::{self, FileKind};
use crate::index_file::IndexFile;
use crate::indexed_file::IndexedFile;
use crate::manifest::{FileEntry, Manifest};
use crate::row_file::RowFile;
use crate::row_key::RowKey;

/// What is left of the [`Manifest`].
#[derive(Debug)]
pub enum FileList {
    /// It is that of the last flush.
    Current(Manifest),
    /// Any entry may be missing or old.
    Partial(Manifest),
    /// It is missing or unreadable.
    Lost,
}

/// One finding of [`salvage`].
#[derive(Debug)]
pub enum SalvagedRevision<'r> {
    /// A readable row.
    Row {
        /// Its key.
        key: &'r [u8],
        /// Its value.
        value: &'r [u8],
    },
    /// A row whose value cannot be read, in its place among the others.
    LostRow {
        /// Its key.
        key: &'r [u8],
        /// What is left of its value.
        summary: &'r [u8],
    },
    /// A row that was written after the last flush. Such rows come last, and may have gaps.
    UnflushedRow {
        /// Its key.
        key: &'r [u8],
        /// Its value.
        value: &'r [u8],
    },
    /// Something is damaged or missing.
    Damage(Error),
}

/// Passes all live rows to `visit` in key order, and the damage between them.
pub fn salvage(directory: &Path, list: FileList, visit: &mut dyn FnMut(SalvagedRevision<'_>)) {
    let is_current = matches!(list, FileList::Current(_));
    let manifest = match list {
        FileList::Current(manifest) | FileList::Partial(manifest) => Some(manifest),
        FileList::Lost => None,
    };
    let has_manifest = manifest.is_some();
    let entries = manifest.unwrap_or_default().files;
    let flushed_bytes = HashMap::from_iter(entries.iter().map(|it| (it.number, it.bytes)));
    let mut parts = open_all(directory, entries.into_iter().map(|it| (it.number, Some(it))), visit);
    let unflushed = if is_current {
        // Damage there may be a write that a crash has interrupted.
        open_all(directory, files_longer_than(directory, &flushed_bytes), &mut |_| ())
    } else {
        let reason =
            "its list of revision files is incomplete, so all are read: deleted keys may return";
        visit(SalvagedRevision::Damage(Error::damaged(directory, reason)));
        let mut all = open_all(directory, files_longer_than(directory, &HashMap::new()), visit);
        // What lies before a listed part was flushed too.
        let last_listed = parts.last().and_then(first_key);
        let later =
            all.split_off(all.partition_point(|it| !has_manifest || first_key(it) < last_listed));
        // The sort is stable, so the entry of a file still says which of its rows are deleted.
        parts.append(&mut all);
        parts.sort_by_key(first_key);
        later
    };
    let (mut reader, mut last) = (BlockReader::default(), None);
    for part in &parts {
        part.file.damage.lock().is_only_copy = true;
        for block in 0..part.blocks.len() {
            if let Err(error) = visit_block(part, block, &mut reader, &mut last, visit) {
                let reason = format!("up to {} rows are lost", part.row_numbers(block).len());
                visit(SalvagedRevision::Damage(error));
                visit(SalvagedRevision::Damage(Error::damaged(&part.file.path, reason)));
            }
        }
    }
    visit_unflushed(&unflushed, last, visit);
}

/// The revision files that are longer than `flushed_bytes` says, or not in it.
fn files_longer_than(
    directory: &Path,
    flushed_bytes: &HashMap<u64, u32>,
) -> impl Iterator<Item = (u64, Option<FileEntry>)> {
    file_names::list(directory).filter_map(|(path, kind, number)| {
        let len = path.metadata().map_or(0, |metadata| metadata.len());
        let is_longer = flushed_bytes.get(&number).is_none_or(|it| len > u64::from(*it));
        (kind == FileKind::Rows && is_longer).then_some((number, None))
    })
}

/// Returns the readable parts of files, in key order.
fn open_all(
    directory: &Path,
    files: impl Iterator<Item = (u64, Option<FileEntry>)>,
    visit: &mut dyn FnMut(SalvagedRevision<'_>),
) -> Vec<IndexedFile> {
    let mut parts = Vec::new();
    for (number, entry) in files {
        match open(directory, number, entry, visit) {
            Ok(opened) => parts.extend(opened),
            Err(error) => visit(SalvagedRevision::Damage(error)),
        }
    }
    parts.sort_by_key(first_key);
    parts
}

fn first_key(part: &IndexedFile) -> Option<RowKey> {
    part.blocks.first().map(|block| block.first_key)
}

/// Passes the rows after `last` to `visit`.
fn visit_unflushed(
    parts: &[IndexedFile],
    mut last: Option<RowKey>,
    visit: &mut dyn FnMut(SalvagedRevision<'_>),
) {
    let mut unflushed = |found: SalvagedRevision<'_>| {
        if let SalvagedRevision::Row { key, value } = found {
            visit(SalvagedRevision::UnflushedRow { key, value });
        }
    };
    let mut reader = BlockReader::default();
    for part in parts {
        for block in 0..part.blocks.len() {
            let _ = visit_block(part, block, &mut reader, &mut last, &mut unflushed);
        }
    }
}

fn visit_block(
    file: &IndexedFile,
    block: usize,
    reader: &mut BlockReader,
    last: &mut Option<RowKey>,
    visit: &mut dyn FnMut(SalvagedRevision<'_>),
) -> Result<(), Error> {
    let (rows, damage) = reader.read_or_rescue(file, block)?;
    damage.inspect(|damage| visit(SalvagedRevision::Damage(damage.error.clone())));
    let lost = damage.and_then(|damage| damage.lost.as_deref()).unwrap_or_default();
    if lost.iter().any(|row| !row.is_summary_verified && !file.deleted.contains(row.number)) {
        let reason = "the names of lost keys may be garbled: the real keys would have an older value, or none";
        visit(SalvagedRevision::Damage(Error::damaged(&file.file.path, reason)));
    }
    for (number, row) in file.row_numbers(block).zip(Rows::new(rows)) {
        // Parts may overlap, as a file and its rewritten copy do.
        if RowKey::new(row.key) <= *last {
            continue;
        }
        *last = RowKey::new(row.key);
        if file.deleted.contains(number) {
            continue;
        }
        visit(match lost.iter().find(|lost| lost.number == number) {
            Some(lost) => SalvagedRevision::LostRow { key: row.key, summary: &lost.summary },
            None => SalvagedRevision::Row { key: row.key, value: row.value },
        });
    }
    Ok(())
}

/// Opens a file as a whole, or else as its runs of valid blocks.
fn open(
    directory: &Path,
    number: u64,
    entry: Option<FileEntry>,
    visit: &mut dyn FnMut(SalvagedRevision<'_>),
) -> Result<Vec<IndexedFile>, Error> {
    let whole = IndexedFile::empty(RowFile::open_damaged(directory, number)?.into());
    let Some(FileEntry { bytes, rows, deleted, .. }) = entry else {
        let runs = valid_runs(&whole, u32::MAX)?;
        let len = whole.file.path.metadata().map_or(0, |metadata| metadata.len());
        let is_whole = match &runs[..] {
            [run] => run.blocks[0].offset == 0 && len <= u64::from(run.bytes),
            _ => len == 0,
        };
        if !is_whole {
            visit(SalvagedRevision::Damage(Error::damaged(
                &whole.file.path,
                "some of its rows are lost",
            )));
        }
        return Ok(runs);
    };
    let whole = IndexedFile { bytes, rows, deleted: deleted.clone().into(), ..whole };
    let (blocks, coverage) = IndexFile { file: &whole.file, bytes, rows }.read_blocks();
    if let Err(error) = whole.file.verify_form() {
        visit(SalvagedRevision::Damage(error));
    }
    if coverage.bytes >= bytes {
        return Ok(vec![IndexedFile { blocks: blocks.into(), ..whole }]);
    }
    let file = RowFile::open_damaged(directory, number);
    match file.and_then(|file| IndexedFile::open(file, bytes, rows, deleted)) {
        Ok(file) => return Ok(vec![file]),
        Err(error) => visit(SalvagedRevision::Damage(error)),
    }
    let mut runs = valid_runs(&whole, bytes)?;
    let lost = rows.saturating_sub(runs.last().map_or(0, |run| run.rows));
    let mut report =
        |reason| visit(SalvagedRevision::Damage(Error::damaged(&whole.file.path, reason)));
    if lost > 0 {
        report(format!("up to {lost} rows are lost"));
    }
    // The bitmap needs the numbers of the rows, which count from either end of the file.
    for run in runs.iter_mut().filter(|run| lost > 0 && run.blocks[0].offset > 0) {
        if run.bytes == bytes {
            let shift = |it: &BlockHandle| BlockHandle { first_row: it.first_row + lost, ..*it };
            (run.blocks, run.rows) = (Vec::from_iter(run.blocks.iter().map(shift)).into(), rows);
        } else if std::mem::take(&mut run.deleted).rows() > 0 {
            report("deleted keys between two damaged blocks may return".to_owned());
        }
    }
    Ok(runs)
}

/// Searches the first `len` bytes for blocks with a right checksum. Lost rows get no numbers.
fn valid_runs(whole: &IndexedFile, len: u32) -> Result<Vec<IndexedFile>, Error> {
    let file = &whole.file;
    let mut bytes = match file.is_compressed() {
        false => read_around_errors(&file.path)?,
        true => Vec::from_iter(file.compressed_blocks()?.into_iter().flat_map(|range| {
            let mut block = vec![0; range.len()];
            // The checksum rejects what a failed read leaves.
            let _ = file.read(&mut block, range.start);
            block
        })),
    };
    bytes.truncate(len as usize);
    let (mut runs, mut offset, mut first_row) = (Vec::<IndexedFile>::new(), 0, 0);
    while (offset as usize) < bytes.len() {
        let Some((header, first_key)) = block_at(&bytes[offset as usize..], file.number, offset)
        else {
            offset += 1;
            continue;
        };
        let mut run = runs.pop_if(|run| run.bytes == offset).unwrap_or_else(|| whole.clone());
        std::sync::Arc::make_mut(&mut run.blocks).push(BlockHandle {
            first_key,
            offset,
            first_row,
        });
        offset += HEADER_LEN as u32 + header.len;
        first_row += header.rows;
        runs.push(IndexedFile { bytes: offset, rows: first_row, ..run });
    }
    Ok(runs)
}

fn block_at(bytes: &[u8], file: u64, offset: u32) -> Option<(BlockHeader, RowKey)> {
    let header = BlockHeader::decode(bytes.first_chunk()?);
    // This rejects nearly all wrong offsets before the costly checksum.
    if !(1..=block::BLOCK_BYTES as u32).contains(&header.rows) {
        return None;
    }
    let rows = block::verify(bytes.get(..HEADER_LEN + header.len as usize)?, file, offset)?;
    Some((header, RowKey::new(Rows::first_key(rows)?)?))
}
