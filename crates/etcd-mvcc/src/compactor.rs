//! Removes the records of compacted revisions in the background.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use etcd_metrics::Stopwatch;
use etcd_storage::{Batch, Storage, Table};
use parking_lot::RwLockWriteGuard;

use crate::hash::Hasher;
use crate::load::FINISHED;
use crate::revision::{Kind, RecordKey};
use crate::store::Store;
use crate::store::schedule::{Job, JobHistory, Pause};
use crate::{Error, Revision};

/// Hashing the summary of a record is cheaper than removing it, so this many batches share a pause.
const HASHED_BATCHES: usize = 4;
/// etcd's pause, which is there to let requests pass.
const DEFAULT_SLEEP_INTERVAL: Duration = Duration::from_millis(10);

/// Options of the compactor.
#[derive(Debug, Clone)]
pub struct CompactorOptions {
    /// The maximum number of records that are removed between two pauses.
    pub batch_limit: usize,
    /// The length of a pause. A pause is skipped if nobody has read or written keys since the last one began,
    /// unless it is longer than the default: whoever asks for that may want to spare the disk or the host.
    pub sleep_interval: Duration,
    /// Whether compactions hash the records first.
    pub hashing: Hashing,
}

/// Whether compactions compute hashes for [`Mvcc::hash_kv`](crate::Mvcc::hash_kv).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hashing {
    /// Each compaction hashes all records up to its revision, and caches the hash, as in etcd. It
    /// reads only their checksums where storage has index files.
    On,
    /// Compactions read no records, and cost only as much as what they remove.
    Off,
}

impl Default for CompactorOptions {
    fn default() -> CompactorOptions {
        CompactorOptions {
            batch_limit: 1000,
            sleep_interval: DEFAULT_SLEEP_INTERVAL,
            hashing: Hashing::On,
        }
    }
}

/// Carries out the compactions of one store, the oldest first. Only one thread may run it.
///
/// The index lists the records that a compaction has to remove, so there is no need to search
/// storage for them.
#[derive(Debug, Clone)]
pub struct Compactor {
    store: Arc<Store>,
    options: CompactorOptions,
    /// Set once an unreadable record could not be removed. Tombstones are kept from then on: if the
    /// record became readable again without its tombstone, the next start would bring the deleted
    /// key back.
    keeps_tombstones: Arc<AtomicBool>,
    /// The number of the store's reads and writes when the last pause began.
    seen_operations: Arc<AtomicU64>,
}

impl Compactor {
    pub(crate) fn new(store: Arc<Store>, options: CompactorOptions) -> Compactor {
        let batch_limit = options.batch_limit.max(1);
        Compactor {
            store,
            options: CompactorOptions { batch_limit, ..options },
            keeps_tombstones: Arc::default(),
            seen_operations: Arc::default(),
        }
    }

    /// Waits for compactions, and carries them out until [`stop`](Compactor::stop) is called. It
    /// blocks, so it needs a thread of its own.
    ///
    /// # Errors
    /// `Storage` or `Damaged`: the process must stop.
    pub fn run(&self) -> Result<(), Error> {
        while let Some((job, epoch)) = self.store.schedule.next() {
            self.run_job(job, epoch)?;
        }
        Ok(())
    }

    /// Carries out all waiting compactions and returns. No other thread may [`run`](Compactor::run)
    /// the compactor.
    ///
    /// # Errors
    /// `Storage` or `Damaged`: the process must stop.
    pub fn run_scheduled(&self) -> Result<(), Error> {
        while let Some((job, epoch)) = self.store.schedule.try_next() {
            self.run_job(job, epoch)?;
        }
        Ok(())
    }

    /// Makes [`run`](Compactor::run) return soon. Unfinished compactions continue after a restart.
    pub fn stop(&self) {
        self.store.schedule.stop();
    }

    fn run_job(&self, job: Job, epoch: u64) -> Result<(), Error> {
        tracing::debug!(revision = job.revision, "compaction begins");
        let started = Stopwatch::start();
        let hashed = self.options.hashing == Hashing::On && job.history == JobHistory::Complete;
        match hashed.then(|| self.hash(job, epoch)) {
            Some(Ok(Pause::Abandoned)) => return Ok(()),
            Some(Err(error)) if !error.is_lost_row() && self.store.storage().damage().is_none() => {
                return Err(error);
            }
            _ => {}
        }
        let Some(removed) = self.remove(job, epoch)? else { return Ok(()) };
        self.store.metrics.compactions.record_duration(started.elapsed());
        self.store.metrics.record_compaction();
        let sizes = self.store.storage().internals().database_sizes();
        tracing::info!(
            compact_revision = job.revision, took = ?started.elapsed(),
            number_of_keys_compacted = removed, current_db_size_bytes = sizes.total,
            current_db_size_in_use_bytes = sizes.in_use, "finished scheduled compaction"
        );
        self.store.schedule.finish(epoch);
        Ok(())
    }

