//! One generation of the state: all tables in one directory, with their writes, flushes and
//! compactions.

mod indexing;
pub(crate) mod reclamation;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use etcd_disk::Spill;
use etcd_disk::free_space::{self, FREE_BYTES_MIN, Reserve};
use etcd_metrics::Stopwatch;
use etcd_revisions::{
    Appender, Contents, IndexedFile, ReclaimPolicy, Replacement, Revisions, RowLocation,
};
use parking_lot::{Mutex, MutexGuard};
use rocksdb::{
    BlockBasedOptions, Cache, ColumnFamily, DB, DBCompressionType, ReadOptions, WriteBatch,
    WriteOptions,
};

use crate::batch::{Change, LazyRows};
use crate::conversion_pause::Pauses;
use crate::sizes::{InUse, compaction_bytes};
use crate::tables::column_families::{self, Family};
use crate::{Batch, Error, Sizes, StateMetrics, StorageOptions, engine_error, manifest};

/// A flush is due when the memtable holds `write_buffer_bytes`. At this multiple of that size,
/// commits stall until the memtable is flushed.
const STALL_FACTOR: u64 = 4;
/// RocksDB's own write buffer is this multiple of `write_buffer_bytes`, so that RocksDB never has a
/// reason to flush.
const WRITE_BUFFER_FACTOR: usize = 8;
/// The approximate memory that a row takes in the memtable in addition to its key and value.
const ROW_OVERHEAD: usize = 64;

/// A flush syncs while commits go on, until a sync has fewer bytes than this. Only then does it block them.
const SMALL_SYNC_BYTES: usize = 1 << 20;
/// The maximum number of syncs that a flush makes before it blocks commits. It repeats the sync
/// until concurrent commits have left little unsynced data.
const SYNCS_MAX: usize = 4;

/// A flush indexes up to this many bytes of rows, so that they have their own checksums even after
/// a crash. The maintainer indexes larger amounts.
const FLUSH_INDEX_BYTES: u32 = 4 << 20;
/// A flush indexes up to this many additional bytes while it blocks commits.
const BLOCKING_INDEX_BYTES: u32 = 64 << 10;
/// The last flush before a stop indexes up to this many bytes.
const STOP_INDEX_BYTES: u32 = 64 << 20;

/// All tables in one directory.
pub(crate) struct Generation {
    pub(crate) number: u64,
    pub(crate) is_writable: bool,
    pub(crate) path: PathBuf,
    /// Declared before `removal`: RocksDB is closed before its files are removed.
    pub(crate) db: DB,
    pub(crate) revisions: Arc<Revisions>,
    pub(crate) pauses: Arc<Mutex<Pauses>>,
    pub(crate) spill: Spill,
    removal: RemovalOnDrop,
    in_use: InUse,
    /// Held during a sync or a flush.
    flushing: Mutex<AutoCompaction>,
    /// The first error of a commit or a flush. What reached the disk is unknown then, so all later
    /// writes fail with the same error.
    failure: OnceLock<Error>,
    /// The first damage that a read has found outside the revision files, which keep their own.
    damage: OnceLock<Error>,
    /// About how many bytes the memtable holds.
    unflushed_bytes: AtomicU64,
    /// The part of `unflushed_bytes` that is in the tables of the journal and the authors. Their
    /// rows are never overwritten.
    unflushed_appended_bytes: AtomicU64,
    /// An upper bound on the disk space that the running rewrite takes.
    pub(crate) rewriting_bytes: AtomicU64,
    /// See [`StorageInternals::set_refuses_puts`](crate::StorageInternals::set_refuses_puts).
    pub(crate) refuses_puts: AtomicBool,
    /// The most bytes that were in use since the last full compaction.
    peak_bytes: AtomicU64,
    /// The number of unflushed bytes at which a flush is due.
    unflushed_limit: u64,
    /// The options of lookups. They are reused, because creating them takes a noticeable part of a
    /// lookup's time.
    pub(crate) read_options: ReadOptions,
    pub(crate) metrics: Arc<StateMetrics>,
}

