//! Reads at one revision: the states of keys, counts, and stored records.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use etcd_storage::Storage;

use crate::fields::Fields;
use crate::index::KeyState;
use crate::read::cursor::{Cursor, STEP_KEYS};
use crate::read::fetch;
use crate::record::Record;
use crate::record::pending::{EMPTY, Pending};
use crate::store::Store;
use crate::{Error, KeyRange, Revision};

/// The size of some live keys.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Measure {
    /// Their number.
    pub keys: u64,
    /// The length of the keys and their values.
    pub bytes: u64,
    /// The length of their records, which also have revisions and leases.
    pub record_bytes: u64,
}

/// Reads the store at its current revision, or at an older one that a query names.
///
/// It is cheap to create, and does not protect its revision from compaction: a read of a compacted
/// revision fails with [`Error::Compacted`].
#[derive(Debug, Clone, Copy)]
pub struct Reader<'a> {
    pub(crate) store: &'a Arc<Store>,
    pub(crate) current: i64,
    pub(crate) compacted: i64,
    pub(crate) pending: &'a Pending,
}

impl<'a> Reader<'a> {
    /// A reader of the published revisions.
    pub(crate) fn new(store: &'a Arc<Store>) -> Reader<'a> {
        // Loaded in this order, the compact revision is never greater than the current one.
        let compacted = store.compacted();
        let current = store.visible();
        Reader { store, current, compacted, pending: &EMPTY }
    }

    /// The current main revision, for response headers.
    pub fn revision(&self) -> i64 {
        self.current
    }

    /// The compact revision; -1 if there was no compaction.
    pub fn compact_revision(&self) -> i64 {
        self.compacted
    }

    /// The main revision that a request names. Zero and less mean the current one.
    pub(crate) fn resolve(&self, requested: i64) -> Result<i64, Error> {
        let at = if requested <= 0 { self.current } else { requested };
        match at {
            _ if at > self.current => Err(Error::FutureRevision),
            _ if at < self.compacted => Err(Error::Compacted),
            _ => Ok(at),
        }
    }

    /// The state of a key; `None` if it does not exist.
    ///
    /// # Errors
    /// `Compacted` if the revision was compacted meanwhile.
    pub fn state(&self, key: &[u8]) -> Result<Option<KeyState>, Error> {
        self.state_at(key, self.current)
    }

    pub(crate) fn state_at(&self, key: &[u8], at: i64) -> Result<Option<KeyState>, Error> {
        let index = self.store.index.read();
        self.store.check_readable(at)?;
        Ok(index.get(key).and_then(|history| history.at(at)))
    }

    /// The states of the live keys of a range, in key order, for the comparisons of a transaction.
    pub fn states(&self, range: KeyRange) -> States<'a> {
        let cursor = Cursor::new(range, self.current);
        States { reader: *self, cursor, found: Vec::new().into_iter() }
    }

    /// Counts the live keys of a range at a revision.
    pub(crate) fn count(&self, range: &KeyRange, at: i64) -> Result<u64, Error> {
        {
            let index = self.store.index.read();
            self.store.check_readable(at)?;
            if let Some(count) = index.count(range, at) {
                return Ok(count);
            }
        }
        let walk = |range| {
            let mut count = 0;
            Cursor::new(range, at).advance(self.store, usize::MAX, |_| count += 1)?;
            Ok(count)
        };
        // A revision that is not published may still grow.
        if at > self.store.visible() {
            return walk(range.clone());
        }
        self.store.page_counts.count(range, (at, self.store.replacements()), walk)
    }

    /// The lease of a key that this reader has found; zero for none.
    ///
    /// # Errors
    /// `Compacted` if the revision was compacted meanwhile.
    pub fn lease(&self, state: &KeyState) -> Result<i64, Error> {
        match state.lease {
            Some(lease) => Ok(lease),
            None => Ok(parse(state.revision, &self.record(state)?)?.lease),
        }
    }

    /// Measures the live keys of a range. It reads only the index, unless a key has changed since the reader's revision.
    ///
    /// # Errors
    /// As [`Reader::lease`].
    pub fn measure(&self, range: KeyRange) -> Result<Measure, Error> {
        let (mut cursor, mut sum) = (Cursor::new(range, self.current), Measure::default());
        let mut found = Vec::new();
        while !cursor.is_done() {
            cursor.step(self.store, usize::MAX, |key, state| found.push((key.len(), state)))?;
            for (key_len, state) in found.drain(..) {
                let KeyState { revision, create_revision, version, record_bytes, .. } = state;
                let (mod_revision, lease) = (revision.main, self.lease(&state)?);
                let numbers =
                    Record { create_revision, mod_revision, version, lease, ..Record::default() };
                sum.keys += 1;
                sum.record_bytes += u64::from(record_bytes);
                sum.bytes +=
                    (key_len + crate::record::value_len(record_bytes, key_len, &numbers)) as u64;
            }
        }
        Ok(sum)
    }

