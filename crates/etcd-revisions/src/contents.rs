//! The rows at one moment: the files that hold them, and the newest rows, which are in no file yet.

use std::sync::Arc;

use bytes::Bytes;
use etcd_disk::Error;

use crate::block::{Row, Rows, find_row};
use crate::block_reader::BlockReader;
use crate::damage::{BlockDamage, LostRow};
use crate::deletion_bitmap::DeletionBitmap;
use crate::indexed_file::IndexedFile;
use crate::row_key::RowKey;

/// All rows at one moment. A clone is cheap, and later changes do not affect it.
#[derive(Debug, Clone, Default)]
pub struct Contents {
    /// Files to which no row is added.
    pub closed: Arc<Vec<IndexedFile>>,
    /// The file to which rows are added.
    pub(crate) active: Option<IndexedFile>,
    /// The newest rows: too few for a block, they wait in memory for the next write to the active
    /// file.
    pub(crate) buffer: Arc<Vec<u8>>,
    pub(crate) buffered_rows: u32,
}

/// A group of rows that are read together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BlockLocation {
    /// A block of a file. `file` is an index into the closed files; the active file comes after
    /// them.
    Block { file: usize, block: usize },
    /// The rows in memory.
    Buffer,
    /// After the last row.
    End,
}

/// The rows of a block or of the buffer.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BlockRows<'r> {
    rows: &'r [u8],
    /// The number that the first of the rows has in its file.
    first_row: u32,
    deleted: Option<&'r DeletionBitmap>,
    damage: Option<&'r BlockDamage>,
}

impl<'r> BlockRows<'r> {
    /// Fails if the value of a row is lost.
    pub(crate) fn check(self, key: &[u8]) -> Result<(), Error> {
        self.damage.map_or(Ok(()), |damage| damage.check(key))
    }

    /// The rows that are not deleted.
    pub(crate) fn live(self) -> impl Iterator<Item = Row<'r>> {
        let rows = (self.first_row..).zip(Rows::new(self.rows));
        let is_live = move |number| self.deleted.is_none_or(|deleted| !deleted.contains(number));
        rows.filter(move |(number, _)| is_live(*number)).map(|(_, row)| row)
    }
}

/// The location and length of a row.
#[derive(Debug, Clone, Copy)]
pub struct RowLocation {
    /// The number of its file.
    pub(crate) file: u64,
    /// The index of its file, which only a rewrite changes.
    file_index: usize,
    /// The row's number in the file.
    pub(crate) row: u32,
    /// The row's encoded length.
    pub(crate) len: usize,
}

impl Contents {
    /// The file at an index, where the active file comes after the closed ones.
    pub(crate) fn file(&self, index: usize) -> Option<&IndexedFile> {
        self.closed
            .get(index)
            .or_else(|| self.active.as_ref().filter(|_| index == self.closed.len()))
    }

    /// The closed files and the active one, in the order of their rows.
    pub fn files(&self) -> impl DoubleEndedIterator<Item = &IndexedFile> {
        self.closed.iter().chain(&self.active)
    }

    fn first_buffered_key(&self) -> Option<&[u8]> {
        Rows::first_key(&self.buffer)
    }

    /// The location of the row with this key, or of the first one after it.
    pub(crate) fn seek(&self, key: &[u8]) -> BlockLocation {
        if self.first_buffered_key().is_some_and(|first| first <= key) {
            return BlockLocation::Buffer;
        }
        let starts_before = |file: &IndexedFile| file.first_key().is_some_and(|first| first <= key);
        let active = self.active.as_ref().filter(|file| starts_before(file));
        if let Some(block) = active.and_then(|file| file.find_block(key)) {
            return BlockLocation::Block { file: self.closed.len(), block };
        }
        let file = self.closed.partition_point(starts_before).saturating_sub(1);
        self.normalize(file, self.file(file).and_then(|file| file.find_block(key)).unwrap_or(0))
    }

