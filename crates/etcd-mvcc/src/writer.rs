//! The only writer of a store: transactions, compactions, and their publication.

mod tombstones;
pub(crate) mod write_txn;

use std::sync::Arc;

use etcd_storage::{Batch, Storage, Table};

use crate::index::{Change, Changed};
use crate::load::SCHEDULED;
use crate::read::reader::Reader;
use crate::record::pending::Pending;
use crate::store::Store;
use crate::store::schedule::{Job, JobHistory};
use crate::{Error, Operations, Revision};

/// The handle for the writer of a store. There is one for each store.
///
/// Changes are added to a [`Batch`] of the caller. Once that is committed, [`publish`] makes them
/// visible to readers. Transactions see all earlier changes, published or not.
///
/// [`publish`]: Writer::publish
#[derive(Debug)]
pub struct Writer {
    pub(crate) store: Arc<Store>,
    /// The main revision after the last change.
    pub(crate) revision: i64,
    /// The compact revision after the last compaction; -1 if there was none.
    compacted: i64,
    /// The records of unpublished puts.
    pub(crate) pending: Pending,
    /// Unpublished compactions.
    scheduled: Vec<Job>,
    /// The operations of unpublished transactions, for the metrics.
    pub(crate) operations: Operations,
}

impl Writer {
    pub(crate) fn new(store: Arc<Store>) -> Writer {
        let (revision, compacted) = (store.visible(), store.compacted());
        let (pending, operations) = (Pending::default(), Operations::default());
        Writer { store, revision, compacted, pending, scheduled: Vec::new(), operations }
    }

    /// The current main revision, including unpublished changes.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The compact revision, including unpublished compactions; -1 if there was none.
    pub fn compact_revision(&self) -> i64 {
        self.compacted
    }

    /// A reader that also sees unpublished changes.
    pub fn reader(&self) -> Reader<'_> {
        Reader {
            store: &self.store,
            current: self.revision,
            compacted: self.compacted,
            pending: &self.pending,
        }
    }

    /// Raises the compact revision to `revision`: reads below it fail, in transactions at once and
    /// for readers after the next [`publish`](Writer::publish). The [`Compactor`](crate::Compactor)
    /// then removes the records. As in etcd, the first compaction may be at 0.
    ///
    /// # Errors
    /// `Compacted` unless `revision` is greater than the compact revision, `FutureRevision` if it
    /// is greater than the current one. Nothing was changed then.
    pub fn compact(&mut self, revision: i64, batch: &mut Batch) -> Result<(), Error> {
        if revision <= self.compacted {
            return Err(Error::Compacted);
        }
        if revision > self.revision {
            return Err(Error::FutureRevision);
        }
        batch.put(Table::Meta, SCHEDULED, &Revision::first_of(revision).put_key());
        let history = JobHistory::Complete;
        self.scheduled.push(Job { revision, previous: self.compacted, history });
        self.compacted = revision;
        Ok(())
    }

    /// Raises the current revision to `revision`, and compacts up to it. That is stored as a restore's bump is, so the
    /// revision outlasts a restart although no record has it. Has no effect unless `revision` is above the current one.
    ///
    /// # Errors
    /// As [`compact`](Writer::compact).
    pub fn bump(&mut self, revision: i64, batch: &mut Batch) -> Result<(), Error> {
        if revision <= self.revision {
            return Ok(());
        }
        self.revision = revision;
        self.compact(revision, batch)
    }

    /// Makes all changes visible to readers. Their batches must be committed.
    pub fn publish(&mut self) {
        self.store.publish(self.revision, self.compacted);
        self.pending.clear();
        self.store.metrics.count(std::mem::take(&mut self.operations));
        if !self.scheduled.is_empty() {
            self.store.schedule.push(self.scheduled.drain(..));
        }
    }

    /// Makes readers stay on the current state until the next [`reload_from`](Writer::reload_from).
    /// Must be called before a snapshot replaces the state in storage.
    pub fn pin_storage(&self) {
        self.store.pin_storage();
    }

    /// Loads the contents of `storage` after a snapshot has replaced them. Drops all unpublished
    /// changes. Each read sees either the old state or the new one.
    ///
    /// # Errors
    /// `Damaged` or `Storage`: the store must not be used after that.
    pub fn reload_from(&mut self, storage: &Storage) -> Result<(), Error> {
        self.store.reload(storage.clone())?;
        *self = Writer::new(Arc::clone(&self.store));
        Ok(())
    }

    /// Loads the contents of the current storage again. There must be no readers.
    ///
    /// # Errors
    /// As [`reload_from`](Writer::reload_from).
    pub fn reload(&mut self) -> Result<(), Error> {
        let storage = Storage::clone(&self.store.storage());
        self.reload_from(&storage)
    }

    pub(crate) fn change(&self, key: &[u8], revision: Revision, change: Change) -> Changed {
        self.store.index.write().change(key, revision, change)
    }
}
