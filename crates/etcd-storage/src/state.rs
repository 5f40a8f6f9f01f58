//! The replicated state: reads, atomic writes, flushes, checkpoints, and the install of snapshots.

pub(crate) mod directories;
pub(crate) mod view;
pub(crate) mod summaries;
pub(crate) mod frozen_revisions;
mod attached;
mod damage;
mod space;
pub(crate) mod kept_copy;

use std::ops::{ControlFlow, Deref, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::JoinHandle;

use arc_swap::{ArcSwap, Guard};
use bytes::Bytes;
use etcd_disk::free_space::{self, FREE_BYTES_MIN, Reserve};
use etcd_revisions::Summarizer;
use parking_lot::Mutex;
use rocksdb::ReadOptions;

use crate::generation::{Generation, Maintenance};
use crate::state::directories::Generations;
use crate::state::frozen_revisions::FrozenRevisions;
use crate::state::summaries::Summaries;
use crate::tables::column_families::{self, Family};
use crate::tables::scan;
use crate::{
    Batch, ConversionPause, EngineStats, Error, FrozenView, Seek, Sizes, StateMetrics,
    StorageOptions, TableId, View, engine_error, manifest,
};

/// The number of the first generation.
const FIRST_GENERATION: u64 = 1;

/// The replicated state of one member. It is cheap to clone, and all clones share the same state.
///
/// Writes are durable only after a [`flush`](Storage::flush). Dropping the last clone flushes too,
/// but can only log an error.
#[derive(Clone)]
pub struct Storage {
    shared: Arc<Shared>,
}

/// A [`Storage`] with the methods that only etcd's server and etcd-raft need. They can change in any release.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct StorageInternals<'s>(&'s Storage);

impl Deref for StorageInternals<'_> {
    type Target = Storage;

    fn deref(&self) -> &Storage {
        self.0
    }
}

struct Shared {
    generations: Generations,
    options: StorageOptions,
    /// [`Storage::install`] replaces the generation. Reads in progress finish on the old one.
    current: ArcSwap<Generation>,
    metrics: Arc<StateMetrics>,
    /// The thread that last synced or flushed in the background.
    background: Mutex<Option<JoinHandle<()>>>,
    flushes_at_drop: AtomicBool,
}

impl Drop for Shared {
    fn drop(&mut self) {
        // The thread must not outlive the state.
        if let Some(thread) = self.background.lock().take() {
            thread.join().expect("a sync or flush does not panic");
        }
        let generation = self.current.load();
        if self.flushes_at_drop.load(Relaxed)
            && generation.has_unflushed_changes()
            && let Err(error) = generation.flush()
        {
            tracing::warn!(%error, "closed a state without its last commits");
        }
    }
}

impl std::fmt::Debug for Storage {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Storage").field("path", &self.shared.current.load().path).finish()
    }
}

impl Storage {
    /// Opens the state in `directory`, or creates an empty one if there is none.
    ///
    /// # Errors
    /// `InUse`, `Foreign`, `Damaged` or `Io`. Nothing was changed on disk then.
    pub fn open(directory: &Path, options: StorageOptions) -> Result<Storage, Error> {
        let storage = match Storage::open_to_read(directory, options.clone())? {
            Some(storage) => storage,
            None => Storage::create(directory, options)?,
        };
        storage.internals().begin_to_write()?;
        Ok(storage)
    }