/// The work that is due after a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Maintenance {
    None,
    /// The revision files should be synced, in the background.
    Sync,
    /// The state should be flushed, in the background.
    Flush,
    /// The state must be flushed before anything else is committed.
    FlushNow,
}

/// Whether RocksDB compacts its files on its own.
///
/// Compactions are allowed only while the disk has room for a second copy of the files. When a
/// compaction runs out of space, RocksDB recovers with a flush of its own, which would be ahead of
/// the revision files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum AutoCompaction {
    #[default]
    Off,
    On,
}

/// What a flush does with the active revision file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ActiveFile {
    KeepOpen,
    /// Closes it, so that hard links to it can be made: no file that is closed ever grows.
    Close,
}

/// Removes the files of a replaced generation once its last user drops it.
struct RemovalOnDrop {
    path: PathBuf,
    is_replaced: AtomicBool,
}

impl Drop for RemovalOnDrop {
    fn drop(&mut self) {
        if !self.is_replaced.load(Ordering::Acquire) {
            return;
        }
        if let Err(error) = std::fs::remove_dir_all(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "could not remove replaced state");
        }
    }
}

impl Generation {
    /// Whether a directory has files with rows.
    pub(crate) fn exists_in(directory: &Path) -> bool {
        Revisions::exist_in(directory) || column_families::has_sst_files(directory)
    }

    /// Creates an empty generation at `path`.
    pub(crate) fn create(
        number: u64,
        path: &Path,
        options: &StorageOptions,
        metrics: Arc<StateMetrics>,
    ) -> Result<Generation, Error> {
        let cache = Cache::new_lru_cache(options.block_cache_bytes / 4);
        let db = column_families::open(|_| rocksdb_options(options, true, &cache), path)?;
        let revisions = manifest::open_revisions(path, &db, options.block_cache_bytes)?;
        let new = Generation::new(number, path, db, revisions.into(), options, metrics);
        Ok(Generation { is_writable: true, ..new })
    }

    /// Opens the generation at `path` for reads. Changes nothing on disk.
    pub(crate) fn open_to_read(
        number: u64,
        path: &Path,
        options: &StorageOptions,
        metrics: Arc<StateMetrics>,
    ) -> Result<Generation, Error> {
        let open = || {
            let db = column_families::open_to_read(path)?;
            let revisions = manifest::open_revisions(path, &db, options.block_cache_bytes)?;
            Ok(Generation::new(number, path, db, revisions.into(), options, metrics))
        };
        open().map_err(|error| column_families::in_use_or(path, error))
    }

    /// Reopens a read-only generation for writes. Removes from its directory what a crash left:
    /// files that are newer than the last flush, and those of an interrupted compaction.
    pub(crate) fn open_to_write(&self, options: &StorageOptions) -> Result<Generation, Error> {
        let cache = Cache::new_lru_cache(options.block_cache_bytes / 4);
        let db = column_families::open(|_| rocksdb_options(options, false, &cache), &self.path)?;
        self.revisions.remove_unlisted(&self.path);
        let (revisions, metrics) = (self.revisions.clone(), self.metrics.clone());
        let new = Generation::new(self.number, &self.path, db, revisions, options, metrics);
        Ok(Generation { is_writable: true, ..new })
    }

    fn new(
        number: u64,
        path: &Path,
        db: DB,
        revisions: Arc<Revisions>,
        options: &StorageOptions,
        metrics: Arc<StateMetrics>,
    ) -> Generation {
        let removal = RemovalOnDrop { path: path.to_owned(), is_replaced: AtomicBool::new(false) };
        Generation {
            number,
            is_writable: false,
            path: path.to_owned(),
            in_use: InUse::of(&db),
            db,
            revisions,
            pauses: Arc::default(),
            spill: Spill::new(path),
            removal,
            flushing: Mutex::default(),
            failure: OnceLock::new(),
            damage: OnceLock::new(),
            unflushed_bytes: AtomicU64::new(0),
            unflushed_appended_bytes: AtomicU64::new(0),
            rewriting_bytes: AtomicU64::new(0),
            refuses_puts: AtomicBool::new(false),
            peak_bytes: AtomicU64::new(0),
            unflushed_limit: options.write_buffer_bytes,
            read_options: ReadOptions::default(),
            metrics,
        }
    }

