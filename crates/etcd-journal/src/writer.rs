//! The write side of the journal.

use std::ops::RangeInclusive;

use bytes::Bytes;
use etcd_proto::backuppb::{JournalBounds, JournalCommand, JournalEntry, JournalRow, Point};
use etcd_storage::{Batch, BatchPosition, Storage, TableId};
use prost::Message as _;

use crate::rows::ARCHIVED;
use crate::table::{self, BOUNDS, JOURNAL};
use crate::{Error, Journal};

/// The size to which the journal of a small state is trimmed.
pub(crate) const MAX_BYTES: u64 = 32 << 20;
/// The journal of a large state may grow to the state's size divided by this. The state's history
/// grows with the rate of writes, so the journal covers about the same time at any rate.
const STATE_DIVISOR: u64 = 32;
/// The journal is trimmed by at least this many bytes at a time.
const TRIM_BYTES: u64 = 128 << 10;

/// Adds the journal's rows to the batches of a state. It writes none until it is enabled.
///
/// It never fails a batch: a journal that cannot be read starts anew.
#[derive(Debug)]
pub struct JournalWriter {
    journal: Journal,
    is_enabled: bool,
    /// Whether the next two fields are those of the stored journal.
    is_loaded: bool,
    bounds: JournalBounds,
    /// The entry that is being executed.
    entry: JournalEntry,
    are_bounds_stale: bool,
    /// The size to which the journal is trimmed.
    max_bytes: u64,
    /// Where the next command begins in the batch.
    position: BatchPosition,
}

impl JournalWriter {
    /// A writer that only removes the journal of an earlier process.
    pub fn new(storage: Storage) -> JournalWriter {
        JournalWriter {
            journal: Journal { storage, pins: Default::default() },
            is_enabled: false,
            is_loaded: false,
            bounds: JournalBounds::default(),
            entry: JournalEntry::default(),
            are_bounds_stale: false,
            max_bytes: MAX_BYTES,
            position: BatchPosition::default(),
        }
    }

    /// Keeps the journal from the next batch on.
    pub fn enable(&mut self) -> Journal {
        (self.is_enabled, self.is_loaded) = (true, false);
        self.journal.clone()
    }

    /// To be called when a snapshot has replaced the state.
    pub fn reload(&mut self) {
        self.is_loaded = false;
    }

    /// Begins a batch. `applied` returns the point that the stored state has reached.
    pub fn begin_batch(&mut self, batch: &mut Batch, applied: impl FnOnce() -> Point) {
        if !self.is_loaded {
            self.is_loaded = true;
            self.continue_or_restart(batch, applied());
        }
        self.position = batch.position();
    }

    /// Notes what was added to the batch since the last command. `revision` is the one after it.
    pub fn end_command(&mut self, batch: &Batch, revision: i64, author: impl FnOnce() -> Bytes) {
        if !self.is_enabled {
            return;
        }
        let start = std::mem::replace(&mut self.position, batch.position());
        let rows = batch.other_changes_since(start).filter_map(|(id, key, value)| {
            let table = ARCHIVED.into_iter().find(|table| TableId::from(*table) == id)? as u32;
            let (key, value) = (Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice));
            Some(JournalRow { table, key, value })
        });
        let (rows, key_count) = (rows.collect::<Vec<_>>(), batch.revisions_since(start) as i64);
        if key_count > 0 || !rows.is_empty() {
            let command = JournalCommand { revision, key_count, author: author(), rows };
            self.entry.commands.push(command);
        }
    }

    /// Notes the digest of the running checksum after the entry that ends next.
    pub fn set_checksum_digest(&mut self, digest: impl FnOnce() -> u64) {
        if self.is_enabled {
            self.entry.checksum_digest = digest();
        }
    }

    /// Ends an entry of the log, with commands or without.
    pub fn end_entry(&mut self, batch: &mut Batch, point: Point) {
        self.bounds.last_index = point.index;
        match self.entry.commands.is_empty() {
            true => self.are_bounds_stale = true,
            false => self.put_entry(batch, point),
        }
    }

    /// Ends a batch, just before its commit.
    pub fn end_batch(&mut self, batch: &mut Batch) {
        if !self.is_enabled {
            return;
        }
        if self.is_too_long() {
            self.max_bytes = next_max_bytes(self.max_bytes, self.journal.storage.sizes().in_use);
        }
        if self.is_too_long() && self.trim(batch).is_err() {
            batch.delete_range(JOURNAL, &[]..&[]);
            self.reload();
        } else if std::mem::take(&mut self.are_bounds_stale) {
            batch.put(JOURNAL, BOUNDS, &self.bounds.encode_to_vec());
        }
    }

    /// Keeps revisions readable. They must be committed, and their compaction must not have begun.
    pub fn pin(&self, revisions: RangeInclusive<i64>) {
        if self.is_enabled && !revisions.is_empty() {
            self.journal.pins.lock().pin(&self.journal.storage, revisions);
        }
    }

    fn is_too_long(&self) -> bool {
        self.entry.offset > self.bounds.first_offset + self.max_bytes + TRIM_BYTES
    }

    fn continue_or_restart(&mut self, batch: &mut Batch, applied: Point) {
        match self.load() {
            Ok(()) if self.is_enabled && self.bounds.last_index == applied.index => return,
            Err(Error::Empty) => {}
            _ => batch.delete_range(JOURNAL, &[]..&[]),
        }
        if self.is_enabled {
            let index = applied.index;
            self.bounds = JournalBounds { first_index: index, first_offset: 0, last_index: index };
            (self.entry, self.are_bounds_stale) = (JournalEntry::default(), true);
            self.put_entry(batch, applied);
        }
    }

    fn load(&mut self) -> Result<(), Error> {
        let last = table::last_entry(&self.journal.storage)?;
        self.bounds = self.journal.storage.with_view(table::bounds)?;
        self.bounds.last_index = self.bounds.last_index.max(last.point.unwrap_or_default().index);
        self.entry.offset = last.offset + last.encoded_len() as u64;
        let stored = self.entry.offset.saturating_sub(self.bounds.first_offset);
        self.max_bytes = stored.saturating_sub(TRIM_BYTES).max(MAX_BYTES);
        Ok(())
    }

    fn put_entry(&mut self, batch: &mut Batch, point: Point) {
        self.entry.point = Some(point);
        let row = self.entry.encode_to_vec();
        batch.put(JOURNAL, &point.index.to_be_bytes(), &row);
        self.entry.offset += row.len() as u64;
        self.entry.commands.clear();
    }

    fn trim(&mut self, batch: &mut Batch) -> Result<(), Error> {
        let (first, offset) = (self.bounds.first_index, self.entry.offset - self.max_bytes);
        let kept = self.journal.storage.with_view(|view| {
            table::find_entry(view, first, |entry| Ok((entry.offset >= offset).then_some(entry)))
        })?;
        if let Some(JournalEntry { point: Some(Point { index, .. }), offset, .. }) = kept {
            batch.delete_range(JOURNAL, &first.to_be_bytes()..&index.to_be_bytes());
            (self.bounds.first_index, self.bounds.first_offset) = (index, offset);
            self.are_bounds_stale = true;
        }
        Ok(())
    }
}

/// The limit for a state of this size. It falls in small steps, since a trim reads the rows that it deletes.
pub(crate) fn next_max_bytes(max_bytes: u64, state_bytes: u64) -> u64 {
    (state_bytes / STATE_DIVISOR).max(max_bytes - TRIM_BYTES).max(MAX_BYTES)
}
