//! The index file of a closed revision file: what a start needs of it, without the values.
//!
//! It holds nothing that the revision file does not, and is not synced. If it is missing, damaged or
//! that of another file, the revision file is read instead.
//!
//! There are two sections, one for the blocks and one for the rows. A section is a CRC-32C, a length,
//! and chunks. The checksum also covers the number, the length, the row count and the first block's
//! header of the revision file. A chunk is its length before and after compression, and a zstd frame
//! of entries, which are encoded like rows:
//!
//! | section | key | value |
//! |---|---|---|
//! | blocks | the block's first key | its distance from the block before it, in bytes and in rows |
//! | rows | the row's key | the length of its value, the CRC-32C of key and value, the summary |

use std::fs::File;
use std::io::{Read, Seek, Write};
use std::ops::ControlFlow;

use bytes::Buf;

use super::block::{BlockHandle, Row, Rows, push_row};
use super::compressed::{Compressor, decompress, len_of};
use super::file_names::{self, FileKind};
use super::row_file::RowFile;
use super::row_key::RowKey;
use crate::Error;

/// A chunk is finished once its entries have this many bytes.
const CHUNK_BYTES: usize = 128 << 10;

/// Another format of a section needs another number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Section {
    Blocks = 1,
    Rows = 2,
}

/// The index file for the first `bytes` and `rows` of a revision file.
pub(super) struct IndexFile<'f> {
    pub(super) file: &'f RowFile,
    pub(super) bytes: u32,
    pub(super) rows: u32,
}

impl IndexFile<'_> {
    /// The block index; `None` if the file is not usable.
    pub(super) fn read_blocks(&self) -> Option<Vec<BlockHandle>> {
        let (mut blocks, mut offset, mut first_row) = (Vec::new(), 0_u32, 0_u32);
        let read = self.read(Section::Blocks)?.visit(|Row { key, mut value }| {
            offset = offset.checked_add(value.try_get_u32_le().ok()?)?;
            first_row = first_row.checked_add(value.try_get_u32_le().ok()?)?;
            blocks.push(BlockHandle { first_key: RowKey::new(key)?, offset, first_row });
            Some(ControlFlow::Continue(()))
        });
        blocks.shrink_to_fit();
        read.map(|()| blocks)
    }

    /// The entries of all rows, deleted ones included; `None` if the file is not usable.
    pub(super) fn read_rows(&self) -> Option<Entries> {
        self.read(Section::Rows)
    }

    fn read(&self, section: Section) -> Option<Entries> {
        let mut file = File::open(self.file.path_of(FileKind::Index)).ok()?;
        let mut header = [0; 8];
        // A start needs both sections, and one long read is faster than several short ones.
        let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::WillNeed);
        file.read_exact(&mut header).ok()?;
        if section == Section::Rows {
            file.seek_relative(i64::from((&header[4..]).get_u32_le())).ok()?;
            file.read_exact(&mut header).ok()?;
        }
        let (checksum, len) = ((&header[..4]).get_u32_le(), (&header[4..]).get_u32_le());
        if u64::from(len) > file.metadata().ok()?.len() {
            return None;
        }
        let mut chunks = vec![0; len as usize];
        file.read_exact(&mut chunks).ok()?;
        (self.checksum(section, &chunks).ok()? == checksum).then_some(Entries(chunks))
    }

    /// The contents of the index file.
    pub(super) fn encode(
        &self,
        blocks: &[BlockHandle],
        rows: EntryWriter,
    ) -> Result<Vec<u8>, Error> {
        let (mut entries, mut before) = (EntryWriter::new(), (0, 0));
        for block in blocks {
            let distances = [block.offset - before.0, block.first_row - before.1];
            entries.add(block.first_key.as_bytes(), distances.map(u32::to_le_bytes).as_flattened());
            before = (block.offset, block.first_row);
        }
        let mut bytes = Vec::new();
        for (section, mut entries) in [(Section::Blocks, entries), (Section::Rows, rows)] {
            entries.finish_chunk();
            bytes.extend(self.checksum(section, &entries.chunks)?.to_le_bytes());
            bytes.extend(len_of(&entries.chunks).to_le_bytes());
            bytes.append(&mut entries.chunks);
        }
        Ok(bytes)
    }

    pub(super) fn write(&self, encoded: &[u8]) -> Result<(), Error> {
        let path = self.file.path_of(FileKind::Index);
        // A checkpoint may have a link to an earlier one, which must not change.
        file_names::remove(&path);
        File::create_new(&path).and_then(|mut file| file.write_all(encoded)).map_err(|error| {
            file_names::remove(&path);
            Error::from_io(&path, &error)
        })
    }

    fn checksum(&self, section: Section, chunks: &[u8]) -> Result<u32, Error> {
        let numbers = [section as u64, self.file.number, self.bytes.into(), self.rows.into()];
        let (numbers, header) = (numbers.map(u64::to_le_bytes), self.file.first_header()?);
        Ok([numbers.as_flattened(), &header, chunks].into_iter().fold(0, crc32c::crc32c_append))
    }
}

/// The chunks of a section whose checksum is right.
pub(super) struct Entries(Vec<u8>);

impl Entries {
    /// Passes the entries to `visit` until it breaks. `None` means that one cannot be decoded.
    pub(super) fn visit(
        &self,
        mut visit: impl FnMut(Row<'_>) -> Option<ControlFlow<()>>,
    ) -> Option<()> {
        let (mut left, mut entries) = (&self.0[..], Vec::new());
        while !left.is_empty() {
            entries.resize(left.try_get_u32_le().ok()? as usize, 0);
            let len = left.try_get_u32_le().ok()? as usize;
            decompress(left.split_off(..len)?, &[], &mut entries)?;
            for entry in Rows::new(&entries) {
                if visit(entry)?.is_break() {
                    return Some(());
                }
            }
        }
        Some(())
    }
}

/// Packs the entries of a section into chunks.
pub(super) struct EntryWriter {
    compressor: Compressor,
    chunks: Vec<u8>,
    unfinished: Vec<u8>,
}

impl EntryWriter {
    pub(super) fn new() -> EntryWriter {
        let compressor = Compressor::new(Vec::new());
        EntryWriter { compressor, chunks: Vec::new(), unfinished: Vec::new() }
    }

    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        if self.unfinished.len() >= CHUNK_BYTES {
            self.finish_chunk();
        }
        push_row(&mut self.unfinished, key, value);
    }

    fn finish_chunk(&mut self) {
        let frame = self.compressor.compress(&self.unfinished);
        self.chunks.extend(len_of(&self.unfinished).to_le_bytes());
        self.chunks.extend(len_of(frame).to_le_bytes());
        self.chunks.extend_from_slice(frame);
        self.unfinished.clear();
    }
}