    /// The length of the records of a range that later changes have replaced, and that are not compacted. It reads
    /// only the index. A later compaction that runs meanwhile makes the result smaller.
    pub fn superseded_bytes(&self, range: &KeyRange) -> u64 {
        let (mut next, mut bytes) = (Some(range.start().to_vec()), 0);
        while let Some(from) = next.take() {
            let mut visited = 0;
            self.store.index.read().walk(range, &from, |key, history| {
                if visited == STEP_KEYS {
                    next = Some(key.to_vec());
                    return ControlFlow::Break(());
                }
                visited += 1;
                bytes += history.superseded_bytes(self.compacted, self.current);
                ControlFlow::Continue(())
            });
        }
        bytes
    }

    /// The value of a key that this reader has found.
    ///
    /// # Errors
    /// `Compacted` if the revision was compacted meanwhile.
    pub fn value(&self, state: &KeyState) -> Result<Bytes, Error> {
        let record = self.record(state)?;
        let value = parse(state.revision, &record)?.value;
        Ok(record.slice_ref(value))
    }

    /// The record of a key that this reader has found: an encoded `mvccpb.KeyValue`.
    ///
    /// # Errors
    /// `Compacted` if the revision was compacted meanwhile.
    pub fn record(&self, state: &KeyState) -> Result<Bytes, Error> {
        self.record_of(self.current, state.revision)
    }

    /// The record of a put that a read at `at` has found.
    pub(crate) fn record_of(&self, at: i64, revision: Revision) -> Result<Bytes, Error> {
        if self.pending.contains(revision) {
            return self.pending.get(revision).ok_or_else(|| self.missing(revision, at));
        }
        self.fetch(at, |storage| fetch::record(storage, revision)?.ok_or(Error::Missing(revision)))
    }

    /// The records of puts that a read at `at` has found, in the order of `revisions`.
    pub(crate) fn records(&self, at: i64, revisions: &[Revision]) -> Result<Vec<Bytes>, Error> {
        let stored: Vec<_> = revisions
            .iter()
            .copied()
            .filter(|revision| !self.pending.contains(*revision))
            .collect();
        self.fetch(at, |storage| {
            let mut found = fetch::records(storage, &stored)?.into_iter();
            let record = |revision: &Revision| {
                // The index only lists puts that are either stored or pending.
                let record = match self.pending.contains(*revision) {
                    true => {
                        Some(self.pending.get(*revision).expect("every unpublished put is pending"))
                    }
                    false => found.next().expect("there is one result for each revision"),
                };
                record.ok_or(Error::Missing(*revision))
            };
            revisions.iter().map(record).collect()
        })
    }

    /// Like [`Reader::records`], but encoded as [`Fields`]. There must be no pending records.
    pub(crate) fn fields(&self, at: i64, revisions: Vec<Revision>) -> Result<Fields, Error> {
        let sorted = fetch::sorted(&revisions);
        drop(revisions);
        self.fetch(at, |storage| fetch::fields(storage, &sorted))
    }

    /// Reads records. Replaces `Missing` by `Compacted` if a compaction has overtaken the read at `at`.
    fn fetch<T>(&self, at: i64, read: impl Fn(&Storage) -> Result<T, Error>) -> Result<T, Error> {
        self.store.fetch(read).map_err(|error| match error {
            Error::Missing(revision) => self.missing(revision, at),
            error => error,
        })
    }

    /// The error for a missing record: `Compacted` if the read at `at` was overtaken by a
    /// compaction, else `Missing`.
    fn missing(&self, revision: Revision, at: i64) -> Error {
        self.store.check_readable(at).err().unwrap_or(Error::Missing(revision))
    }
}

/// Decodes the record of a revision.
pub(crate) fn parse(revision: Revision, record: &[u8]) -> Result<Record<'_>, Error> {
    Record::parse(record).map_err(|reason| Error::damaged(&revision.put_key(), reason))
}

/// The iterator of [`Reader::states`].
#[derive(Debug)]
pub struct States<'a> {
    reader: Reader<'a>,
    cursor: Cursor,
    found: std::vec::IntoIter<KeyState>,
}

impl Iterator for States<'_> {
    type Item = Result<KeyState, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(state) = self.found.next() {
                return Some(Ok(state));
            }
            if self.cursor.is_done() {
                return None;
            }
            let mut found = Vec::new();
            let store = self.reader.store;
            if let Err(error) = self.cursor.step(store, usize::MAX, |_, state| found.push(state)) {
                return Some(Err(error));
            }
            self.found = found.into_iter();
        }
    }
}