    /// The location after this one.
    pub(crate) fn next(&self, location: BlockLocation) -> BlockLocation {
        match location {
            BlockLocation::Block { file, block } => self.normalize(file, block + 1),
            BlockLocation::Buffer | BlockLocation::End => BlockLocation::End,
        }
    }

    /// The location of a block, or the next valid location if the file has no such block.
    fn normalize(&self, file: usize, block: usize) -> BlockLocation {
        let blocks = |file| self.file(file).map_or(0, |file| file.blocks.len());
        if block < blocks(file) {
            BlockLocation::Block { file, block }
        } else if blocks(file + 1) > 0 {
            BlockLocation::Block { file: file + 1, block: 0 }
        } else {
            BlockLocation::Buffer
        }
    }

    /// The value of a row in the buffer, unless it is deleted.
    pub(crate) fn buffered_value(&self, key: &[u8]) -> Option<&[u8]> {
        let (row, index) = find_row(&self.buffer, key)?;
        let is_deleted =
            self.active.as_ref().is_some_and(|file| file.deleted.contains(file.rows + index));
        (!is_deleted).then_some(row.value)
    }

    /// Reads the rows at a location; `None` at the end.
    pub(crate) fn rows<'r>(
        &'r self,
        location: BlockLocation,
        reader: &'r mut BlockReader,
    ) -> Result<Option<BlockRows<'r>>, Error> {
        let (file, (rows, damage), first_row) = match location {
            BlockLocation::Block { file, block } => {
                let Some(file) = self.file(file) else { return Ok(None) };
                (file, reader.read_or_rescue(file, block)?, file.blocks[block].first_row)
            }
            BlockLocation::Buffer => {
                let Some(active) = &self.active else { return Ok(None) };
                (active, (&self.buffer[..], None), active.rows)
            }
            BlockLocation::End => return Ok(None),
        };
        Ok(Some(BlockRows { rows, first_row, deleted: file.deletions(), damage }))
    }

    /// Finds the row with this key, whether it is deleted or not.
    pub(crate) fn find(
        &self,
        key: &[u8],
        reader: &mut BlockReader,
    ) -> Result<Option<RowLocation>, Error> {
        let location = self.seek(key);
        let (file_index, block) = match location {
            BlockLocation::Block { file, block } => (file, Some(block)),
            BlockLocation::Buffer | BlockLocation::End => (self.closed.len(), None),
        };
        let Some(indexed) = self.file(file_index) else { return Ok(None) };
        let file = indexed.file.number;
        if let Some((row, len)) = block.and_then(|block| indexed.only_row(block, key)) {
            return Ok(Some(RowLocation { file, file_index, row, len }));
        }
        let Some(BlockRows { rows, first_row, .. }) = self.rows(location, reader)? else {
            return Ok(None);
        };
        let found = find_row(rows, key);
        Ok(found.map(|(row, index)| {
            let len = row.encoded_len();
            RowLocation { file, file_index, row: first_row + index, len }
        }))
    }

    /// The last row that is not deleted.
    pub(crate) fn last(&self) -> Result<Option<(Bytes, Bytes)>, Error> {
        let mut reader = BlockReader::default();
        let blocks = (0..=self.closed.len()).rev().flat_map(|file| {
            let blocks = self.file(file).map_or(0, |file| file.blocks.len());
            (0..blocks).rev().map(move |block| BlockLocation::Block { file, block })
        });
        for location in std::iter::once(BlockLocation::Buffer).chain(blocks) {
            let rows = self.rows(location, &mut reader)?;
            if let Some(rows) = rows
                && let Some(Row { key, value }) = rows.live().last()
            {
                rows.check(key)?;
                return Ok(Some((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))));
            }
        }
        Ok(None)
    }

    /// The key of the last row, whether it is deleted or not; `None` if it is unreadable.
    pub(crate) fn newest_key(&self) -> Result<Option<RowKey>, Error> {
        let last_block = |(index, file): (usize, &IndexedFile)| {
            let block = file.blocks.len().checked_sub(1)?;
            Some(BlockLocation::Block { file: index, block })
        };
        let location = match self.buffer.is_empty() {
            true => self.files().enumerate().filter_map(last_block).last(),
            false => Some(BlockLocation::Buffer),
        };
        let mut reader = BlockReader::default();
        let Some(location) = location else { return Ok(None) };
        let rows = match self.rows(location, &mut reader) {
            Err(Error::Damaged { .. }) => None,
            rows => rows?,
        };
        let newest = rows.and_then(|rows| Rows::new(rows.rows).last());
        Ok(newest.and_then(|row| RowKey::new(row.key)))
    }

    /// Marks rows as deleted. Rows of the same file must be neighbours in `rows`.
    pub(crate) fn mark_deleted(&mut self, rows: &[RowLocation]) {
        for rows in rows.chunk_by(|a, b| a.file == b.file) {
            let RowLocation { file: number, file_index, .. } = rows[0];
            let file = match file_index < self.closed.len() {
                true => Arc::make_mut(&mut self.closed).get_mut(file_index),
                false => self.active.as_mut(),
            };
            let file = file.filter(|file| file.file.number == number);
            let file = file.expect("no file is rewritten under the lock for deletions");
            let deleted = Arc::make_mut(&mut file.deleted);
            rows.iter().for_each(|row| deleted.insert(row.row, row.len));
        }
    }

    /// Drops the files that have no row from `first` to `last`.
    pub fn retain(&mut self, first: &[u8], last: &[u8]) {
        let [first, last] = [first, last].map(|key| match self.seek(key) {
            BlockLocation::Block { file, .. } => file,
            BlockLocation::Buffer | BlockLocation::End => self.closed.len(),
        });
        let closed = Arc::new(self.closed.iter().take(last + 1).skip(first).cloned().collect());
        if last < self.closed.len() {
            *self = Contents::default();
        }
        self.closed = closed;
    }

    /// The error of the first block that is known to have lost a live row.
    pub fn first_loss(&self) -> Option<Error> {
        self.files().flat_map(IndexedFile::losses).next().map(|(_, damage)| damage.error)
    }

    /// The live rows that are known to be lost, in key order, as far as their keys are known.
    pub fn lost_rows(&self) -> Vec<LostRow> {
        let files = self.files().flat_map(|file| {
            let rows = file.losses().into_iter().flat_map(|(_, damage)| damage.lost).flatten();
            rows.filter(|row| !file.deleted.contains(row.number))
        });
        files.collect()
    }

    /// Reads the lost rows again, since a disk may fail only for a while.
    pub fn recheck_losses(&self) {
        for file in self.files() {
            for (block, damage) in file.losses() {
                drop(file.rescue(block, damage.error));
            }
        }
    }

    /// Whether a file has damage that a rewrite would leave behind, as no live row is lost.
    pub fn is_repairable(&self) -> bool {
        self.files().any(IndexedFile::is_repairable)
    }

    /// Sets whether no other member has a copy of these files. Only then is a damaged block
    /// recovered in the less reliable ways: by correcting a bit, or from its unverified bytes.
    pub fn set_only_copy(&self, is_only_copy: bool) {
        self.files().for_each(|file| file.file.damage.lock().is_only_copy = is_only_copy);
    }

    /// The length of all rows in bytes, and that of the deleted ones among them.
    pub(crate) fn sizes(&self) -> (u64, u64) {
        let sizes = self.files().map(|file| (u64::from(file.bytes), file.deleted.bytes()));
        let buffered = (self.buffer.len() as u64, 0);
        sizes.chain([buffered]).fold((0, 0), |sum, size| (sum.0 + size.0, sum.1 + size.1))
    }
}
