//! Reads the revision files of a state that may be too damaged to open.

use std::collections::HashMap;
use std::path::Path;

use rocksdb::DB;

use super::block::{self, BlockHandle, BlockHeader, HEADER_LEN, Rows};
use super::block_reader::BlockReader;
use super::file_names::{self, FileKind};
use super::index_file::IndexFile;
use super::indexed_file::IndexedFile;
use super::manifest::{FileEntry, Manifest};
use super::row_file::RowFile;
use super::row_key::RowKey;
use crate::failing_reads::read_around_errors;
use crate::salvage_findings::Salvaged;
use crate::tables::column_families::Family;
use crate::{Error, Table};

/// Passes all live rows to `visit` in key order, and the damage between them.
pub(crate) fn salvage(directory: &Path, db: Option<&DB>, visit: &mut dyn FnMut(Salvaged<'_>)) {
    let manifest = db.and_then(|db| Manifest::read(db, Family::Others.handle(db)).ok());
    let entries: Vec<_> = match manifest {
        Some(manifest) => manifest.files.into_iter().map(|it| (it.number, Some(it))).collect(),
        None => {
            let reason = "its list of files is unreadable, so deleted keys may reappear";
            visit(Salvaged::Damage(Error::damaged(directory, reason)));
            let files = file_names::list(directory).filter(|file| file.1 == FileKind::Rows);
            files.map(|(_, _, number)| (number, None)).collect()
        }
    };
    let flushed_bytes: HashMap<_, _> =
        entries.iter().map(|(number, it)| (*number, it.as_ref().map(|it| it.bytes))).collect();
    let mut parts = Vec::new();
    for (number, entry) in entries {
        match open(directory, number, entry, visit) {
            Ok(opened) => parts.extend(opened),
            Err(error) => visit(Salvaged::Damage(error)),
        }
    }
    parts.sort_by_key(|part| part.blocks.first().map(|block| block.first_key));
    let (mut reader, mut last) = (BlockReader::default(), None);
    for part in &parts {
        part.file.damage.lock().is_only_copy = true;
        for block in 0..part.blocks.len() {
            if let Err(error) = visit_block(part, block, &mut reader, &mut last, visit) {
                let reason = format!("up to {} rows are lost", part.row_numbers(block).len());
                visit(Salvaged::Damage(error));
                visit(Salvaged::Damage(Error::damaged(&part.file.path, reason)));
            }
        }
    }
    visit_unflushed(directory, &flushed_bytes, last, visit);
}

/// Passes the rows after `last` to `visit`: those at the end of a listed file, and in files that are not listed. Damage
/// there may be a write that a crash has interrupted.
fn visit_unflushed(
    directory: &Path,
    flushed_bytes: &HashMap<u64, Option<u32>>,
    mut last: Option<RowKey>,
    visit: &mut dyn FnMut(Salvaged<'_>),
) {
    let mut parts = Vec::new();
    for (path, _, number) in file_names::list(directory).filter(|it| it.1 == FileKind::Rows) {
        let len = path.metadata().map_or(0, |metadata| metadata.len());
        if flushed_bytes.get(&number).is_none_or(|it| it.is_some_and(|it| len > it.into())) {
            parts.extend(open(directory, number, None, &mut |_| ()).unwrap_or_default());
        }
    }
    parts.sort_by_key(|part| part.blocks.first().map(|block| block.first_key));
    let mut unflushed = |found: Salvaged<'_>| {
        if let Salvaged::Row { key, value, .. } = found {
            visit(Salvaged::UnflushedRow { key, value });
        }
    };
    let mut reader = BlockReader::default();
    for part in &parts {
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
    visit: &mut dyn FnMut(Salvaged<'_>),
) -> Result<(), Error> {
    let (rows, damage) = reader.read_or_rescue(file, block)?;
    damage.inspect(|damage| visit(Salvaged::Damage(damage.error.clone())));
    let lost = damage.and_then(|damage| damage.lost.as_deref()).unwrap_or_default();
    for (number, row) in file.row_numbers(block).zip(Rows::new(rows)) {
        // Without a manifest, a file and its rewritten copy may both be there.
        if file.deleted.contains(number) || RowKey::new(row.key) <= *last {
            continue;
        }
        *last = RowKey::new(row.key);
        visit(match lost.iter().find(|lost| lost.number == number) {
            Some(lost) => Salvaged::LostRow { key: row.key, summary: &lost.summary },
            None => Salvaged::Row { table: Table::Key, key: row.key, value: row.value },
        });
    }
    Ok(())
}

/// Opens a file as a whole, or else as its runs of valid blocks.
fn open(
    directory: &Path,
    number: u64,
    entry: Option<FileEntry>,
    visit: &mut dyn FnMut(Salvaged<'_>),
) -> Result<Vec<IndexedFile>, Error> {
    let whole = IndexedFile::empty(RowFile::open_damaged(directory, number)?.into());
    let Some(FileEntry { bytes, rows, deleted, .. }) = entry else {
        return valid_runs(&whole, u32::MAX);
    };
    let whole = IndexedFile { bytes, rows, deleted: deleted.clone().into(), ..whole };
    let (blocks, coverage) = IndexFile { file: &whole.file, bytes, rows }.read_blocks();
    if let Err(error) = whole.file.verify_form() {
        visit(Salvaged::Damage(error));
    }
    if coverage.bytes >= bytes {
        return Ok(vec![IndexedFile { blocks: blocks.into(), ..whole }]);
    }
    let file = RowFile::open_damaged(directory, number);
    match file.and_then(|file| IndexedFile::open(file, bytes, rows, deleted)) {
        Ok(file) => return Ok(vec![file]),
        Err(error) => visit(Salvaged::Damage(error)),
    }
    let mut runs = valid_runs(&whole, bytes)?;
    let lost = rows.saturating_sub(runs.last().map_or(0, |run| run.rows));
    let mut report = |reason| visit(Salvaged::Damage(Error::damaged(&whole.file.path, reason)));
    if lost > 0 {
        report(format!("up to {lost} rows are lost"));
    }
    // The bitmap needs the numbers of the rows, which count from either end of the file.
    for run in runs.iter_mut().filter(|run| lost > 0 && run.blocks[0].offset > 0) {
        if run.bytes == bytes {
            let shift = |it: &BlockHandle| BlockHandle { first_row: it.first_row + lost, ..*it };
            (run.blocks, run.rows) = (Vec::from_iter(run.blocks.iter().map(shift)).into(), rows);
        } else if std::mem::take(&mut run.deleted).rows() > 0 {
            report("deleted keys between two damaged blocks may reappear".to_owned());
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
