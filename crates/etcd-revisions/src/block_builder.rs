//! Builds the blocks that are appended to a revision file.

use crate::block::{BLOCK_BYTES, BlockHandle, HEADER_LEN, Row, push_row, write_header};
use crate::row_key::RowKey;

/// Capacity that is kept between two uses of the builder. A value of the default maximum size fits.
const KEPT_CAPACITY: usize = 2 << 20;

/// Packs rows into blocks, which are then written at the end of one file in one piece.
#[derive(Debug, Default)]
pub(crate) struct BlockBuilder {
    /// The number of the file.
    file: u64,
    /// The offset in the file at which `bytes` will be written.
    offset: u32,
    /// The finished blocks, then the unfinished one.
    bytes: Vec<u8>,
    /// The index entries of the finished blocks.
    pub(crate) handles: Vec<BlockHandle>,
    /// The number of rows that the file has up to the end of the last finished block.
    pub(crate) file_rows: u32,
    /// Where the unfinished block starts in `bytes`.
    unfinished: usize,
    /// The number of rows in the unfinished block.
    unfinished_rows: u32,
    /// The first key of the unfinished block; `None` while it is empty.
    first_key: Option<RowKey>,
}

impl BlockBuilder {
    /// Starts over at the end of a file that has `offset` bytes and `file_rows` rows.
    pub(crate) fn reset(&mut self, file: u64, offset: u32, file_rows: u32) {
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_CAPACITY);
        self.handles.clear();
        (self.file, self.offset, self.file_rows) = (file, offset, file_rows);
        (self.unfinished, self.unfinished_rows, self.first_key) = (0, 0, None);
    }

    /// Adds a row, and finishes the block if it is full.
    pub(crate) fn add(&mut self, row: Row<'_>) {
        // A large row gets a block of its own, so that a lookup of a small one does not read it.
        if self.bytes.len() - self.unfinished + row.encoded_len() > 2 * BLOCK_BYTES {
            self.finish_block();
        }
        if self.unfinished_rows == 0 {
            self.bytes.resize(self.unfinished + HEADER_LEN, 0);
            self.first_key = RowKey::new(row.key);
        }
        push_row(&mut self.bytes, row.key, row.value);
        self.unfinished_rows += 1;
        if self.bytes.len() - self.unfinished >= HEADER_LEN + BLOCK_BYTES {
            self.finish_block();
        }
    }

    /// Finishes the block that rows are added to, however small it is. Does nothing if it is empty.
    pub(crate) fn finish_block(&mut self) {
        let Some(first_key) = self.first_key.take() else { return };
        let offset = self.end_offset();
        write_header(&mut self.bytes, self.unfinished, self.unfinished_rows, self.file, offset);
        self.handles.push(BlockHandle { first_key, offset, first_row: self.file_rows });
        self.file_rows += self.unfinished_rows;
        (self.unfinished, self.unfinished_rows) = (self.bytes.len(), 0);
    }

    /// The length that the file has once the finished blocks are written.
    pub(crate) fn end_offset(&self) -> u32 {
        self.offset + u32::try_from(self.unfinished).expect("files are bounded")
    }

    /// The bytes of the finished blocks.
    pub(crate) fn finished(&self) -> &[u8] {
        &self.bytes[..self.unfinished]
    }

    /// The rows of the unfinished block, and their number.
    pub(crate) fn unfinished(&self) -> (&[u8], u32) {
        let rows = self.bytes[self.unfinished..].get(HEADER_LEN..).unwrap_or_default();
        (rows, self.unfinished_rows)
    }
}
