//! The state that the readers, the writer and the compactor of one store share.

pub(crate) mod schedule;
pub(crate) mod hash_cache;
mod page_counts;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use etcd_storage::{FrozenRevisions, Storage};
use parking_lot::{Mutex, MutexGuard, RwLock};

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

    /// The handle may follow the install of a snapshot, and then lacks rows that the index still has. So rows are
    /// read through [`Store::fetch`], [`Store::current`] or [`Store::freeze`].
    pub(crate) fn storage(&self) -> Guard<Arc<Storage>> {
        self.storage.load()
    }

    /// Reads records that the index names. If one is missing, a snapshot may have been installed during the read, so
    /// it reads once more. That finds the pinned state, or the new one with its compact revision published.
    pub(crate) fn fetch<T>(&self, read: impl Fn(&Storage) -> Result<T, Error>) -> Result<T, Error> {
        let first = read(&self.storage());
        if matches!(first, Err(Error::Missing(_))) { read(&self.storage()) } else { first }
    }

    pub(crate) fn replacements(&self) -> u64 {
        self.replacements.load(Ordering::Acquire)
    }

    /// Makes readers stay on the current state until [`Store::reload`], although a snapshot
    /// replaces it in storage.
    pub(crate) fn pin_storage(&self) {
        let _step = self.compaction_step.lock();
        let pinned = self.storage().internals().pinned();
        // Waits for readers that are freezing or pinning the unpinned storage.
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

    /// The current revision, and the storage with all changes up to it. The storage is pinned: a scan cannot tell
    /// which rows a snapshot lacks, and the snapshot's compact revision is published only after its install.
    pub(crate) fn current(&self) -> (i64, Storage) {
        // The two are replaced only under the write lock.
        let _index = self.index.read();
        (self.visible(), self.storage().internals().pinned())
    }

    /// Freezes the stored rows. They include every record that a cursor finds later, because a
    /// cursor fails once a compaction or a snapshot has removed any of its records.
    pub(crate) fn freeze(&self) -> FrozenRevisions {
        // Without the lock, a snapshot could be installed in between, while the index is still the old one.
        let _index = self.index.read();
        self.storage().internals().freeze_revisions()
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
        let stepping = self.compaction_step.lock();
        let result = (self.schedule.pause(epoch, Duration::ZERO) == Pause::Resumed).then(step);
        // A snapshot that waits goes before the next step.
        MutexGuard::unlock_fair(stepping);
        result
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
    use std::cell::Cell;

    use etcd_storage::{Batch, StorageOptions, Table};
    use tempfile::TempDir;

    use super::*;
    use crate::read::fetch;
    use crate::{LeaseChange, Mvcc, Previous, PutArgs, Revision};

    const PUT: Revision = Revision { main: 2, sub: 0 };

    /// A store with one put, and a function that installs a snapshot without it. The index is not reloaded.
    fn before_install(directory: &TempDir) -> (Arc<Store>, impl Fn() + use<>) {
        let open = |name| Storage::open(&directory.path().join(name), StorageOptions::default());
        let storage = open("own").expect("a state");
        let snapshot = storage.scratch_directory("received");
        open("other").and_then(|other| other.checkpoint(&snapshot)).expect("a snapshot");
        let (mvcc, mut writer) = Mvcc::open(storage.clone()).expect("a store");
        let mut batch = Batch::new();
        let mut txn = writer.begin(&mut batch);
        let lease = LeaseChange::Set(0);
        let put = PutArgs { key: b"k", value: Some(b"v"), lease, previous: Previous::Ignored };
        txn.put(put).expect("a put");
        txn.finish();
        storage.commit(batch).expect("a commit");
        writer.publish();
        (mvcc.store, move || {
            writer.pin_storage();
            storage.install(&snapshot).expect("an install");
        })
    }

    #[test]
    fn a_scan_that_began_before_an_install_has_the_rows_of_its_revision() {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, install) = before_install(&directory);
        let (revision, storage) = store.current();
        install();
        assert!(store.check_readable(revision).is_ok(), "nothing tells the reader of a loss");
        let last = storage.last(Table::Key).expect("it is readable");
        assert_eq!(last.map(|(key, _)| key.to_vec()), Some(PUT.put_key().to_vec()));
    }

    #[test]
    fn a_fetch_that_an_install_overtakes_finds_its_record() {
        let directory = tempfile::tempdir().expect("a directory");
        let (store, install) = before_install(&directory);
        let pending = Cell::new(Some(install));
        let record = store.fetch(|storage| {
            if let Some(install) = pending.take() {
                install();
            }
            fetch::record(storage, PUT)?.ok_or(Error::Missing(PUT))
        });
        assert!(record.is_ok(), "{record:?}");
    }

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