    /// See [`Storage::commit`](crate::Storage::commit).
    pub(crate) fn commit(&self, batch: Batch) -> Result<Maintenance, Error> {
        self.check_failure()?;
        let started = Stopwatch::start();
        let Batch { rows, lazy_rows, other_changes, mut deletions, counts, defers_reclaim, .. } =
            batch;
        let deletion_lock = (!deletions.is_empty()).then(|| self.revisions.lock_deletions());
        let deleted = match deletion_lock {
            Some(_) => {
                self.peak_bytes.fetch_max(self.sizes().in_use, Ordering::Relaxed);
                self.record_damage(self.revisions.find(&mut deletions))?
            }
            None => Vec::new(),
        };
        let mut appender = self.revisions.appender();
        let written = self.write_batch(&mut appender, &rows, lazy_rows, &deleted, other_changes);
        // After an error, a flush would make only a part of the batch durable.
        let bytes = written.inspect_err(|error| self.fail(error))?;
        let is_sync_due = appender.is_sync_due();
        drop(appender);
        let unflushed = self.unflushed_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.unflushed_appended_bytes.fetch_add(counts.uncounted_bytes, Ordering::Relaxed);
        self.in_use.count(counts);
        self.metrics.commits.record_duration(started.elapsed());
        if deletion_lock.is_some() && !defers_reclaim {
            while self.reclaim_next(ReclaimPolicy::MostDeleted)? {}
        }
        Ok(match unflushed / self.unflushed_limit.max(1) {
            0 if is_sync_due => Maintenance::Sync,
            0 => Maintenance::None,
            1..STALL_FACTOR => Maintenance::Flush,
            STALL_FACTOR.. => Maintenance::FlushNow,
        })
    }

    /// Replaces a closed file by its compressed or decompressed form.
    pub(crate) fn replace_file(&self, file: &IndexedFile, new: Replacement) -> Result<(), Error> {
        self.unless_obsolete(file, || {
            let new = Arc::new(new.install(&file.file)?);
            self.revisions.appender().replace_form(&new);
            Ok(())
        })
    }

    /// Calls `change`, unless the file is obsolete. Meanwhile no flush can remove the file, and no
    /// checkpoint can link it.
    pub(crate) fn unless_obsolete(
        &self,
        file: &IndexedFile,
        change: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let _flushing = self.flushing.lock();
        self.check_failure()?;
        let is_used =
            self.revisions.contents().files().any(|it| it.file.number == file.file.number);
        if is_used { change() } else { Ok(()) }
    }

    /// Writes the changes of a batch. Returns about how many bytes they add to the memtable.
    fn write_batch(
        &self,
        appender: &mut Appender,
        rows: &[u8],
        lazy_rows: Vec<LazyRows>,
        deleted: &[RowLocation],
        other_changes: Vec<Change>,
    ) -> Result<u64, Error> {
        let family = Family::Others.handle(&self.db);
        let mut write = WriteBatch::default();
        let has_rows = !rows.is_empty() || !lazy_rows.is_empty();
        let mut appended = 0;
        for mut lazy in lazy_rows {
            appender.append(&rows[appended..lazy.place])?;
            lazy.parts.try_for_each(|part| appender.append(&part.rows))?;
            appended = lazy.place;
        }
        appender.append(&rows[appended..])?;
        appender.mark_deleted(deleted);
        if has_rows || !deleted.is_empty() {
            appender.put_change_counter(|key, value| write.put_cf(family, key, value));
        }
        other_changes.into_iter().for_each(|change| change.write(&mut write, family));
        let bytes = (write.size_in_bytes() + ROW_OVERHEAD * write.len()) as u64;
        self.write(write)?;
        Ok(bytes)
    }

    /// Syncs the revision files ahead of the next flush, so that the flush has little to sync and
    /// delays other syncs less.
    pub(crate) fn sync(&self) -> Result<(), Error> {
        let _flushing = self.flushing.lock();
        self.check_failure()?;
        let unsynced = self.revisions.appender().take_unsynced();
        let started = Stopwatch::start();
        unsynced.sync().inspect_err(|error| self.fail(error))?;
        let took = started.elapsed();
        self.revisions.appender().pause_syncs(took);
        Ok(())
    }

