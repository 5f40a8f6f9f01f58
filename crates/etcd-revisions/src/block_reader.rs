//! Reads blocks from files, and reads ahead for scans.

use std::cell::Cell;
use std::ops::Range;

use etcd_disk::Error;

use crate::block::HEADER_LEN;
use crate::damage::BlockDamage;
use crate::indexed_file::IndexedFile;
use crate::rescue::Rescued;

/// The longest read, unless a single block is longer.
pub(crate) const READ_BYTES: u32 = 64 << 10;

/// Capacity that is kept for the thread's next read.
const KEPT_CAPACITY: usize = 256 << 10;

thread_local! {
    /// The lookups and scans of a thread share one buffer.
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Holds what it last read of one file.
#[derive(Debug, Default)]
pub(crate) struct BlockReader {
    /// The number of the file; zero if nothing was read yet.
    file: u64,
    /// The offset in the file at which `bytes` start.
    offset: u32,
    bytes: Vec<u8>,
    /// How many of `bytes` are valid.
    len: usize,
    /// The block that was read last.
    block: usize,
    /// How many bytes the last read from the file covered. Each read that continues a scan doubles
    /// it.
    readahead: u32,
    rescued: Option<Box<Rescued>>,
}

impl BlockReader {
    /// Calls `read` with a new reader, which has the buffer of this thread.
    pub(crate) fn with<T>(read: impl FnOnce(&mut BlockReader) -> T) -> T {
        let mut reader = BlockReader { bytes: BUFFER.take(), ..BlockReader::default() };
        let result = read(&mut reader);
        if reader.bytes.len() <= KEPT_CAPACITY {
            BUFFER.set(reader.bytes);
        }
        result
    }

    /// The rows of a block.
    pub(crate) fn read(&mut self, file: &IndexedFile, block: usize) -> Result<&[u8], Error> {
        Ok(&self.read_with_header(file, block)?[HEADER_LEN..])
    }

    /// The rows of a block, or what is left of them. The caller must check each row against the damage.
    pub(crate) fn read_or_rescue(
        &mut self,
        file: &IndexedFile,
        block: usize,
    ) -> Result<(&[u8], Option<&BlockDamage>), Error> {
        match self.load_verified(file, block) {
            Ok(range) => Ok((&self.bytes[range][HEADER_LEN..], None)),
            Err(error) => {
                let rescued = self.rescued.insert(Box::new(file.rescue(block, error)?));
                Ok((&rescued.rows, Some(&rescued.damage)))
            }
        }
    }

    /// A whole block, verified.
    pub(crate) fn read_with_header(
        &mut self,
        file: &IndexedFile,
        block: usize,
    ) -> Result<&[u8], Error> {
        self.load_verified(file, block).map(|range| &self.bytes[range])
    }

    /// Returns where the block is in the buffer.
    fn load_verified(&mut self, file: &IndexedFile, block: usize) -> Result<Range<usize>, Error> {
        let (start, end) = (file.blocks[block].offset, file.block_end(block));
        let is_same_file = self.file == file.file.number;
        let is_sequential = is_same_file && block == self.block + 1;
        let is_loaded =
            is_same_file && start >= self.offset && (end - self.offset) as usize <= self.len;
        if !is_loaded {
            // Compressed files get no readahead, because decompressing an unneeded block costs more
            // than a system call.
            self.readahead = if is_sequential && !file.file.is_compressed() {
                (self.readahead * 2).clamp(end - start, READ_BYTES.max(end - start))
            } else {
                end - start
            };
            let fits = |last: &usize| file.block_end(*last) - start <= self.readahead;
            let last = (block + 1..file.blocks.len()).take_while(fits).last().unwrap_or(block);
            self.load(file, block, last)?;
        }
        self.block = block;
        let at = (start - self.offset) as usize;
        let range = at..at + (end - start) as usize;
        file.file.verify_block(&self.bytes[range.clone()], start).map(|_| range)
    }

    /// Reads the blocks from `first` to `last` into the buffer, or only the first if another is unreadable.
    pub(crate) fn load(
        &mut self,
        file: &IndexedFile,
        first: usize,
        last: usize,
    ) -> Result<(), Error> {
        let start = file.blocks[first].offset;
        let len = (file.block_end(last) - start) as usize;
        if self.bytes.len() < len {
            self.bytes.resize(len, 0);
        }
        // A failed read may have overwritten a part of the buffer.
        (self.file, self.len) = (0, 0);
        match file.file.read(&mut self.bytes[..len], start) {
            Err(error) if error.is_damage() && last > first => {
                return self.load(file, first, first);
            }
            read => read?,
        }
        (self.file, self.offset, self.len) = (file.file.number, start, len);
        Ok(())
    }
}
