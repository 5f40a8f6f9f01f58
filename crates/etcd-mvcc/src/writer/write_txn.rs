//! Write transactions.

use std::sync::Arc;

use bytes::Bytes;
use etcd_storage::{Batch, Table};

use crate::event::Event;
use crate::index::{Change, KeyState};
use crate::query::{RangeQuery, RangeResult};
use crate::read::cursor::Cursor;
use crate::read::reader::{Reader, parse};
use crate::record::{self, Record};
use crate::revision::Kind;
use crate::writer::Writer;
use crate::writer::tombstones::{PART_BYTES, Tombstones, put_tombstone};
use crate::{Error, KeyRange, Operations, Revision};

/// The arguments of a put.
#[derive(Debug, Clone, Copy)]
pub struct PutArgs<'a> {
    /// The key, which must not be empty.
    pub key: &'a [u8],
    /// The new value; `None` keeps the current one.
    pub value: Option<&'a [u8]>,
    /// The new lease.
    pub lease: LeaseChange,
    /// Whether to return the previous key-value.
    pub previous: Previous,
}

/// The effect of a put on the lease of the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseChange {
    /// Attaches the key to this lease; zero for none.
    Set(i64),
    /// Keeps the current lease.
    Keep,
}

/// Whether a write returns the previous key-values, which it has to read from storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Previous {
    /// Return them.
    Wanted,
    /// Do not read them.
    Ignored,
}

/// The result of a put.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutOutcome {
    /// The previous key-value, if it was wanted and existed.
    pub previous: Option<Bytes>,
    /// The previous lease; zero if there was none.
    pub previous_lease: i64,
    /// The new lease; zero for none.
    pub lease: i64,
}

/// The result of a delete.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeleteOutcome {
    /// The number of deleted keys.
    pub deleted: i64,
    /// The previous key-values in key order, if they were wanted.
    pub previous: Vec<Bytes>,
}

/// The result of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TxnOutcome {
    /// The revision after the transaction: one more than before if it changed anything.
    pub revision: i64,
    /// The number of changes.
    pub changes: usize,
    /// The events of all changes in order, unless they were [skipped](WriteTxn::skip_events).
    pub events: Vec<Event>,
}

impl TxnOutcome {
    /// Whether the transaction changed anything.
    pub fn changed(&self) -> bool {
        self.changes > 0
    }
}

/// A write transaction: puts and deletes that share one main revision. It sees its own changes, and
/// cannot be rolled back.
#[derive(Debug)]
pub struct WriteTxn<'a> {
    writer: &'a mut Writer,
    batch: &'a mut Batch,
    /// The number of changes so far.
    changes: usize,
    /// `None` if events are skipped.
    events: Option<Vec<Event>>,
    /// Counted for the metrics.
    operations: Operations,
    /// See [`WriteTxn::omit_lost_results`].
    omits_lost_results: bool,
    lost_result: Option<Error>,
}

/// How the tombstones of one delete get into the batch.
enum DeleteRows {
    /// The first ones are copied. They have this many bytes so far.
    Copied { bytes: usize },
    /// The others stay in the index until the commit.
    Lazy(Tombstones),
}

impl Writer {
    /// Begins a transaction, which adds its changes to `batch`. Several transactions can share a
    /// batch.
    pub fn begin<'a>(&'a mut self, batch: &'a mut Batch) -> WriteTxn<'a> {
        let operations = Operations::default();
        WriteTxn {
            writer: self,
            batch,
            changes: 0,
            events: Some(Vec::new()),
            operations,
            omits_lost_results: false,
            lost_result: None,
        }
    }
}

