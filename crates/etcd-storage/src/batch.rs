//! An atomic write of several changes.

use std::ops::Range;

use crc32c::{crc32c_append, crc32c_combine};
use etcd_revisions::{Deletions, RowKey, count_rows, push_row};
use rocksdb::{ColumnFamily, WriteBatch};

use crate::TableId;
use crate::sizes::ChangeCounts;

/// Changes that [`Storage::commit`](crate::Storage::commit) applies atomically: a crash leaves all
/// of them or none.
///
/// A later change of a key replaces an earlier one. [`Table::Key`](crate::Table::Key) has rules of
/// its own: the key of each put must be greater than all keys that were ever put there, and a
/// deletion affects only rows of earlier batches.
#[derive(Default)]
pub struct Batch {
    /// The encoded rows that are put into [`Table::Key`](crate::Table::Key).
    pub(crate) rows: Vec<u8>,
    /// Further such rows, which are not in memory. They are ordered by their places in `rows`.
    pub(crate) lazy_rows: Vec<LazyRows>,
    /// The rows that are deleted from [`Table::Key`](crate::Table::Key).
    pub(crate) deletions: Deletions,
    /// The changes of all other tables, in order. Most batches have few.
    pub(crate) other_changes: Vec<Change>,
    /// Counts `other_changes`.
    pub(crate) counts: ChangeCounts,
    /// The length of a key that is too long for [`Table::Key`](crate::Table::Key).
    pub(crate) invalid_key_len: Option<usize>,
    pub(crate) defers_reclaim: bool,
}

/// A place between two changes of a [`Batch`].
#[derive(Debug, Clone, Copy, Default)]
pub struct BatchPosition {
    row_bytes: usize,
    lazy_rows: usize,
    other_changes: usize,
}

/// Rows of [`Table::Key`](crate::Table::Key) that are made while they are committed.
pub(crate) struct LazyRows {
    /// They follow this many bytes of the batch's own rows.
    pub(crate) place: usize,
    pub(crate) parts: Box<dyn Iterator<Item = Batch> + Send + Sync>,
    count: usize,
    bytes: usize,
    crc: u32,
}

/// A change in RocksDB. Keys include the prefix of their table.
pub(crate) enum Change {
    Put(Vec<u8>, Vec<u8>),
    Delete(Vec<u8>),
    DeleteRange(Vec<u8>, Vec<u8>),
}

impl Change {
    fn byte_size(&self) -> usize {
        match self {
            Change::Put(row, value) => row.len() + value.len(),
            Change::Delete(row) => row.len(),
            Change::DeleteRange(start, end) => start.len() + end.len(),
        }
    }

    pub(crate) fn write(self, write: &mut WriteBatch, family: &ColumnFamily) {
        match self {
            Change::Put(row, value) => write.put_cf(family, row, value),
            Change::Delete(row) => write.delete_cf(family, row),
            Change::DeleteRange(start, end) => write.delete_range_cf(family, start, end),
        }
    }
}

impl std::fmt::Debug for Batch {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Batch")
            .field("rows", &self.revisions_since(BatchPosition::default()))
            .field("deletions", &self.deletions)
            .field("other_changes", &self.other_changes.len())
            .field("bytes", &self.byte_size())
            .finish()
    }
}

impl Batch {
    /// An empty batch.
    pub fn new() -> Batch {
        Batch::default()
    }

    /// An empty batch with capacity for `bytes` of rows of [`Table::Key`](crate::Table::Key).
    pub fn with_capacity(bytes: usize) -> Batch {
        Batch { rows: Vec::with_capacity(bytes), ..Batch::default() }
    }

    /// Sets `key` of `table` to `value`. Keys of [`Table::Key`](crate::Table::Key) have at most 23
    /// bytes; a batch with a longer one cannot be committed.
    pub fn put(&mut self, table: impl Into<TableId>, key: &[u8], value: &[u8]) {
        let table = table.into();
        if table.has_revisions() {
            if key.len() > RowKey::BYTES_MAX {
                self.invalid_key_len = Some(key.len());
                return;
            }
            push_row(&mut self.rows, key, value);
        } else {
            self.other_changes.push(Change::Put(table.row(key), value.to_vec()));
            self.counts.put(table, key, value);
        }
    }

