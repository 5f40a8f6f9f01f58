//! The index file of a revision file: what a start needs of it without the values, and a checksum
//! for each row, which limits damage to the rows that it touches.
//!
//! It holds nothing that the revision file does not, and is not synced. Where it is missing, damaged or
//! that of another file, the revision file is read instead.
//!
//! It grows with the revision file, by one part for each run of blocks. A part is a section for the
//! blocks, one for the rows, and a [`Footer`]. A file of format 2 has one part without a footer.
//! A section is a CRC-32C, a length, and chunks. A chunk is its length before and after
//! compression, and a zstd frame of entries, which are encoded like rows:
//!
//! | section | key | value |
//! |---|---|---|
//! | blocks | the block's first key | its distance from the part's block before it, in bytes and in rows |
//! | rows | the row's key | the length of its value, the CRC-32C of key and value, the summary |

use std::fs::{self, File};
use std::ops::ControlFlow;
use std::os::unix::fs::FileExt as _;

use bytes::{Buf, Bytes};
use etcd_disk::Error;

use crate::block::{self, BlockHandle, BlockHeader, Row, Rows, push_row};
use crate::compressed::{Compressor, decompress, len_of};
use crate::file_names::{self, FileKind};
use crate::row_file::{Coverage, RowFile};
use crate::row_key::RowKey;

/// A chunk is finished once its entries have this many bytes.
const CHUNK_BYTES: usize = 128 << 10;

/// The index file for the first `bytes` and `rows` of a revision file.
pub(crate) struct IndexFile<'f> {
    pub(crate) file: &'f RowFile,
    pub(crate) bytes: u32,
    pub(crate) rows: u32,
}

/// The valid parts at the start of an index file. After a crash the last one may cover rows that the
/// revision file no longer has.
#[derive(Default)]
pub(crate) struct Index {
    pub(crate) coverage: Coverage,
    /// The chunks of each part's sections.
    blocks: Vec<Bytes>,
    rows: Vec<Bytes>,
}

/// A part that is ready to be appended.
pub struct IndexPart {
    before: Coverage,
    after: Coverage,
    /// The bytes by which the index file grows.
    pub encoded: Vec<u8>,
}

/// The kind of a section. If its format changes, it must get a new number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Section {
    Blocks = 1,
    Rows = 2,
}

/// What a part covers of the revision file. The checksums of the sections include all but `start`.
struct Footer {
    start: u32,
    /// The length and the row count of the revision file at the end of the part.
    bytes: u32,
    rows: u32,
    /// The header of its first block, whose checksum tells it from other files with its number.
    first_header: [u8; block::HEADER_LEN],
}

impl IndexFile<'_> {
    /// Reads parts until they cover the revision file, or one is not usable.
    pub(crate) fn read(&self) -> Index {
        let path = self.file.path_of(FileKind::Index);
        let mut left = Bytes::from(fs::read(path).unwrap_or_default());
        let (len, mut index) = (left.len(), Index::default());
        while index.coverage.bytes < self.bytes
            && let Some((blocks, rows, footer)) = self.read_part(&mut left)
            && footer.start == index.coverage.bytes
            && (footer.start > 0 || self.may_begin_with(footer.first_header))
        {
            let index_len = (len - left.len()) as u64;
            index.coverage = Coverage { bytes: footer.bytes, rows: footer.rows, index_len };
            index.blocks.push(blocks);
            index.rows.push(rows);
        }
        index
    }

    /// The blocks that the index file covers; none if it does not fit the revision file.
    pub(crate) fn read_blocks(&self) -> (Vec<BlockHandle>, Coverage) {
        let index = self.read();
        let Some(mut blocks) = index.blocks() else { return Default::default() };
        let kept = blocks.partition_point(|block| block.offset < self.bytes);
        let Coverage { bytes, rows, .. } = index.coverage;
        let end = blocks.get(kept).map_or((bytes, rows), |next| (next.offset, next.first_row));
        if bytes >= self.bytes && end != (self.bytes, self.rows) {
            return Default::default();
        }
        blocks.truncate(kept);
        blocks.shrink_to_fit();
        (blocks, index.coverage)
    }

    fn read_part(&self, left: &mut Bytes) -> Option<(Bytes, Bytes, Footer)> {
        let mut section = || {
            let (checksum, len) = (left.try_get_u32_le().ok()?, left.try_get_u32_le().ok()?);
            (len as usize <= left.len()).then(|| (checksum, left.split_to(len as usize)))
        };
        let (blocks, rows) = (section()?, section()?);
        let footer = if left.is_empty() { self.footer(0).ok()? } else { Footer::decode(left)? };
        let is_valid = blocks.0 == self.checksum(Section::Blocks, &footer, &blocks.1)
            && rows.0 == self.checksum(Section::Rows, &footer, &rows.1);
        is_valid.then_some((blocks.1, rows.1, footer))
    }

    /// Whether the revision file starts with this header, or with a damaged block.
    fn may_begin_with(&self, expected: [u8; block::HEADER_LEN]) -> bool {
        let Ok(found) = self.file.first_header() else { return true };
        if found == expected {
            return true;
        }
        let len = BlockHeader::decode(&found).len.min(self.bytes) as usize;
        let mut first = vec![0; block::HEADER_LEN + len];
        self.file.read(&mut first, 0).is_err() || self.file.verify_block(&first, 0).is_err()
    }

    /// Encodes the part for the `blocks` that follow what is covered `before`.
    pub(crate) fn encode(
        &self,
        before: Coverage,
        blocks: &[BlockHandle],
        rows: EntryWriter,
    ) -> Result<IndexPart, Error> {
        let (mut entries, mut last) = (EntryWriter::new(), (0, 0));
        for block in blocks {
            let distances = [block.offset - last.0, block.first_row - last.1];
            entries.add(block.first_key.as_bytes(), distances.map(u32::to_le_bytes).as_flattened());
            last = (block.offset, block.first_row);
        }
        let (footer, mut encoded) = (self.footer(before.bytes)?, Vec::new());
        for (section, mut entries) in [(Section::Blocks, entries), (Section::Rows, rows)] {
            entries.finish_chunk();
            encoded.extend(self.checksum(section, &footer, &entries.chunks).to_le_bytes());
            encoded.extend(len_of(&entries.chunks).to_le_bytes());
            encoded.append(&mut entries.chunks);
        }
        footer.encode(&mut encoded);
        let index_len = before.index_len + encoded.len() as u64;
        let after = Coverage { bytes: self.bytes, rows: self.rows, index_len };
        Ok(IndexPart { before, after, encoded })
    }

    /// Appends a part, unless another was appended since it was encoded. Calls for one file must not
    /// overlap.
    pub(crate) fn append(&self, part: &IndexPart) -> Result<(), Error> {
        if self.file.coverage() != part.before {
            return Ok(());
        }
        let (path, is_first) = (self.file.path_of(FileKind::Index), part.before.bytes == 0);
        if is_first {
            // Do not overwrite an earlier index file: a checkpoint may have a hard link to it.
            file_names::remove(&path);
        }
        let file = File::options().write(true).create_new(is_first).open(&path);
        match file.and_then(|file| file.write_all_at(&part.encoded, part.before.index_len)) {
            Ok(()) => self.file.set_coverage(part.after),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && !is_first => {
                self.file.set_coverage(Coverage::default());
            }
            Err(error) => return Err(Error::from_io(&path, &error)),
        }
        Ok(())
    }

    fn footer(&self, start: u32) -> Result<Footer, Error> {
        let first_header = self.file.first_header()?;
        Ok(Footer { start, bytes: self.bytes, rows: self.rows, first_header })
    }

    fn checksum(&self, section: Section, footer: &Footer, chunks: &[u8]) -> u32 {
        let numbers = [section as u64, self.file.number, footer.bytes.into(), footer.rows.into()];
        let numbers = numbers.map(u64::to_le_bytes);
        let covered = [numbers.as_flattened(), &footer.first_header, chunks];
        covered.into_iter().fold(0, crc32c::crc32c_append)
    }
}