impl WriteTxn<'_> {
    /// Makes the transaction collect no events.
    pub fn skip_events(&mut self) {
        self.events = None;
    }

    /// Makes the transaction go on if damage costs key-values that it only returns. Its changes do not
    /// depend on them. The caller must then discard the results: see [`WriteTxn::lost_result`].
    pub fn omit_lost_results(&mut self) {
        self.omits_lost_results = true;
    }

    /// The damage for which a result was omitted.
    pub fn lost_result(&self) -> Option<&Error> {
        self.lost_result.as_ref()
    }

    fn unless_lost<T>(&mut self, result: Result<T, Error>) -> Result<Option<T>, Error> {
        match result {
            Err(error) if self.omits_lost_results && error.is_lost_row() => {
                self.lost_result = Some(error);
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    /// The revision for response headers. The first change increments it.
    pub fn revision(&self) -> i64 {
        self.writer.revision
    }

    /// A reader of the current state of the transaction.
    pub fn reader(&self) -> Reader<'_> {
        self.writer.reader()
    }

    /// Executes a range query on the current state of the transaction: see [`Reader::range`].
    ///
    /// # Errors
    /// See [`Reader::range`].
    pub fn range(&mut self, query: &RangeQuery) -> Result<RangeResult, Error> {
        self.operations.ranges += 1;
        let result = self.unless_lost(self.reader().range(query))?;
        Ok(result.unwrap_or_else(|| self.reader().result(0)))
    }

    /// Counts reads before the first change, such as those of comparisons, in the metrics. As in
    /// etcd, they are a transaction of their own.
    pub fn count_reads(&mut self, reads: u64) {
        self.writer.operations.add(Operations::of_ranges(reads));
    }

    /// Counts a range of the transaction in the metrics without reading it. Only the member that
    /// returns the response needs the result, but in etcd every member reads it.
    pub fn count_range(&mut self) {
        self.operations.ranges += 1;
    }

    /// Puts a key.
    ///
    /// # Errors
    /// `KeyNotFound` if the value or the lease shall be kept, but the key does not exist. Nothing
    /// was changed then.
    pub fn put(&mut self, args: PutArgs<'_>) -> Result<PutOutcome, Error> {
        let PutArgs { key, value, lease, previous } = args;
        let keeps = value.is_none() || lease == LeaseChange::Keep;
        self.operations.ranges += u64::from(keeps || previous == Previous::Wanted);
        let kept = match keeps {
            true => Some(self.reader().state(key)?.ok_or(Error::KeyNotFound)?),
            false => None,
        };
        let kept_value;
        let value = match (value, &kept) {
            (Some(value), _) => value,
            (None, Some(kept)) => {
                kept_value = self.reader().value(kept)?;
                &kept_value[..]
            }
            (None, None) => unreachable!("a value is kept only if the key was found"),
        };
        let lease = match (lease, &kept) {
            (LeaseChange::Set(lease), _) => lease,
            (LeaseChange::Keep, Some(kept)) => self.reader().lease(kept)?,
            (LeaseChange::Keep, None) => unreachable!("a lease is kept only if the key was found"),
        };
        self.write(key, value, lease, previous)
    }

    /// Deletes all keys of a range, in key order.
    ///
    /// # Errors
    /// `Storage` if reading fails.
    pub fn delete_range(
        &mut self,
        range: KeyRange,
        previous: Previous,
    ) -> Result<DeleteOutcome, Error> {
        self.delete_ranges([range], previous, |_, _| {})
    }

    /// Deletes all keys of several ranges, which must ascend. `detach` gets the lease and the key of each deleted key
    /// that had a lease. However many keys there are, only their events take memory.
    ///
    /// # Errors
    /// `Storage` if reading fails. The batch must not be committed then.
    pub fn delete_ranges(
        &mut self,
        ranges: impl IntoIterator<Item = KeyRange>,
        previous: Previous,
        mut detach: impl FnMut(i64, &[u8]),
    ) -> Result<DeleteOutcome, Error> {
        let mut outcome = DeleteOutcome::default();
        let mut rows = DeleteRows::Copied { bytes: 0 };
        for range in ranges {
            self.operations.ranges += u64::from(previous == Previous::Wanted);
            self.operations.deletes += 1;
            let mut cursor = Cursor::new(range, i64::MAX);
            while !cursor.is_done() {
                let found = self.next_keys(&mut cursor)?;
                if previous == Previous::Wanted {
                    let revisions: Vec<_> = found.iter().map(|(_, state)| state.revision).collect();
                    let reader = self.reader();
                    let records = reader.records(reader.current, &revisions);
                    outcome.previous.extend(self.unless_lost(records)?.unwrap_or_default());
                }
                for (key, state) in found {
                    self.delete(&key, &mut rows);
                    outcome.deleted += 1;
                    match state.lease {
                        None | Some(0) => {}
                        Some(lease) => detach(lease, &key),
                    }
                }
            }
        }
        if let DeleteRows::Lazy(tombstones) = rows {
            self.batch.put_lazily(tombstones);
        }
        Ok(outcome)
    }

    /// Ends the transaction.
    pub fn finish(self) -> TxnOutcome {
        self.writer.operations.add(self.operations.as_txn());
        let events = self.events.unwrap_or_default();
        TxnOutcome { revision: self.writer.revision, changes: self.changes, events }
    }

    fn write(
        &mut self,
        key: &[u8],
        value: &[u8],
        lease: i64,
        previous: Previous,
    ) -> Result<PutOutcome, Error> {
        let revision = self.next_revision();
        self.operations.puts += 1;
        self.operations.put_bytes += (key.len() + value.len()) as u64;
        let record = Record { key, mod_revision: revision.main, value, lease, ..Record::default() };
        let change = Change::Put { lease, bytes: record::encoded_len(&record) };
        let changed = self.writer.change(key, revision, change);
        let KeyState { create_revision, version, record_bytes, .. } =
            changed.after.expect("a put makes its key live");
        let record = record::to_bytes(&Record { create_revision, version, ..record });
        debug_assert_eq!(record.len(), record_bytes as usize);
        self.batch.put(Table::Key, &revision.put_key(), &record);
        if let Some(events) = &mut self.events {
            events.push(event(Kind::Put, revision, record.clone()));
        }
        self.writer.pending.push(revision, record);
        let old = match (previous, &changed.before) {
            (Previous::Wanted, Some(before)) => self.unless_lost(self.reader().record(before))?,
            _ => None,
        };
        let previous_lease = changed.before.and_then(|before| before.lease).unwrap_or(0);
        Ok(PutOutcome { previous: old, previous_lease, lease })
    }

    /// Copies the live keys of one step, which also ends after [`PART_BYTES`] of them.
    fn next_keys(&self, cursor: &mut Cursor) -> Result<Vec<(Vec<u8>, KeyState)>, Error> {
        let mut found = Vec::new();
        let mut bytes = 0;
        // The step ends after the first key for which the filter is true.
        cursor.step_filtered(&self.writer.store, 1, |key, state| {
            found.push((key.to_vec(), state));
            bytes += key.len();
            bytes >= PART_BYTES
        })?;
        Ok(found)
    }

    /// Writes the tombstone of a live key.
    fn delete(&mut self, key: &[u8], rows: &mut DeleteRows) {
        let revision = self.next_revision();
        self.writer.change(key, revision, Change::Tombstone);
        let record = record::tombstone(key);
        if matches!(rows, DeleteRows::Copied { bytes } if *bytes >= PART_BYTES) {
            let store = Arc::clone(&self.writer.store);
            *rows = DeleteRows::Lazy(Tombstones::starting_with(store, key, revision));
        }
        match rows {
            DeleteRows::Copied { bytes } => {
                put_tombstone(self.batch, revision, &record);
                *bytes += record.len();
            }
            DeleteRows::Lazy(tombstones) => tombstones.count += 1,
        }
        if let Some(events) = &mut self.events {
            events.push(event(Kind::Tombstone, revision, record));
        }
    }

    /// The revision of the next change. The first change increments the revision of the store, so
    /// that the next transaction gets another one even if this one is dropped before it is
    /// finished.
    fn next_revision(&mut self) -> Revision {
        if self.changes == 0 {
            self.writer.revision += 1;
        }
        let sub = self.changes as i64;
        self.changes += 1;
        Revision { main: self.writer.revision, sub }
    }
}

fn event(kind: Kind, revision: Revision, record: Bytes) -> Event {
    let key = parse(revision, &record).expect("the record was just written").key;
    let key = record.slice_ref(key);
    Event { kind, revision, key, record }
}