    /// Adds the puts into [`Table::Key`](crate::Table::Key) that `parts` have, and keeps none of them in memory. It
    /// measures a clone of `parts` now, and the commit takes them one at a time. Both must yield the same rows.
    ///
    /// # Panics
    /// If a part has any other change.
    pub fn put_lazily(
        &mut self,
        parts: impl Iterator<Item = Batch> + Clone + Send + Sync + 'static,
    ) {
        let place = self.rows.len();
        let mut lazy =
            LazyRows { place, parts: Box::new(parts.clone()), count: 0, bytes: 0, crc: 0 };
        for part in parts {
            assert_eq!(part.byte_size(), part.rows.len(), "a part has only puts of revisions");
            self.invalid_key_len = self.invalid_key_len.or(part.invalid_key_len);
            lazy.count += count_rows(&part.rows);
            lazy.bytes += part.rows.len();
            lazy.crc = crc32c_append(lazy.crc, &part.rows);
        }
        self.lazy_rows.push(lazy);
    }

    /// Deletes `key` from `table`, if it exists.
    pub fn delete(&mut self, table: impl Into<TableId>, key: &[u8]) {
        let table = table.into();
        if table.has_revisions() {
            // A key that is too long was never put.
            self.deletions.keys.extend(RowKey::new(key));
        } else {
            self.other_changes.push(Change::Delete(table.row(key)));
            self.counts.delete(table);
        }
    }

    /// Deletes every key of `range`. An empty end means the end of the table. A range that ends
    /// before its start has no keys.
    pub fn delete_range(&mut self, table: impl Into<TableId>, range: Range<&[u8]>) {
        // RocksDB would fail this write and all later ones.
        if !range.end.is_empty() && range.end < range.start {
            return;
        }
        let table = table.into();
        if table.has_revisions() {
            self.deletions.ranges.push(range.start.to_vec()..range.end.to_vec());
        } else {
            let (start, end) = (table.row(range.start), table.range_end(range.end));
            self.other_changes.push(Change::DeleteRange(start, end));
        }
    }

    /// Leaves the space of the deleted rows to [`StorageInternals::reclaim`](crate::StorageInternals::reclaim), so that
    /// a series of deletions rewrites each file only once.
    pub fn defer_reclaim(&mut self) {
        self.defers_reclaim = true;
    }

    /// The place after the changes so far.
    pub fn position(&self) -> BatchPosition {
        BatchPosition {
            row_bytes: self.rows.len(),
            lazy_rows: self.lazy_rows.len(),
            other_changes: self.other_changes.len(),
        }
    }

    /// The number of puts into [`Table::Key`](crate::Table::Key) after a place of this batch.
    pub fn revisions_since(&self, position: BatchPosition) -> usize {
        let lazy: usize = self.lazy_rows[position.lazy_rows..].iter().map(|lazy| lazy.count).sum();
        count_rows(&self.rows[position.row_bytes..]) + lazy
    }

    /// The CRC-32C of the puts into [`Table::Key`](crate::Table::Key) after a place of this batch.
    pub fn revisions_crc_since(&self, position: BatchPosition) -> u32 {
        let mut crc = 0;
        let mut start = position.row_bytes;
        for lazy in &self.lazy_rows[position.lazy_rows..] {
            crc = crc32c_append(crc, &self.rows[start..lazy.place]);
            crc = crc32c_combine(crc, lazy.crc, lazy.bytes);
            start = lazy.place;
        }
        crc32c_append(crc, &self.rows[start..])
    }

    /// The table, key and new value of each put and single deletion after `position`, in all tables
    /// but [`Table::Key`](crate::Table::Key). Deleted ranges are left out.
    pub fn other_changes_since(
        &self,
        position: BatchPosition,
    ) -> impl Iterator<Item = (TableId, &[u8], Option<&[u8]>)> {
        self.other_changes[position.other_changes..].iter().filter_map(|change| match change {
            Change::Put(row, value) => Some((TableId::of_row(row), &row[1..], Some(&value[..]))),
            Change::Delete(row) => Some((TableId::of_row(row), &row[1..], None)),
            Change::DeleteRange(..) => None,
        })
    }

    /// Adds the puts of `other` whose keys this batch does not put. Leaves out [`Table::Key`](crate::Table::Key).
    pub(crate) fn add_missing_puts(&mut self, other: &Batch) {
        for change in &other.other_changes {
            let Change::Put(row, value) = change else { continue };
            let is_same = |own: &Change| matches!(own, Change::Put(own, _) if own == row);
            if !self.other_changes.iter().rev().any(is_same) {
                self.put(TableId::of_row(row), &row[1..], value);
            }
        }
    }

    /// Whether the batch changes nothing.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
            && self.lazy_rows.is_empty()
            && self.deletions.is_empty()
            && self.other_changes.is_empty()
    }

    /// The size of all changes in bytes.
    pub fn byte_size(&self) -> usize {
        let deletions = self.deletions.keys.len() * size_of::<RowKey>();
        let others = self.other_changes.iter().map(Change::byte_size).sum::<usize>();
        let lazy = self.lazy_rows.iter().map(|lazy| lazy.bytes).sum::<usize>();
        self.rows.len() + lazy + deletions + others
    }
}