    pub(crate) fn has_unflushed_changes(&self) -> bool {
        self.unflushed_bytes.load(Ordering::Relaxed) > 0
    }

    /// Whether a flush, or a sync ahead of one, is in progress.
    pub(crate) fn is_flushing(&self) -> bool {
        self.flushing.is_locked()
    }

    /// See [`Storage::flush`](crate::Storage::flush).
    pub(crate) fn flush(&self) -> Result<(), Error> {
        self.flush_locked(&mut self.flushing.lock(), ActiveFile::KeepOpen).map(drop)
    }

    /// See [`StorageInternals::flush_before_stop`](crate::StorageInternals::flush_before_stop).
    pub(crate) fn flush_before_stop(&self) -> Result<(), Error> {
        let mut flushing = self.flushing.lock();
        self.flush_locked(&mut flushing, ActiveFile::KeepOpen)?;
        self.index_newest(STOP_INDEX_BYTES);
        Ok(())
    }

    /// See [`Storage::compact`](crate::Storage::compact).
    pub(crate) fn compact(&self) -> Result<(), Error> {
        let started = Stopwatch::start();
        let _compacting = self.metrics.compacting.hold();
        self.reclaim_all()?;
        // A flush that runs out of space would end the process.
        self.check_free_space()?;
        let mut flushing = self.flushing.lock();
        self.flush_locked(&mut flushing, ActiveFile::KeepOpen)?;
        self.check_free_space()?;
        let compacted = column_families::compact(&self.db).map_err(|error| self.error(&error));
        compacted.inspect_err(|error| self.fail(error))?;
        self.in_use.reset(&self.db);
        self.peak_bytes.store(0, Ordering::Relaxed);
        self.metrics.compactions.record_duration(started.elapsed());
        Ok(())
    }

    /// Fails with `NoSpace` unless the disk has room for a second copy of RocksDB's files.
    fn check_free_space(&self) -> Result<(), Error> {
        let needed = compaction_bytes(&self.db) + FREE_BYTES_MIN;
        free_space::check(&self.path, needed, Reserve::None)
    }

    /// See [`StorageInternals::check_space_to_flush`](crate::StorageInternals::check_space_to_flush).
    pub(crate) fn check_space_to_flush(&self) -> Result<(), Error> {
        free_space::check(&self.path, self.unflushed_bytes.load(Ordering::Relaxed), Reserve::Small)
    }

    /// See [`Storage::checkpoint`](crate::Storage::checkpoint).
    pub(crate) fn checkpoint(&self, directory: &Path) -> Result<(), Error> {
        // While the lock is held, no other flush removes files that this flush has listed.
        let mut flushing = self.flushing.lock();
        let flushed = self.flush_locked(&mut flushing, ActiveFile::Close)?;
        match column_families::checkpoint(&self.db, directory) {
            // RocksDB copies files itself if links are not supported or lead to another file
            // system, but not if they are not permitted.
            Err(error) if error.as_ref().contains("Operation not permitted") => {
                column_families::copy(&self.path, directory)?;
            }
            done => done.map_err(|error| engine_error::from_rocksdb(directory, &error))?,
        }
        flushed.link(directory)
    }

    /// Passes on the result of a read, and remembers the error if it is damage.
    pub(crate) fn record_damage<T>(&self, read: Result<T, Error>) -> Result<T, Error> {
        read.inspect_err(|error| self.remember_if_damage(error))
    }

    fn remember_if_damage(&self, error: &Error) {
        if let Error::Damaged { path, .. } = error
            && !Revisions::is_file_in(&self.path, Path::new(path))
        {
            // Only the first damage is kept.
            let _ = self.damage.set(error.clone());
        }
    }

    /// Returns the result of reading a checkpoint. If a file of the checkpoint is damaged, this
    /// verifies the state's own hard link to that file.
    pub(crate) fn record_checkpoint_damage(&self, read: Result<(), Error>) -> Result<(), Error> {
        if let Err(Error::Damaged { path, .. }) = &read
            && let Some(name) = Path::new(path).file_name()
            && let Some(file) =
                self.revisions.closed().iter().find(|it| it.file.path.ends_with(name))
        {
            return file.verify().and(read);
        }
        self.record_damage(read)
    }

