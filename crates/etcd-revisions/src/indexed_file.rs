//! A revision file with its in-memory block index and deletion bitmap.

use std::ops::Range;
use std::sync::Arc;

use etcd_disk::Error;

use crate::block::{BlockHandle, BlockHeader, HEADER_LEN, ROW_HEADER_LEN, Rows, find_row};
use crate::deletion_bitmap::DeletionBitmap;
use crate::index_file::IndexFile;
use crate::row_file::RowFile;
use crate::row_key::{RowKey, compare_keys};

/// Smaller files are not compressed.
pub(crate) const LARGE_FILE_BYTES: u32 = 1 << 20;
/// With smaller rows, a lookup in a compressed file would decompress many times what it needs.
const LARGE_ROW_BYTES: u32 = 512;

/// One of the files that hold the rows. All its rows come after those of the files before it.
#[derive(Debug, Clone)]
pub struct IndexedFile {
    /// The open file. Its space is not freed while anybody holds it.
    pub file: Arc<RowFile>,
    pub(crate) blocks: Arc<Vec<BlockHandle>>,
    pub(crate) deleted: Arc<DeletionBitmap>,
    /// Length of the written blocks.
    pub bytes: u32,
    /// Number of rows in the written blocks, deleted ones included.
    pub(crate) rows: u32,
}

impl IndexedFile {
    pub(crate) fn empty(file: Arc<RowFile>) -> IndexedFile {
        let (blocks, deleted) = <(Arc<Vec<BlockHandle>>, Arc<DeletionBitmap>)>::default();
        IndexedFile { file, blocks, deleted, bytes: 0, rows: 0 }
    }

    /// Loads the block index of an existing file from its index file, and the rest from the headers
    /// of its blocks. `bytes`, `rows` and `deleted` are what the manifest says of the file.
    ///
    /// # Errors
    /// `Damaged` if the file does not match them.
    pub(crate) fn open(
        file: RowFile,
        bytes: u32,
        rows: u32,
        deleted: DeletionBitmap,
    ) -> Result<IndexedFile, Error> {
        let damaged = |reason: String| Error::damaged(&file.path, reason);
        let len = file.len()?;
        if len < u64::from(bytes) {
            return Err(damaged(format!("expected {bytes} bytes, found {len}")));
        }
        let (mut blocks, coverage) = IndexFile { file: &file, bytes, rows }.read_blocks();
        file.set_coverage(coverage);
        let (mut offset, mut first_row) =
            if coverage.bytes < bytes { (coverage.bytes, coverage.rows) } else { (bytes, rows) };
        while offset < bytes {
            let start = read_block_start(&file, offset, bytes)?;
            let ascends = |key: &RowKey| blocks.last().is_none_or(|last| last.first_key < *key);
            let Some((header, first_key)) = start.filter(|(_, key)| ascends(key)) else {
                return Err(damaged(format!("invalid block at byte {offset}")));
            };
            blocks.push(BlockHandle { first_key, offset, first_row });
            first_row = first_row.saturating_add(header.rows);
            offset += header.len + HEADER_LEN as u32;
        }
        if first_row != rows {
            return Err(damaged(format!("expected {rows} rows, found {first_row}")));
        }
        let (file, blocks, deleted) = (file.into(), blocks.into(), deleted.into());
        Ok(IndexedFile { file, blocks, deleted, bytes, rows })
    }

