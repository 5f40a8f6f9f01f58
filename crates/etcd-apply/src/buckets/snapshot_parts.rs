//! A snapshot file that is made part by part.

use std::io::Write;

use etcd_bolt::{Layout, PartialFile};
use etcd_storage::{FrozenView, Storage};

use super::history_row::HistoryRow;
use super::key_pages::KeyPages;
use super::{Buckets, Cursor};
use crate::Error;

/// The state at one moment as a bbolt file. It holds no thread between two parts, however long the receiver takes. The
/// storage keeps replaced data until it is dropped.
#[derive(Debug)]
pub struct SnapshotParts {
    view: FrozenView,
    layout: Layout,
    key_pages: KeyPages,
    storage_version: Option<String>,
    history: Option<HistoryRow>,
    file: PartialFile,
    cursor: Cursor,
}

impl SnapshotParts {
    /// Measures the current state. Blocks on the storage.
    ///
    /// # Errors
    /// Fails if the storage cannot be read.
    pub fn measure(storage: &Storage, history: Option<HistoryRow>) -> Result<SnapshotParts, Error> {
        let view = storage.freeze();
        let buckets = Buckets { history, ..Buckets::of(view.view())? };
        let layout = buckets.measure()?;
        let Buckets { key_pages, storage_version, .. } = buckets;
        let key_pages = key_pages.into_inner().unwrap_or_default();
        let (file, cursor) = (PartialFile::new(layout), Cursor::default());
        Ok(SnapshotParts { view, layout, key_pages, storage_version, history, file, cursor })
    }

    /// The size of the file.
    pub fn byte_size(&self) -> u64 {
        self.layout.byte_size()
    }

    /// See [`Buckets::longest_record_bytes`].
    pub fn longest_record_bytes(&self) -> usize {
        self.key_pages.longest_value_bytes
    }

    /// See [`Buckets::storage_version`].
    pub fn storage_version(&self) -> Option<&str> {
        self.storage_version.as_deref()
    }

    /// Writes the next part: about `bytes`, and at most one long record more. Returns whether that was the last.
    ///
    /// # Errors
    /// As [`Buckets::write`].
    pub fn write_next(&mut self, bytes: usize, sink: &mut dyn Write) -> Result<bool, Error> {
        let buckets = Buckets {
            key_pages: self.key_pages.into(),
            history: self.history,
            ..Buckets::of(self.view.view())?
        };
        self.file.write(sink, |writer| buckets.write_part(&mut self.cursor, bytes, writer))
    }
}
