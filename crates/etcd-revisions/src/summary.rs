//! Summaries of rows: writes them to index files, and scans them in place of the values.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Buf;
use etcd_disk::Error;

use crate::block::{Row, Rows};
use crate::block_reader::BlockReader;
use crate::compressed::len_of;
use crate::contents::{BlockLocation, Contents};
use crate::crc_combine;
use crate::file_names::FileKind;
use crate::index_file::{EntryWriter, Index, IndexPart};
use crate::indexed_file::IndexedFile;
use crate::row_file::Coverage;

/// Appends the summary of a value to a buffer: the part that is needed at a start. Readers get
/// either the summary or the whole value, so both must have the same encoding.
pub type Summarizer = fn(value: &[u8], summary: &mut Vec<u8>);

/// A row of revisions whose value need not have been read.
#[derive(Debug, Clone, Copy)]
pub struct RowSummary<'r> {
    /// The key of the row.
    pub key: &'r [u8],
    /// The summary of the value, or the whole value.
    pub summary: &'r [u8],
    /// The length of the whole value in bytes.
    pub value_len: u32,
    /// The CRC-32C of key and value; `None` if `summary` is the value.
    checksum: Option<u32>,
    is_lost: bool,
}

impl<'r> RowSummary<'r> {
    /// A row with its whole value.
    pub fn whole(key: &'r [u8], value: &'r [u8]) -> RowSummary<'r> {
        RowSummary { key, summary: value, value_len: len_of(value), checksum: None, is_lost: false }
    }

    /// The CRC-32C of the whole value; `None` if the value was read, and is damaged.
    pub fn value_crc(&self) -> Option<u32> {
        (!self.is_lost).then(|| match self.checksum {
            // Combining adds without carries, so a second time it takes the key out again.
            Some(both) => crc_combine::combine(crc32c::crc32c(self.key), both, self.value_len),
            None => crc32c::crc32c(self.summary),
        })
    }

    /// Continues a CRC-32C with the key and the whole value.
    pub fn append_to_crc(&self, crc: u32) -> u32 {
        match self.checksum {
            Some(own) => crc_combine::combine(crc, own, len_of(self.key) + self.value_len),
            None => crc32c::crc32c_append(crc32c::crc32c_append(crc, self.key), self.summary),
        }
    }
}

impl IndexedFile {
    /// Whether the index file lacks blocks, none of which is known to be damaged.
    pub fn can_extend_index(&self) -> bool {
        let first = self.block_from(self.file.coverage().bytes);
        first < self.blocks.len() && self.file.damage.lock().blocks.range(first..).next().is_none()
    }

    /// Reads the rows that the index file lacks, and returns its next part; `None` if it is complete.
    pub fn build_index(&self, summarize: Summarizer) -> Result<Option<IndexPart>, Error> {
        let before = self.file.coverage();
        let first = self.block_from(before.bytes);
        if first == self.blocks.len() {
            return Ok(None);
        }
        let (mut reader, mut entries) = (BlockReader::default(), EntryWriter::new());
        let mut entry = Vec::new();
        for block in first..self.blocks.len() {
            for Row { key, value } in Rows::new(reader.read(self, block)?) {
                entry.clear();
                entry.extend(len_of(value).to_le_bytes());
                entry.extend(RowSummary::whole(key, value).append_to_crc(0).to_le_bytes());
                summarize(value, &mut entry);
                entries.add(key, &entry);
            }
        }
        self.index_file().encode(before, &self.blocks[first..], entries).map(Some)
    }

    /// Stores the result of [`IndexedFile::build_index`]. Calls for one file must not overlap.
    pub fn write_index(&self, part: &IndexPart) -> Result<(), Error> {
        self.index_file().append(part)
    }

    /// Reads the index file. If it has lost a part, it is marked as missing, and so written again.
    fn read_index(&self) -> Index {
        let expected = self.file.coverage().bytes.min(self.bytes);
        let index = if expected > 0 { self.index_file().read() } else { Index::default() };
        if index.coverage.bytes < expected {
            self.file.set_coverage(Coverage::default());
        }
        index
    }

    /// Reads all that is on disk, and records the damage.
    pub fn verify(&self) -> Result<(), Error> {
        let record = |block, error: Error| match self.rescue(block, error) {
            Ok(_) | Err(Error::Damaged { .. }) => Ok(()),
            Err(error) => Err(error),
        };
        // Opened anew, so that nothing comes from memory, and nothing stays there.
        let file = self.file.reopen().map(Arc::new);
        let file = file.or_else(|error| record(0, error).map(|()| self.file.clone()))?;
        file.verify_form().or_else(|error| record(0, error))?;
        let (copy, mut reader) = (IndexedFile { file, ..self.clone() }, BlockReader::default());
        for block in 0..copy.blocks.len() {
            reader.read(&copy, block).map(drop).or_else(|error| record(block, error))?;
        }
        self.read_index();
        Ok(())
    }
}

impl Contents {
    /// Passes the live rows of the file at `index` to `visit`, until it breaks. The index after the
    /// closed files stands for all newer rows.
    pub fn scan_summaries(
        &self,
        index: usize,
        mut visit: impl FnMut(RowSummary<'_>) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        let Some(file) = self.closed.get(index) else {
            let newer = Contents { closed: Arc::default(), ..self.clone() };
            return newer.scan_values(newer.seek(&[]), visit);
        };
        let (entries, mut flow) = (file.read_index(), ControlFlow::Continue(()));
        let visited = entries.visit_rows(|number, Row { key, value: mut summary }| {
            if number < file.rows && !file.deleted.contains(number) {
                let value_len = summary.try_get_u32_le().ok()?;
                let checksum = Some(summary.try_get_u32_le().ok()?);
                flow = visit(RowSummary { key, summary, value_len, checksum, is_lost: false });
            }
            Some(flow)
        });
        visited.ok_or_else(|| {
            Error::damaged(&file.file.path_of(FileKind::Index), "an entry is unreadable")
        })?;
        let block = file.block_from(entries.coverage.bytes);
        if flow.is_break() || block == file.blocks.len() {
            return Ok(());
        }
        let alone = Contents { closed: vec![file.clone()].into(), ..Contents::default() };
        alone.scan_values(BlockLocation::Block { file: 0, block }, visit)
    }

    /// The damaged value of a lost row stands in for its summary.
    fn scan_values(
        &self,
        mut location: BlockLocation,
        mut visit: impl FnMut(RowSummary<'_>) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        BlockReader::with(|reader| {
            while let Some(rows) = self.rows(location, reader)?
                && rows.live().all(|Row { key, value }| {
                    let is_lost = rows.check(key).is_err();
                    visit(RowSummary { is_lost, ..RowSummary::whole(key, value) }).is_continue()
                })
            {
                location = self.next(location);
            }
            Ok(())
        })
    }
}
