//! The manifest of the revision files: which files there are, how long they are, and which of their
//! rows are deleted.
//!
//! It is stored in RocksDB, beside the tables. Only a flush writes it, together with all that was
//! committed to the tables, so that after a crash the files and the tables are of the same moment.
//! Anything in the directory that the manifest does not list is removed at the next start.
//!
//! Two counters guard this. Each change of revisions writes the first one, and each flush of this
//! crate both. If RocksDB ever flushed on its own, ahead of the revision files, the counters would
//! differ.

use rocksdb::{ColumnFamily, DB, IteratorMode, WriteBatch};

use super::appender::Appender;
use super::deletion_bitmap::DeletionBitmap;
use super::indexed_file::IndexedFile;

/// The first byte of a file's key. The file's number follows.
const FILE: u8 = 0x11;
/// The key of the number of changes so far.
const CHANGES: [u8; 1] = [0x12];
/// The key of the number of changes up to the last flush.
const FLUSHED_CHANGES: [u8; 1] = [0x13];

/// The manifest's entry for one file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct FileEntry {
    pub(super) number: u64,
    /// The valid length. Whatever follows in the file was written after the last flush.
    pub(super) bytes: u32,
    /// The number of rows in these bytes.
    pub(super) rows: u32,
    pub(super) deleted: DeletionBitmap,
}

#[derive(Debug, Default)]
pub(super) struct Manifest {
    pub(super) files: Vec<FileEntry>,
    pub(super) changes: u64,
    pub(super) flushed_changes: u64,
}

impl Manifest {
    /// Reads the manifest.
    ///
    /// # Errors
    /// `Some` is an error of RocksDB; `None` means that an entry cannot be decoded.
    pub(super) fn read(db: &DB, family: &ColumnFamily) -> Result<Manifest, Option<rocksdb::Error>> {
        let counter = |key| match db.get_pinned_cf(family, key)? {
            Some(bytes) => bytes.first_chunk().map(|bytes| u64::from_le_bytes(*bytes)).ok_or(None),
            None => Ok(0),
        };
        let (changes, flushed_changes) = (counter(CHANGES)?, counter(FLUSHED_CHANGES)?);
        let mut manifest = Manifest { files: Vec::new(), changes, flushed_changes };
        let rows = db.iterator_cf(family, IteratorMode::From(&[FILE], rocksdb::Direction::Forward));
        for row in rows {
            let (key, value) = row?;
            let [FILE, number @ ..] = &*key else { break };
            manifest.files.push(FileEntry::decode(number, &value).ok_or(None)?);
        }
        Ok(manifest)
    }
}

impl FileEntry {
    fn decode(number: &[u8], value: &[u8]) -> Option<FileEntry> {
        let (bytes, rest) = value.split_first_chunk()?;
        let (rows, deleted) = rest.split_first_chunk()?;
        let rows = u32::from_le_bytes(*rows);
        Some(FileEntry {
            number: u64::from_be_bytes(number.try_into().ok()?),
            bytes: u32::from_le_bytes(*bytes),
            rows,
            deleted: DeletionBitmap::decode(deleted).filter(|deleted| deleted.end() <= rows)?,
        })
    }
}

impl IndexedFile {
    fn encode_entry(&self) -> Vec<u8> {
        let mut value = [self.bytes, self.rows].map(u32::to_le_bytes).concat();
        self.deleted.encode(&mut value);
        value
    }
}

fn file_key(number: u64) -> [u8; 9] {
    let mut key = [FILE; 9];
    key[1..].copy_from_slice(&number.to_be_bytes());
    key
}

impl Appender {
    /// Adds the counter of changes to a write. Each write that belongs to a change of revisions
    /// needs it.
    pub(crate) fn put_change_counter(&self, write: &mut WriteBatch, family: &ColumnFamily) {
        write.put_cf(family, CHANGES, self.changes.to_le_bytes());
    }

    /// Adds what changed in the manifest since the last flush to the write of a flush. All rows
    /// must be in blocks.
    pub(crate) fn put_manifest(&mut self, write: &mut WriteBatch, family: &ColumnFamily) {
        let contents = self.contents();
        for file in contents.files().filter(|file| self.changed_files.contains(&file.file.number)) {
            write.put_cf(family, file_key(file.file.number), file.encode_entry());
        }
        for file in &self.obsolete_files {
            write.delete_cf(family, file_key(file.number));
        }
        self.changed_files.clear();
        write.put_cf(family, FLUSHED_CHANGES, self.changes.to_le_bytes());
        self.put_change_counter(write, family);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_encoded_entry_is_decoded() {
        let mut deleted = DeletionBitmap::default();
        deleted.insert(70, 9);
        let mut value = [5_u32, 71].map(u32::to_le_bytes).concat();
        deleted.encode(&mut value);
        let number = 7_u64.to_be_bytes();
        let decoded = FileEntry::decode(&number, &value);
        assert_eq!(decoded, Some(FileEntry { number: 7, bytes: 5, rows: 71, deleted }));
        assert_eq!(FileEntry::decode(&number[1..], &value), None);
        assert_eq!(FileEntry::decode(&number, &value[..value.len() - 1]), None);
        assert_eq!(FileEntry::decode(&number, &value[..3]), None);
        value[4] = 70;
        assert_eq!(
            FileEntry::decode(&number, &value),
            None,
            "a row beyond the last one is deleted"
        );
    }
}