    /// The handle with the methods that only etcd's server and etcd-raft need.
    #[doc(hidden)]
    pub fn internals(&self) -> StorageInternals<'_> {
        StorageInternals(self)
    }

    /// Opens the state in `directory`; `None` if there is none. Nothing is changed on disk before
    /// the first write, or [`StorageInternals::begin_to_write`].
    ///
    /// # Errors
    /// As [`Storage::open`].
    pub fn open_to_read(
        directory: &Path,
        options: StorageOptions,
    ) -> Result<Option<Storage>, Error> {
        let generations = Generations::open(directory)?;
        let current = generations.current()?;
        let number = current.unwrap_or(FIRST_GENERATION);
        let path = generations.path(number);
        // A checkpoint that was copied there has no pointer file yet.
        if current.is_none() && !Generation::exists_in(&path) {
            return Ok(None);
        }
        let metrics = Arc::new(StateMetrics::default());
        let generation = Generation::open_to_read(number, &path, &options, metrics)?;
        Ok(Some(Storage::with(generations, options, generation.into())))
    }

    fn create(directory: &Path, options: StorageOptions) -> Result<Storage, Error> {
        let generations = Generations::open(directory)?;
        let (path, metrics) = (generations.path(FIRST_GENERATION), Arc::default());
        let generation = Generation::create(FIRST_GENERATION, &path, &options, metrics)?;
        generations.point_to(FIRST_GENERATION)?;
        Ok(Storage::with(generations, options, generation.into()))
    }

    fn with(
        generations: Generations,
        options: StorageOptions,
        generation: Arc<Generation>,
    ) -> Storage {
        let shared = Shared {
            generations,
            options,
            metrics: generation.metrics.clone(),
            current: ArcSwap::new(generation),
            background: Mutex::default(),
            flushes_at_drop: AtomicBool::new(true),
        };
        Storage { shared: Arc::new(shared) }
    }

    /// The current generation, made writable if it is not.
    fn writable(&self) -> Result<Guard<Arc<Generation>>, Error> {
        let current = self.shared.current.load();
        if current.is_writable {
            return Ok(current);
        }
        self.internals().begin_to_write()?;
        Ok(self.shared.current.load())
    }

    pub(crate) fn generation(&self) -> Arc<Generation> {
        self.shared.current.load_full()
    }

    /// The value of `key` in `table`.
    pub fn get(&self, table: impl Into<TableId>, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let generation = self.shared.current.load();
        let table = table.into();
        if table.has_revisions() {
            return generation.record_damage(generation.revisions.get(key));
        }
        let (family, row) = (generation.others(), table.row(key));
        let value = generation.db.get_pinned_cf_opt(family, row, &generation.read_options);
        let value = generation.record_damage(value.map_err(|error| generation.error(&error)))?;
        Ok(value.map(|value| Bytes::copy_from_slice(&value)))
    }

    /// Passes every row of `range` to `visit` in key order, as of one moment, until it breaks.
    ///
    /// An empty end means the end of the table. The scan does not fill the block cache.
    pub fn scan(
        &self,
        table: impl Into<TableId>,
        range: Range<&[u8]>,
        mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        self.internals().scan_with_seeks(table, range, |key, value| visit(key, value).into())
    }

    /// The row with the greatest key of `table`.
    pub fn last(&self, table: impl Into<TableId>) -> Result<Option<(Bytes, Bytes)>, Error> {
        let generation = self.shared.current.load_full();
        let table = table.into();
        if table.has_revisions() {
            return generation.record_damage(generation.revisions.last());
        }
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(table.row(&[]));
        options.set_iterate_upper_bound(table.end());
        let mut rows = generation.db.raw_iterator_cf_opt(generation.others(), options);
        rows.seek_to_last();
        let last = rows
            .item()
            .map(|(row, value)| (Bytes::copy_from_slice(&row[1..]), Bytes::copy_from_slice(value)));
        generation.record_damage(rows.status().map_err(|error| generation.error(&error)))?;
        Ok(last)
    }

    /// Calls `read` with a view of all tables as they are now. Commits are not blocked. Rows that
    /// they replace stay on disk until `read` returns.
    pub fn with_view<T>(&self, read: impl FnOnce(&View<'_>) -> T) -> T {
        let generation = self.shared.current.load_full();
        read(&View::new(&generation))
    }

    /// As [`Storage::with_view`], for reads in several steps.
    pub fn freeze(&self) -> FrozenView {
        FrozenView::new(self.shared.current.load_full())
    }

    /// Applies all changes of `batch` atomically. They are durable after the next [`flush`].
    ///
    /// A batch that deletes rows of [`Table::Key`](crate::Table::Key) may take tens of
    /// milliseconds, as it also rewrites files with many deleted rows. Other batches can be
    /// committed meanwhile.
    ///
    /// # Errors
    /// `NoSpace` or `Io`: all later writes fail too, and the caller must stop the process. `Io`,
    /// too, if the batch has a key that is too long: then nothing was written.
    ///
    /// [`flush`]: Storage::flush
    pub fn commit(&self, mut batch: Batch) -> Result<(), Error> {
        let generation = self.writable()?;
        if let Some(len) = batch.invalid_key_len {
            let path = generation.path.display().to_string();
            let reason = format!("a revision's key is too long: {len} bytes");
            return Err(Error::Io { path, reason });
        }
        let refuse = |reason: &str| Error::Io {
            path: generation.path.display().to_string(),
            reason: reason.to_owned(),
        };
        if let Some(attached) = self.take_attached().map_err(refuse)? {
            batch.add_missing_puts(&attached);
        }
        match generation.commit(batch)? {
            Maintenance::None => {}
            Maintenance::Sync => self.run_in_background(Generation::sync),
            Maintenance::Flush => self.run_in_background(Generation::flush),
            Maintenance::FlushNow => generation.flush()?,
        }
        Ok(())
    }

    /// Makes everything durable that was committed before the call.
    pub fn flush(&self) -> Result<(), Error> {
        Guard::into_inner(self.writable()?).flush()
    }

    /// Makes dropping the last clone lose the commits since the last flush, as a crash does. For a
    /// state whose changes are in a log too: its drop then waits for no disk.
    pub fn skip_flush_at_drop(&self) {
        self.shared.flushes_at_drop.store(false, Relaxed);
    }

    /// Runs `work` on a new thread, unless the previous background thread is still running. If
    /// `work` fails, the next commit returns the error.
    fn run_in_background(&self, work: fn(&Generation) -> Result<(), Error>) {
        let mut thread = self.shared.background.lock();
        if thread.as_ref().is_none_or(JoinHandle::is_finished) {
            let generation = self.shared.current.load_full();
            let builder = std::thread::Builder::new().name("state-sync".to_owned());
            // Without a thread the work stays due, until a commit flushes by itself.
            *thread = builder.spawn(move || drop(work(&generation))).ok();
        }
    }

    /// Flushes, and rewrites all files with deleted or replaced rows, to give their space back to
    /// the file system (etcd's defragmentation). It may take minutes, and blocks neither reads nor
    /// commits.
    pub fn compact(&self) -> Result<(), Error> {
        Guard::into_inner(self.writable()?).compact()
    }

    /// Creates a durable copy of the state in `directory`, by hard links where the file system has
    /// them. `directory` must not exist, and must be on the same file system. The copy holds at
    /// least everything committed before the call.
    pub fn checkpoint(&self, directory: &Path) -> Result<(), Error> {
        Guard::into_inner(self.writable()?).checkpoint(directory)
    }

    /// Replaces the whole state by a checkpoint, atomically on disk and for readers. Moves
    /// `directory`, which must be on the same file system.
    pub fn install(&self, directory: &Path) -> Result<(), Error> {
        let old = self.shared.current.load_full();
        let generations = &self.shared.generations;
        let number = old.number + 1;
        let path = generations.path(number);
        std::fs::rename(directory, &path).map_err(|error| Error::from_io(directory, &error))?;
        let (options, metrics) = (&self.shared.options, self.shared.metrics.clone());
        let new = Generation::open_to_read(number, &path, options, metrics)?;
        let new = new.open_to_write(options)?;
        generations.point_to(number)?;
        self.shared.current.store(Arc::new(new));
        // Reads and flushes may still use the old files.
        old.remove_when_unused();
        Ok(())
    }

    /// The path of a directory beside the state, on the same file system, in which to receive a
    /// snapshot.
    pub fn scratch_directory(&self, name: &str) -> PathBuf {
        self.shared.generations.path(0).with_file_name(name)
    }

    /// Metrics since the state was opened.
    pub fn metrics(&self) -> &StateMetrics {
        &self.shared.metrics
    }

    /// The size of the state, and how much of it is in use.
    pub fn sizes(&self) -> Sizes {
        self.shared.current.load().sizes()
    }
}