    pub(crate) fn damage(&self) -> Option<Error> {
        self.damage.get().cloned().or_else(|| self.revisions.contents().first_loss())
    }

    /// See [`StorageInternals::database_sizes`](crate::StorageInternals::database_sizes).
    pub(crate) fn database_sizes(&self) -> Sizes {
        let Sizes { total, in_use } = self.sizes();
        Sizes { total: self.peak_bytes.load(Ordering::Relaxed).clamp(in_use, total), in_use }
    }

    pub(crate) fn sizes(&self) -> Sizes {
        let (total, deleted) = self.revisions.sizes();
        let others = self.in_use.sizes(&self.db);
        Sizes { total: others.total + total, in_use: others.in_use + (total - deleted) }
    }

    /// Marks the files for removal when the last user drops this generation.
    pub(crate) fn remove_when_unused(&self) {
        self.removal.is_replaced.store(true, Ordering::Release);
    }

    /// Flushes, and returns the revisions that are durable now.
    fn flush_locked(
        &self,
        flushing: &mut MutexGuard<'_, AutoCompaction>,
        active_file: ActiveFile,
    ) -> Result<Contents, Error> {
        self.check_failure()?;
        let started = Stopwatch::start();
        let flushed = self.try_flush(flushing, active_file);
        match &flushed {
            Ok(_) => self.metrics.flushes.record_duration(started.elapsed()),
            Err(error) => self.fail(error),
        }
        flushed
    }

    /// Syncs the revision files, then flushes RocksDB, which holds their manifest.
    fn try_flush(
        &self,
        flushing: &mut MutexGuard<'_, AutoCompaction>,
        active_file: ActiveFile,
    ) -> Result<Contents, Error> {
        // A lack of space is ignored here, because the write that fails will report it.
        let make_room = || free_space::check(&self.path, self.flush_bytes(), Reserve::None);
        let _ = make_room();
        let wait_for_descriptors =
            || etcd_disk::wait_for_flush(&self.path).map_err(|it| Error::from_io(&self.path, &it));
        wait_for_descriptors()?;
        self.set_auto_compaction(flushing)?;
        for _ in 0..SYNCS_MAX {
            let unsynced = self.revisions.appender().take_unsynced();
            let is_small = unsynced.bytes < SMALL_SYNC_BYTES;
            unsynced.sync()?;
            if is_small {
                break;
            }
        }
        self.index_newest(FLUSH_INDEX_BYTES);
        // Commits wait from here on until the appender is dropped.
        let mut appender = self.revisions.appender();
        // The last commit may have failed halfway.
        self.check_failure()?;
        match active_file {
            ActiveFile::KeepOpen => appender.write_buffer()?,
            ActiveFile::Close => appender.close_file()?,
        }
        appender.take_unsynced().sync()?;
        self.index_newest(BLOCKING_INDEX_BYTES);
        let mut write = WriteBatch::default();
        manifest::put(&mut appender, &mut write, Family::Others.handle(&self.db));
        let (flushed, obsolete) = (appender.contents(), appender.take_obsolete_files());
        self.write(write)?;
        let _ = make_room();
        wait_for_descriptors()?;
        column_families::start_flush(&self.db).map_err(|error| self.error(&error))?;
        self.unflushed_bytes.store(0, Ordering::Relaxed);
        self.unflushed_appended_bytes.store(0, Ordering::Relaxed);
        drop(appender);
        column_families::wait_for_flush(&self.db).map_err(|error| self.error(&error))?;
        obsolete.iter().for_each(|file| file.remove());
        Ok(flushed)
    }

    /// About what a flush writes. Most of a memtable is overhead and replaced rows.
    pub(crate) fn flush_bytes(&self) -> u64 {
        let appended = self.unflushed_appended_bytes.load(Ordering::Relaxed);
        (1 << 20) + appended.max(self.unflushed_bytes.load(Ordering::Relaxed) / 4)
    }