    /// Computes the hash of the compaction, before any record is removed.
    fn hash(&self, job: Job, epoch: u64) -> Result<Pause, Error> {
        // Later compactions may be published already, but they remove nothing before this one is
        // finished.
        let mut hasher = Hasher::for_compaction(&self.store, job.previous, job.revision);
        let end = Revision::first_of(job.revision + 1).put_key();
        let summaries = self.store.current().1.internals().summaries();
        let batch_rows = self.options.batch_limit.saturating_mul(HASHED_BATCHES);
        let (mut rows, mut stopped) = (0_usize, None);
        for part in 0..summaries.parts() {
            summaries.scan(part, |row| {
                rows += 1;
                stopped = if row.key >= &end[..] {
                    Some(Ok(Pause::Resumed))
                } else if rows.is_multiple_of(batch_rows) && self.pause(epoch) == Pause::Abandoned {
                    Some(Ok(Pause::Abandoned))
                } else {
                    hasher.add_row(&self.store.index.read(), row).err().map(Err)
                };
                if stopped.is_none() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            match stopped.take().transpose()? {
                None => {}
                Some(Pause::Resumed) => break,
                Some(Pause::Abandoned) => return Ok(Pause::Abandoned),
            }
        }
        // The summaries of lost rows may be wrong.
        if let Some(damage) = self.store.storage().damage() {
            return Err(damage.into());
        }
        Ok(self.store.cache_hash(hasher.finish(), epoch))
    }

    /// Removes the records. Returns their number; `None` if the job must be abandoned.
    fn remove(&self, job: Job, epoch: u64) -> Result<Option<usize>, Error> {
        // A pinned handle cannot change the state that a snapshot installs meanwhile.
        let pinned =
            self.store.unless_abandoned(epoch, || self.store.storage().internals().pinned());
        let Some(storage) = pinned else { return Ok(None) };
        let (mut removed, mut dropped) = (0, Vec::new());
        let mut from = Some(Vec::new());
        let mut stopwatch = Stopwatch::start();
        while let Some(start) = from {
            let step = || {
                let mut index = self.store.index.write();
                let next = index.compact_from(&start, job.revision, &mut dropped);
                // After a plain unlock, the next step would have the lock before a waiting request has woken up.
                RwLockWriteGuard::unlock_fair(index);
                next
            };
            let Some(next) = self.store.unless_abandoned(epoch, step) else { return Ok(None) };
            from = next;
            if dropped.len() < self.options.batch_limit && from.is_some() {
                continue;
            }
            self.store.metrics.index_steps.record_duration(stopwatch.lap());
            for dropped in dropped.chunks(self.options.batch_limit) {
                removed += dropped.len();
                stopwatch = Stopwatch::start();
                self.delete(&storage, dropped)?;
                self.store.metrics.removals.record_duration(stopwatch.lap());
                self.store.metrics.compacted.add(dropped.len() as u64);
                if self.pause(epoch) == Pause::Abandoned {
                    return Ok(None);
                }
            }
            dropped.clear();
            stopwatch = Stopwatch::start();
        }
        if self.reclaim(epoch)? == Pause::Abandoned {
            return Ok(None);
        }
        let mut batch = Batch::default();
        batch.put(Table::Meta, FINISHED, &Revision::first_of(job.revision).put_key());
        storage.commit(batch)?;
        Ok(Some(removed))
    }

    /// Frees the space of the removed records. While clients write, it rests as long as it works.
    fn reclaim(&self, epoch: u64) -> Result<Pause, Error> {
        loop {
            let (started, revision) = (Stopwatch::start(), self.store.visible());
            let has_more = self.store.storage().internals().reclaim()?;
            let must_rest = has_more && self.store.visible() != revision;
            let rest = if must_rest { started.elapsed() } else { Duration::ZERO };
            let pause = self.store.schedule.pause(epoch, rest);
            if !has_more || pause == Pause::Abandoned {
                return Ok(pause);
            }
        }
    }

    fn delete(&self, storage: &Storage, dropped: &[(Revision, Kind)]) -> Result<(), Error> {
        let mut batch = Batch::default();
        batch.defer_reclaim();
        let keeps_tombstones = self.keeps_tombstones.load(Ordering::Relaxed);
        for &(revision, kind) in dropped.iter().filter(|it| it.1 == Kind::Put || !keeps_tombstones)
        {
            batch.delete(Table::Key, &RecordKey { revision, kind }.encode());
        }
        match storage.commit(batch) {
            Err(error) if error.is_damage() => {
                self.keeps_tombstones.store(true, Ordering::Relaxed);
                // Retry each half, so that only the unreadable records remain.
                let mut halves =
                    dropped.chunks(dropped.len().div_ceil(2)).filter(|_| dropped.len() > 1);
                halves.try_for_each(|half| self.delete(storage, half))
            }
            committed => Ok(committed?),
        }
    }

    fn pause(&self, epoch: u64) -> Pause {
        self.store.schedule.pause(epoch, self.next_pause())
    }

    /// The length of the pause that begins now.
    fn next_pause(&self) -> Duration {
        let metrics = &self.store.metrics;
        let operations = metrics.puts.get() + metrics.deletes.get() + metrics.ranges.get();
        let is_quiet = self.seen_operations.swap(operations, Ordering::Relaxed) == operations;
        match self.options.sleep_interval {
            interval if is_quiet && interval <= DEFAULT_SLEEP_INTERVAL => Duration::ZERO,
            interval => interval,
        }
    }
}

#[cfg(test)]
mod tests {
    use etcd_storage::StorageOptions;
    use tempfile::TempDir;

    use super::*;
    use crate::{LeaseChange, Mvcc, Previous, PutArgs, RangeQuery, Writer};

    /// A store in which one key has the revisions 2 to 4.
    fn store(directory: &TempDir) -> Result<(Storage, Mvcc, Writer), Error> {
        let storage = Storage::open(directory.path(), StorageOptions::default())?;
        let (mvcc, mut writer) = Mvcc::open(storage.clone())?;
        let mut batch = Batch::new();
        for _ in 2..=4 {
            let mut txn = writer.begin(&mut batch);
            let lease = LeaseChange::Set(0);
            txn.put(PutArgs { key: b"k", value: Some(b"v"), lease, previous: Previous::Ignored })?;
            txn.finish();
        }
        storage.commit(batch)?;
        writer.publish();
        Ok((storage, mvcc, writer))
    }

    #[test]
    fn the_compactor_pauses_only_after_a_read_or_a_write_unless_its_interval_was_raised()
    -> Result<(), Error> {
        let directory = tempfile::tempdir().expect("a directory");
        let (_storage, mvcc, _writer) = store(&directory)?;
        let two_pauses = |compactor: &Compactor| [(); 2].map(|()| compactor.next_pause());
        let compactor = mvcc.compactor(CompactorOptions::default());
        assert_eq!(two_pauses(&compactor), [DEFAULT_SLEEP_INTERVAL, Duration::ZERO], "after puts");
        mvcc.metrics().ranges.increment();
        assert_eq!(two_pauses(&compactor), [DEFAULT_SLEEP_INTERVAL, Duration::ZERO], "after a get");

        let sleep_interval = 2 * DEFAULT_SLEEP_INTERVAL;
        let slow = mvcc.compactor(CompactorOptions { sleep_interval, ..Default::default() });
        assert_eq!(two_pauses(&slow), [sleep_interval; 2]);
        Ok(())
    }

    #[test]
    fn a_compaction_of_a_replaced_state_leaves_the_new_state_alone() -> Result<(), Error> {
        let directories = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
        let (storage, mvcc, mut writer) = store(&directories[0])?;
        let mut batch = Batch::new();
        writer.compact(4, &mut batch)?;
        storage.commit(batch)?;
        writer.publish();
        let compactor = mvcc.compactor(CompactorOptions::default());
        let (job, epoch) = compactor.store.schedule.try_next().expect("a job");

        writer.reload_from(&store(&directories[1])?.0)?;
        assert_eq!(compactor.remove(job, epoch)?, None);
        let oldest = RangeQuery { key: "k".into(), revision: 2, ..RangeQuery::default() };
        assert_eq!(mvcc.range(&oldest)?.kvs.len(), 1);
        Ok(())
    }
}
