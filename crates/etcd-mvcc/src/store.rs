//! The state that the readers, the writer and the compactor of one store share.

pub(crate) mod schedule;
pub(crate) mod hash_cache;
mod page_counts;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use etcd_storage::{FrozenRevisions, Storage};
use parking_lot::{Mutex, RwLock};

use crate::index::Index;
use crate::load::Loaded;
use crate::store::hash_cache::{HashCache, KeyValueHash};
use crate::store::page_counts::PageCounts;
use crate::store::schedule::{Job, JobHistory, Pause, Schedule};
use crate::{Error, Metrics};

#[derive(Debug)]
pub(crate) struct Store {
    /// The storage that the index describes.
    storage: ArcSwap<Storage>,
    /// How often a snapshot has replaced the storage.
    replacements: AtomicU64,
    /// Held during a step of [`Store::unless_abandoned`], and while the state is replaced.
    /// It is taken before `index`.
    compaction_step: Mutex<()>,
    /// Readers and the writer lock it for short steps only.
    pub(crate) index: RwLock<Index>,
    pub(crate) schedule: Schedule,
    pub(crate) hashes: Mutex<HashCache>,
    pub(crate) page_counts: PageCounts,
    pub(crate) metrics: Metrics,
    /// The newest published revision. All changes up to it are in the index and in storage.
    visible: AtomicI64,
    /// The compact revision: reads below it fail. Invariant: it is raised before any record below
    /// it is removed.
    compacted: AtomicI64,
}

impl Store {
    pub(crate) fn open(storage: Storage) -> Result<Store, Error> {
        let loaded = Loaded::read(&storage)?;
        let schedule = Schedule::default();
        schedule.push(unfinished_compaction(&loaded));
        Ok(Store {
            storage: ArcSwap::from_pointee(storage),
            replacements: AtomicU64::new(0),
            compaction_step: Mutex::default(),
            index: RwLock::new(loaded.index),
            schedule,
            hashes: Mutex::default(),
            page_counts: PageCounts::default(),
            metrics: Metrics::default(),
            visible: AtomicI64::new(loaded.revision),
            compacted: AtomicI64::new(loaded.compacted),
        })
    }

    pub(crate) fn storage(&self) -> Guard<Arc<Storage>> {
        self.storage.load()
    }

    pub(crate) fn replacements(&self) -> u64 {
        self.replacements.load(Ordering::Acquire)
    }

    /// Makes readers stay on the current state until [`Store::reload`], although a snapshot
    /// replaces it in storage.
    pub(crate) fn pin_storage(&self) {
        let _step = self.compaction_step.lock();
        let pinned = self.storage().pinned();
        // Waits for readers that are freezing the rows of the unpinned storage.
        let _index = self.index.write();
        self.storage.store(Arc::new(pinned));
    }

    pub(crate) fn visible(&self) -> i64 {
        self.visible.load(Ordering::Acquire)
    }

    pub(crate) fn compacted(&self) -> i64 {
        self.compacted.load(Ordering::Acquire)
    }

    /// Makes all changes up to `revision` visible to readers.
    pub(crate) fn publish(&self, revision: i64, compacted: i64) {
        self.visible.store(revision, Ordering::Release);
        self.compacted.store(compacted, Ordering::Release);
    }

    /// Replaces everything by the contents of `storage`. Readers see the old contents until the new
    /// index is built.
    pub(crate) fn reload(&self, storage: Storage) -> Result<(), Error> {
        let _step = self.compaction_step.lock();
        let loaded = Loaded::read(&storage)?;
        let job = unfinished_compaction(&loaded);
        let mut index = self.index.write();
        // The compact revision is set first: a reader that misses a compacted record in the new
        // storage then gets `Compacted`.
        self.publish(loaded.revision, loaded.compacted);
        self.storage.store(Arc::new(storage));
        self.replacements.fetch_add(1, Ordering::AcqRel);
        let old = std::mem::replace(&mut *index, loaded.index);
        drop(index);
        drop(old);
        self.schedule.replace(job);
        self.hashes.lock().clear();
        Ok(())
    }

    /// The current revision, and the storage with all changes up to it.
    pub(crate) fn current(&self) -> (i64, Guard<Arc<Storage>>) {
        // The two are replaced only under the write lock.
        let _index = self.index.read();
        (self.visible(), self.storage())
    }

    /// Freezes the stored rows. They include every record that a cursor finds later, because a
    /// cursor fails once a compaction or a snapshot has removed any of its records.
    pub(crate) fn freeze(&self) -> FrozenRevisions {
        // Without the lock, a snapshot could be installed in between, while the index is still the old one.
        let _index = self.index.read();
        self.storage().freeze_revisions()
    }

    /// Caches the hash that the compaction of `epoch` has computed, unless the compaction must be
    /// abandoned.
    pub(crate) fn cache_hash(&self, hash: KeyValueHash, epoch: u64) -> Pause {
        let cached = self.unless_abandoned(epoch, || self.hashes.lock().insert(hash));
        cached.map_or(Pause::Abandoned, |()| Pause::Resumed)
    }

    /// Runs a short step of the compaction of `epoch`, unless that must be abandoned. No snapshot replaces
    /// the state meanwhile: the new one may still need the records that the compaction removes.
    pub(crate) fn unless_abandoned<T>(&self, epoch: u64, step: impl FnOnce() -> T) -> Option<T> {
        let _step = self.compaction_step.lock();
        (self.schedule.pause(epoch, Duration::ZERO) == Pause::Resumed).then(step)
    }

    /// Fails with `Compacted` if a read at `revision` may miss compacted records.
    pub(crate) fn check_readable(&self, revision: i64) -> Result<(), Error> {
        if revision < self.compacted() { Err(Error::Compacted) } else { Ok(()) }
    }
}

/// The compaction that an earlier process has left unfinished.
fn unfinished_compaction(loaded: &Loaded) -> Option<Job> {
    let Loaded { compacted, finished, .. } = *loaded;
    let history = JobHistory::Interrupted;
    (compacted > finished).then_some(Job { revision: compacted, previous: finished, history })
}

#[cfg(test)]
mod tests {
    use etcd_storage::StorageOptions;

    use super::*;

    #[test]
    fn the_hash_of_replaced_records_is_not_cached() {
        let directory = tempfile::tempdir().expect("a directory");
        let storage = Storage::open(directory.path(), StorageOptions::default()).expect("a state");
        let store = Store::open(storage.clone()).expect("a store");
        let hash = KeyValueHash { hash: 7, compact_revision: -1, hash_revision: 1 };
        let job = Job { revision: 1, previous: -1, history: JobHistory::Complete };
        store.schedule.push([job]);
        let (_, epoch) = store.schedule.try_next().expect("a job");
        assert_eq!(store.cache_hash(hash, epoch), Pause::Resumed);
        assert_eq!(store.hashes.lock().get(1), Some(hash));
        store.reload(storage).expect("it is readable");
        assert_eq!(store.cache_hash(hash, epoch), Pause::Abandoned);
        assert_eq!(store.hashes.lock().get(1), None);
    }
}
