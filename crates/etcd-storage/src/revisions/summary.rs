//! Summaries of rows: writes them to index files, and scans them in place of the values.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Buf;

use super::block::{Row, Rows};
use super::block_reader::BlockReader;
use super::compressed::len_of;
use super::contents::Contents;
use super::crc_combine;
use super::file_names::FileKind;
use super::index_file::EntryWriter;
use super::indexed_file::IndexedFile;
use crate::Error;

/// Appends the summary of a value to a buffer: the part that is needed at a start. Readers get
/// either the summary or the whole value, so both must have the same encoding.
pub type Summarizer = fn(value: &[u8], summary: &mut Vec<u8>);

/// A row of [`Table::Key`](crate::Table::Key) whose value need not have been read.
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
}

impl<'r> RowSummary<'r> {
    /// A row with its whole value.
    pub fn whole(key: &'r [u8], value: &'r [u8]) -> RowSummary<'r> {
        RowSummary { key, summary: value, value_len: len_of(value), checksum: None }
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
    /// Reads all rows, and returns the contents of the index file.
    pub(crate) fn build_index(&self, summarize: Summarizer) -> Result<Vec<u8>, Error> {
        let (mut reader, mut entries) = (BlockReader::default(), EntryWriter::new());
        let mut entry = Vec::new();
        for block in 0..self.blocks.len() {
            for Row { key, value } in Rows::new(reader.read(self, block)?) {
                entry.clear();
                entry.extend(len_of(value).to_le_bytes());
                entry.extend(RowSummary::whole(key, value).append_to_crc(0).to_le_bytes());
                summarize(value, &mut entry);
                entries.add(key, &entry);
            }
        }
        self.index_file().encode(&self.blocks, entries)
    }

    /// Stores the result of [`IndexedFile::build_index`].
    pub(crate) fn write_index(&self, encoded: &[u8]) -> Result<(), Error> {
        self.index_file().write(encoded).inspect(|()| self.file.set_has_index(true))
    }

    /// Reads all that is on disk, and records the damage. A damaged index file is marked as missing.
    pub(crate) fn verify(&self) -> Result<(), Error> {
        let record = |block, error: Error| match self.rescue(block, error) {
            Ok(_) | Err(Error::Damaged { .. }) => Ok(()),
            Err(error) => Err(error),
        };
        // Opened anew, so that nothing comes from memory, and nothing stays there.
        let file = self.file.reopen().map(Arc::new);
        let file = file.or_else(|error| record(0, error).map(|()| self.file.clone()))?;
        let (copy, mut reader) = (IndexedFile { file, ..self.clone() }, BlockReader::default());
        for block in 0..copy.blocks.len() {
            reader.read(&copy, block).map(drop).or_else(|error| record(block, error))?;
        }
        if copy.index_file().read_blocks().is_none() || copy.index_file().read_rows().is_none() {
            self.file.set_has_index(false);
        }
        Ok(())
    }
}

impl Contents {
    /// Passes the live rows of the file at `index` to `visit`, until it breaks. The index after the
    /// closed files stands for all newer rows.
    pub(crate) fn scan_summaries(
        &self,
        index: usize,
        mut visit: impl FnMut(RowSummary<'_>) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        // The damaged value of a lost row stands in for its summary.
        let mut scan_values = |contents: Contents| {
            BlockReader::with(|reader| {
                let mut location = contents.seek(&[]);
                while let Some(rows) = contents.rows(location, reader)?
                    && rows
                        .live()
                        .all(|row| visit(RowSummary::whole(row.key, row.value)).is_continue())
                {
                    location = contents.next(location);
                }
                Ok(())
            })
        };
        let Some(file) = self.closed.get(index) else {
            return scan_values(Contents { closed: Arc::default(), ..self.clone() });
        };
        let has_index = file.file.has_index();
        let Some(entries) = has_index.then(|| file.index_file().read_rows()).flatten() else {
            if has_index {
                file.file.set_has_index(false);
            }
            return scan_values(Contents {
                closed: vec![file.clone()].into(),
                ..Contents::default()
            });
        };
        let mut numbers = 0..file.rows;
        let visited = entries.visit(|Row { key, value: mut summary }| {
            if file.deleted.contains(numbers.next()?) {
                return Some(ControlFlow::Continue(()));
            }
            let value_len = summary.try_get_u32_le().ok()?;
            let checksum = Some(summary.try_get_u32_le().ok()?);
            Some(visit(RowSummary { key, summary, value_len, checksum }))
        });
        visited.ok_or_else(|| {
            Error::damaged(&file.file.path_of(FileKind::Index), "an entry is unreadable")
        })
    }
}