    pub(crate) fn index_file(&self) -> IndexFile<'_> {
        IndexFile { file: &self.file, bytes: self.bytes, rows: self.rows }
    }

    /// How many bytes at its end the index file does not cover.
    pub fn unindexed_bytes(&self) -> u32 {
        self.bytes.saturating_sub(self.file.coverage().bytes)
    }

    /// The first block at or after an offset.
    pub(crate) fn block_from(&self, offset: u32) -> usize {
        self.blocks.partition_point(|block| block.offset < offset)
    }

    /// Whether it is large enough to be compressed.
    pub fn is_large(&self) -> bool {
        self.bytes >= LARGE_FILE_BYTES
    }

    /// Whether its average row is large enough for lookups in the compressed form.
    pub fn has_large_rows(&self) -> bool {
        self.bytes / LARGE_ROW_BYTES >= self.rows
    }

    /// The numbers of the rows of a block.
    pub(crate) fn row_numbers(&self, block: usize) -> Range<u32> {
        let end = self.blocks.get(block + 1).map_or(self.rows, |next| next.first_row);
        self.blocks[block].first_row..end
    }

    pub(crate) fn has_live_rows(&self, block: usize) -> bool {
        self.row_numbers(block).any(|number| !self.deleted.contains(number))
    }

    /// The number and the encoded length of the row with this key, if it is the only one of `block`.
    pub(crate) fn only_row(&self, block: usize, key: &[u8]) -> Option<(u32, usize)> {
        let BlockHandle { first_key, offset, first_row } = self.blocks[block];
        let len = (self.block_end(block) - offset) as usize - HEADER_LEN;
        (self.row_numbers(block).len() == 1 && first_key.as_bytes() == key)
            .then_some((first_row, len))
    }

    pub(crate) fn first_key(&self) -> Option<&[u8]> {
        self.blocks.first().map(|block| block.first_key.as_bytes())
    }

    /// The offset at which a block ends.
    pub(crate) fn block_end(&self, block: usize) -> u32 {
        self.blocks.get(block + 1).map_or(self.bytes, |next| next.offset)
    }

    /// The only block that may hold `key`: the last one that starts at or before it.
    pub(crate) fn find_block(&self, key: &[u8]) -> Option<usize> {
        let starts_before =
            |block: &BlockHandle| compare_keys(block.first_key.as_bytes(), key).is_le();
        self.blocks.partition_point(starts_before).checked_sub(1)
    }

    /// The value of `key` among the `rows` of a block, unless the row is deleted.
    pub(crate) fn value<'r>(&self, block: usize, rows: &'r [u8], key: &[u8]) -> Option<&'r [u8]> {
        let (row, index) = find_row(rows, key)?;
        (!self.deleted.contains(self.blocks[block].first_row + index)).then_some(row.value)
    }

    /// The deletion bitmap; `None` if no row is deleted, so that readers need not look at each row.
    pub(crate) fn deletions(&self) -> Option<&DeletionBitmap> {
        (self.deleted.rows() > 0).then_some(&*self.deleted)
    }

    /// About how long the file would be without its deleted rows.
    pub(crate) fn live_bytes(&self) -> u64 {
        u64::from(self.bytes).saturating_sub(self.deleted.bytes())
    }

    /// Whether all rows are deleted.
    pub(crate) fn is_all_deleted(&self) -> bool {
        self.deleted.rows() == self.rows
    }
}

/// The header and the first key of the block at `offset`; `None` if the block would end after
/// `end`.
fn read_block_start(
    file: &RowFile,
    offset: u32,
    end: u32,
) -> Result<Option<(BlockHeader, RowKey)>, Error> {
    let mut bytes = [0; HEADER_LEN + ROW_HEADER_LEN + RowKey::BYTES_MAX];
    let left = usize::try_from(end - offset).unwrap_or(usize::MAX);
    let len = left.min(bytes.len());
    file.read(&mut bytes[..len], offset)?;
    let Some((header, row)) = bytes.split_first_chunk::<HEADER_LEN>() else { return Ok(None) };
    let header = BlockHeader::decode(header);
    let is_within = header
        .len
        .checked_add(HEADER_LEN as u32)
        .and_then(|len| len.checked_add(offset))
        .is_some_and(|block_end| block_end <= end);
    let key = Rows::first_key(row).and_then(RowKey::new);
    Ok(key.filter(|_| is_within).map(|key| (header, key)))
}