impl StorageInternals<'_> {
    /// Makes a read-only state writable. Removes from disk what a crash left: an interrupted
    /// install, and whatever was written after the last flush. There must be no concurrent reads.
    ///
    /// # Errors
    /// `InUse`, `NoSpace` or `Io`.
    pub fn begin_to_write(&self) -> Result<(), Error> {
        let Shared { generations, options, current, .. } = &*self.shared;
        let reading = current.load_full();
        if reading.is_writable {
            return Ok(());
        }
        // A start writes a few small files. If they do not fit, the open reports it.
        let _ = free_space::check(&reading.path, FREE_BYTES_MIN, Reserve::None);
        let writing = match reading.open_to_write(options) {
            // Files of an interrupted install or compaction may fill the disk.
            Err(Error::NoSpace { .. }) => {
                generations.remove_others(reading.number);
                column_families::remove_unlisted_sst_files(&reading.path)?;
                reading.open_to_write(options)?
            }
            opened => opened?,
        };
        writing.revisions.truncate_unflushed()?;
        generations.point_to(reading.number)?;
        generations.remove_others(reading.number);
        current.store(Arc::new(writing));
        Ok(())
    }

    /// The values of several keys of `table`, in the order of the keys.
    pub fn get_many<'k>(
        &self,
        table: impl Into<TableId>,
        keys: impl IntoIterator<Item = &'k [u8]>,
    ) -> Result<Vec<Option<Bytes>>, Error> {
        let generation = self.shared.current.load();
        let table = table.into();
        if table.has_revisions() {
            let mut values = Vec::new();
            self.look_up_revisions(keys, |_, value| {
                values.push(value.map(Bytes::copy_from_slice));
                ControlFlow::Continue(())
            })?;
            return Ok(values);
        }
        let family = generation.others();
        let rows = keys.into_iter().map(|key| (family, table.row(key)));
        let values = generation.db.multi_get_cf(rows);
        let values = values
            .into_iter()
            .map(|value| Ok(value.map_err(|error| generation.error(&error))?.map(Bytes::from)));
        generation.record_damage(values.collect())
    }

    /// Looks up keys of [`Table::Key`](crate::Table::Key) without copying their values. `visit` gets the
    /// index and the value of each, until it breaks. It must not use the storage, which may be locked.
    pub fn look_up_revisions(
        &self,
        keys: impl IntoIterator<Item: AsRef<[u8]>>,
        visit: impl FnMut(usize, Option<&[u8]>) -> ControlFlow<()>,
    ) -> Result<(), Error> {
        let generation = self.shared.current.load();
        generation.record_damage(generation.revisions.look_up(keys, visit))
    }

    /// Scans like [`Storage::scan`], but `visit` can seek ahead. That costs less than a new scan:
    /// blocks that were read already are not read again.
    pub fn scan_with_seeks(
        &self,
        table: impl Into<TableId>,
        range: Range<&[u8]>,
        visit: impl FnMut(&[u8], &[u8]) -> Seek,
    ) -> Result<(), Error> {
        let generation = self.shared.current.load_full();
        let table = table.into();
        if table.has_revisions() {
            return generation.record_damage(generation.revisions.scan(range, visit));
        }
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(table.range_end(range.end));
        options.fill_cache(false);
        let rows = generation.db.raw_iterator_cf_opt(generation.others(), options);
        let scanned = scan::scan(rows, table, range.start, visit);
        generation.record_damage(scanned.map_err(|error| generation.error(&error)))
    }

    /// The current rows of [`Table::Key`](crate::Table::Key), for scans that need no values.
    pub fn summaries(&self) -> Summaries {
        let generation = self.generation();
        Summaries { contents: generation.revisions.contents(), generation }
    }

    /// Sets what index files keep of each value, until the next [`install`](Storage::install). All
    /// users of a state must set the same.
    pub fn set_summarizer(&self, summarizer: Summarizer) {
        self.generation().revisions.summarizer.get_or_init(|| summarizer);
    }

    /// Writes the missing index files, for a program that runs no [`Maintainer`](crate::Maintainer).
    pub fn write_indexes(&self) -> Result<(), Error> {
        let generation = Guard::into_inner(self.writable()?);
        let files = generation.revisions.closed();
        generation.record_damage(files.iter().try_for_each(|file| generation.write_index(file)))
    }

    /// A handle to the current state that does not follow [`Storage::install`]: it goes on reading
    /// this state after another has replaced it. Writes through it are lost then.
    #[must_use]
    pub fn pinned(&self) -> Storage {
        let Shared { generations, options, .. } = &*self.shared;
        let pinned = Storage::with(generations.clone(), options.clone(), self.generation());
        pinned.skip_flush_at_drop();
        pinned
    }

    /// Verifies a checkpoint of this state. As the two share their files, damage of one is
    /// remembered as [damage](Storage::damage) of the other.
    ///
    /// # Errors
    /// See [`StorageInternals::verify_checkpoint`].
    pub fn verify_own(&self, checkpoint: &Path) -> Result<(), Error> {
        self.generation().record_checkpoint_damage(StorageInternals::verify_checkpoint(checkpoint))
    }

    /// The bytes of the cached blocks of revisions. [`StorageInternals::engine_stats`] has those of the other tables.
    pub fn cache_bytes(&self) -> usize {
        self.shared.current.load().revisions.cache_bytes()
    }

    /// Frees the cached blocks of revisions, for when memory is short.
    pub fn clear_cache(&self) {
        self.shared.current.load().revisions.clear_cache();
    }

    /// The revisions as they are now, whatever is compacted or installed later.
    pub fn freeze_revisions(&self) -> FrozenRevisions {
        FrozenRevisions::new(self.shared.current.load_full())
    }

    /// Takes one step to give the space of deleted rows of [`Table::Key`](crate::Table::Key) back to
    /// the file system: writes at most one file. Returns whether to call it again.
    pub fn reclaim(&self) -> Result<bool, Error> {
        Guard::into_inner(self.writable()?).reclaim()
    }

    /// Keeps the [`Maintainer`](crate::Maintainer) from changing the form of files.
    pub fn pause_conversions(&self) -> ConversionPause {
        ConversionPause::new(self.generation().pauses.clone())
    }

    /// Fails with `NoSpace` unless the disk has ample room for a flush or a checkpoint. One that runs
    /// out of space makes all later writes fail.
    pub fn check_space_to_flush(&self) -> Result<(), Error> {
        self.generation().check_space_to_flush()
    }

    /// Flushes, and indexes the newest rows, which the [`Maintainer`](crate::Maintainer) has had no
    /// time for.
    pub fn flush_before_stop(&self) -> Result<(), Error> {
        Guard::into_inner(self.writable()?).flush_before_stop()
    }

    /// Whether a flush or a sync is in progress. If so, a commit may have to wait for the disk.
    pub fn is_flushing(&self) -> bool {
        self.shared.current.load().is_flushing()
    }

    /// Whether anything was committed since the last flush began. Does not block.
    pub fn has_unflushed_changes(&self) -> bool {
        self.shared.current.load().has_unflushed_changes()
    }

    /// Reads one row of a checkpoint. Changes nothing on disk.
    pub fn read_checkpoint(
        directory: &Path,
        table: impl Into<TableId>,
        key: &[u8],
    ) -> Result<Option<Bytes>, Error> {
        let db = column_families::open_to_read(directory)?;
        let table = table.into();
        if table.has_revisions() {
            return manifest::open_revisions(directory, &db, 0)?.get(key);
        }
        let value = db.get_cf(Family::Others.handle(&db), table.row(key));
        Ok(value.map_err(|error| engine_error::from_rocksdb(directory, &error))?.map(Bytes::from))
    }

    /// Verifies the checksums of a whole checkpoint.
    ///
    /// # Errors
    /// `Damaged`, `NoSpace` or `Io`.
    pub fn verify_checkpoint(directory: &Path) -> Result<(), Error> {
        let with_path = |error: rocksdb::Error| engine_error::from_rocksdb(directory, &error);
        let db = column_families::open_to_read(directory)?;
        column_families::verify(&db).map_err(with_path)?;
        manifest::open_revisions(directory, &db, 0)?.scan(&[]..&[], |_, _| Seek::Next)
    }

    /// The current statistics of the storage engine.
    pub fn engine_stats(&self) -> EngineStats {
        let generation = self.shared.current.load_full();
        EngineStats::of(&generation.db, generation.others())
    }

    /// The number of files that hold [`Table::Key`](crate::Table::Key).
    pub fn revision_files(&self) -> usize {
        self.shared.current.load().revisions.files()
    }

    /// The sizes as etcd would report them: its file reuses the space of deleted rows, and so grows
    /// only to the most that was in use since the last [defragmentation](Storage::compact).
    pub fn database_sizes(&self) -> Sizes {
        self.shared.current.load().database_sizes()
    }
}
