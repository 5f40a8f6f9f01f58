//! The manifest of the revision files: which files there are, how long they are, and which of their
//! rows are deleted.
//!
//! It is stored in RocksDB, beside the tables. Only a flush writes it, together with all that was
//! committed to the tables, so that after a crash the files and the tables are of the same moment.
//! Anything in the directory that the manifest does not list is removed at the next start.
//!
//! Two counters guard this. Each change of revisions writes the first one, and each flush of
//! etcd-storage both. If RocksDB ever flushed on its own, ahead of the revision files, the counters
//! would differ.

use std::path::Path;

use etcd_disk::Error;

use crate::appender::Appender;
use crate::deletion_bitmap::DeletionBitmap;
use crate::indexed_file::IndexedFile;

/// The first byte of a file's key. The file's number follows.
const FILE: u8 = 0x11;
/// The key of the number of changes so far.
const CHANGES: [u8; 1] = [0x12];
/// The key of the number of changes up to the last flush.
const FLUSHED_CHANGES: [u8; 1] = [0x13];

/// The manifest's entry for one file.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FileEntry {
    pub(crate) number: u64,
    /// The valid length. Whatever follows in the file was written after the last flush.
    pub(crate) bytes: u32,
    /// The number of rows in these bytes.
    pub(crate) rows: u32,
    pub(crate) deleted: DeletionBitmap,
}

/// The revision files as the last flush left them. Its keys begin with the bytes `0x11` to `0x13`.
#[derive(Debug, Default)]
pub struct Manifest {
    pub(crate) files: Vec<FileEntry>,
    pub(crate) changes: u64,
    pub(crate) flushed_changes: u64,
}

impl Manifest {
    /// Reads the manifest of the files in `directory`. `get` returns the value of a key, and
    /// `rows_from` the keys and values from a key on, in key order.
    ///
    /// # Errors
    /// Those of `get` and the rows, or `Damaged` if an entry cannot be decoded.
    pub fn read<I: Iterator<Item = Result<(Box<[u8]>, Box<[u8]>), Error>>>(
        directory: &Path,
        get: impl Fn(&[u8]) -> Result<Option<Vec<u8>>, Error>,
        rows_from: impl FnOnce(&[u8]) -> I,
    ) -> Result<Manifest, Error> {
        let unreadable =
            || Error::damaged(directory, "the manifest of its revision files is unreadable");
        let counter = |key: &[u8]| match get(key)? {
            Some(bytes) => {
                bytes.first_chunk().copied().map(u64::from_le_bytes).ok_or_else(unreadable)
            }
            None => Ok(0),
        };
        let changes = counter(&CHANGES)?;
        let flushed_changes = counter(&FLUSHED_CHANGES)?;
        let mut manifest = Manifest { files: Vec::new(), changes, flushed_changes };
        for row in rows_from(&[FILE]) {
            let (key, value) = row?;
            let [FILE, number @ ..] = &*key else { break };
            manifest.files.push(FileEntry::decode(number, &value).ok_or_else(unreadable)?);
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
    /// Passes the key and the value of the counter of changes to `put`. Each write that belongs to a
    /// change of revisions needs it.
    pub fn put_change_counter(&self, put: impl FnOnce(&[u8], &[u8])) {
        put(&CHANGES, &self.changes.to_le_bytes());
    }

    /// Passes what changed in the manifest since the last flush to `write`: each key with its value,
    /// or with `None` if it is deleted. All rows must be in blocks.
    pub fn put_manifest(&mut self, mut write: impl FnMut(&[u8], Option<&[u8]>)) {
        let contents = self.contents();
        for file in contents.files().filter(|file| self.changed_files.contains(&file.file.number)) {
            write(&file_key(file.file.number), Some(&file.encode_entry()));
        }
        for file in &self.obsolete_files {
            write(&file_key(file.number), None);
        }
        self.changed_files.clear();
        write(&FLUSHED_CHANGES, Some(&self.changes.to_le_bytes()));
        self.put_change_counter(|key, value| write(key, Some(value)));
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