impl Footer {
    fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend([self.start, self.bytes, self.rows].map(u32::to_le_bytes).as_flattened());
        bytes.extend(self.first_header);
    }

    fn decode(left: &mut Bytes) -> Option<Footer> {
        let [start, bytes, rows] = [(); 3].map(|()| left.try_get_u32_le().ok());
        let mut first_header = [0; block::HEADER_LEN];
        left.try_copy_to_slice(&mut first_header).ok()?;
        Some(Footer { start: start?, bytes: bytes?, rows: rows?, first_header })
    }
}

impl Index {
    /// Passes the number and the entry of each row to `visit`, deleted ones included, until it breaks.
    /// `None` means that one cannot be decoded.
    pub(crate) fn visit_rows(
        &self,
        mut visit: impl FnMut(u32, Row<'_>) -> Option<ControlFlow<()>>,
    ) -> Option<()> {
        let mut numbers = 0..;
        for chunks in &self.rows {
            if visit_entries(chunks, |entry| visit(numbers.next()?, entry))?.is_break() {
                break;
            }
        }
        Some(())
    }

    fn blocks(&self) -> Option<Vec<BlockHandle>> {
        let mut blocks = Vec::new();
        for chunks in &self.blocks {
            let (mut offset, mut first_row) = (0_u32, 0_u32);
            let _ = visit_entries(chunks, |Row { key, mut value }| {
                offset = offset.checked_add(value.try_get_u32_le().ok()?)?;
                first_row = first_row.checked_add(value.try_get_u32_le().ok()?)?;
                blocks.push(BlockHandle { first_key: RowKey::new(key)?, offset, first_row });
                Some(ControlFlow::Continue(()))
            })?;
        }
        Some(blocks)
    }
}

fn visit_entries(
    mut chunks: &[u8],
    mut visit: impl FnMut(Row<'_>) -> Option<ControlFlow<()>>,
) -> Option<ControlFlow<()>> {
    let mut entries = Vec::new();
    while !chunks.is_empty() {
        entries.resize(chunks.try_get_u32_le().ok()? as usize, 0);
        let len = chunks.try_get_u32_le().ok()? as usize;
        decompress(chunks.split_off(..len)?, &[], &mut entries)?;
        for entry in Rows::new(&entries) {
            if visit(entry)?.is_break() {
                return Some(ControlFlow::Break(()));
            }
        }
    }
    Some(ControlFlow::Continue(()))
}

/// Packs the entries of a section into chunks.
pub(crate) struct EntryWriter {
    compressor: Compressor,
    chunks: Vec<u8>,
    unfinished: Vec<u8>,
}

impl EntryWriter {
    pub(crate) fn new() -> EntryWriter {
        let compressor = Compressor::new(Vec::new());
        EntryWriter { compressor, chunks: Vec::new(), unfinished: Vec::new() }
    }

    pub(crate) fn add(&mut self, key: &[u8], value: &[u8]) {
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