    /// Turns RocksDB's own compactions on or off, depending on the free disk space.
    fn set_auto_compaction(&self, current: &mut AutoCompaction) -> Result<(), Error> {
        let wanted = match free_space::has_spare(&self.path, compaction_bytes(&self.db))? {
            true => AutoCompaction::On,
            false => AutoCompaction::Off,
        };
        if *current != wanted {
            let is_on = wanted == AutoCompaction::On;
            let set = column_families::set_auto_compaction(&self.db, is_on);
            set.map_err(|error| self.error(&error))?;
            *current = wanted;
        }
        Ok(())
    }

    fn write(&self, write: WriteBatch) -> Result<(), Error> {
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        self.db.write_opt(write, &options).map_err(|error| self.error(&error))
    }

    /// Makes all later writes fail with this error, or with the first one if there were several.
    fn fail(&self, error: &Error) {
        // RocksDB's compactions read too, and the next write or flush gets their error.
        self.remember_if_damage(error);
        let _ = self.failure.set(error.clone());
        // After a full disk RocksDB would resume once there is space, and flush on its own.
        self.db.cancel_all_background_work(false);
    }

    pub(crate) fn check_failure(&self) -> Result<(), Error> {
        self.failure.get().map_or(Ok(()), |error| Err(error.clone()))
    }

    /// The column family with all tables but [`Table::Key`](crate::Table::Key).
    pub(crate) fn others(&self) -> &ColumnFamily {
        Family::Others.handle(&self.db)
    }

    pub(crate) fn error(&self, error: &rocksdb::Error) -> Error {
        engine_error::from_rocksdb(&self.path, error)
    }
}

fn rocksdb_options(options: &StorageOptions, is_new: bool, cache: &Cache) -> rocksdb::Options {
    let mut blocks = BlockBasedOptions::default();
    blocks.set_block_cache(cache);
    // A lookup reads, verifies and decompresses a whole block.
    blocks.set_block_size(4 << 10);
    blocks.set_format_version(5);
    // With a bloom filter a lookup skips most files that do not have its row.
    blocks.set_bloom_filter(10.0, false);
    // Indexes and filters take less than a hundredth of the data, and stay in memory outside the
    // cache. In the cache those of a large store would evict each other and all blocks.
    blocks.set_cache_index_and_filter_blocks(false);

    let mut rocksdb = rocksdb::Options::default();
    rocksdb.create_if_missing(is_new);
    rocksdb.set_block_based_table_factory(&blocks);
    // RocksDB must not flush on its own, as the revisions that belong to the flush may not be
    // synced yet. So its write buffer has room for more than is ever written between two flushes.
    rocksdb.set_write_buffer_size(
        WRITE_BUFFER_FACTOR
            * usize::try_from(options.write_buffer_bytes)
                .unwrap_or(usize::MAX / WRITE_BUFFER_FACTOR),
    );
    // The memtable grows in these steps. It counts towards the size that clients see and quotas
    // limit, so the steps must be small compared with a small quota.
    rocksdb.set_arena_block_size(16 << 10);
    rocksdb.set_max_write_buffer_number(3);
    // The first flush turns compactions on if the disk has room for them.
    rocksdb.set_disable_auto_compactions(true);
    rocksdb.set_max_open_files(options.max_open_files);
    rocksdb.set_max_background_jobs(2);
    // RocksDB aborts the process if it cannot start a thread.
    rocksdb.set_max_file_opening_threads(1);
    rocksdb.set_compression_type(DBCompressionType::Lz4);
    rocksdb.set_bytes_per_sync(1 << 20);
    // There is only one writer.
    rocksdb.set_allow_concurrent_memtable_write(false);
    // At the default level, each flush adds kilobytes to RocksDB's own log. A thread that rotates that log spins
    // until no other thread writes to it.
    rocksdb.set_log_level(rocksdb::LogLevel::Warn);
    rocksdb.set_keep_log_file_num(2);
    rocksdb.set_max_log_file_size(1 << 20);
    rocksdb.set_stats_dump_period_sec(0);
    rocksdb.set_stats_persist_period_sec(0);
    rocksdb
}
