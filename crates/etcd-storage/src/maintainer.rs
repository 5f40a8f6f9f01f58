//! Background work on revision files: indexes, compresses and verifies them, one at a time.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use etcd_disk::free_space::{self, Reserve};
use etcd_revisions::{IndexedFile, Replacement};

use crate::generation::Generation;
use crate::{Error, Storage};

/// This many bytes of the newest closed files stay uncompressed, because watchers read them and a
/// compaction soon removes many of their rows.
const YOUNG_BYTES: u64 = 32 << 20;
/// A file is hot if the bytes read from it within `HEAT_WINDOW` reach this multiple of its size.
const HOT_READS: u64 = 4;
const HEAT_WINDOW: Duration = Duration::from_secs(10);
/// How long a file stays plain after it was hot.
const HOT_FOR: Duration = Duration::from_secs(600);
/// At most one file in this many may be hot. `HOT_FILES_MIN` hot files are always allowed.
const FILES_PER_HOT_FILE: usize = 32;
const HOT_FILES_MIN: usize = 8;

/// The state is busy while more bytes than this are appended in a second.
const BUSY_BYTES: f64 = 2e6;
/// The indexing of small rows waits while more bytes than this are read from closed files in a
/// second.
const BUSY_READ_BYTES: f64 = 20e6;
/// The indexing of small rows waits while the block cache serves more lookups than this in a
/// second.
const BUSY_CACHE_HITS: f64 = 10e3;
/// Verification and the indexing of small rows each take at most `1 / BUSY_SHARE` of the time.
/// Conversions have the same limit while the state is busy.
const BUSY_SHARE: u32 = 16;
/// The pause when there is no work, and the period over which appended bytes are counted.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two parts of the index file of the active file.
const ACTIVE_INDEX_PAUSE: Duration = Duration::from_secs(2);
/// The minimum time between the verifications of two files.
const SCRUB_PAUSE: Duration = Duration::from_secs(2);
const SCRUB_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// How long all work rests after an error such as a full disk.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Does the background work of one state, of which it must be the only maintainer. The state is
/// correct without it, but starts more slowly and takes more space.
#[derive(Debug)]
pub struct Maintainer {
    storage: Storage,
    /// The generation that `files` belong to.
    generation: u64,
    files: HashMap<u64, FileState>,
    is_busy: bool,
    is_busy_reading: bool,
    /// When the appended bytes were last counted, and how many they were.
    appended: (Instant, u64),
    heat_counted: Instant,
    /// When the next conversion is due if the state is busy.
    next_conversion: Instant,
    /// When the next index of small rows is due.
    next_small_index: Instant,
    /// When the index of the active file may next be extended.
    next_active_index: Instant,
    next_scrub: Instant,
}

#[derive(Debug, Clone, Copy, Default)]
struct FileState {
    verified: Option<Instant>,
    /// The bytes read from the file since the last check for hot files, without the maintainer's
    /// own reads.
    read_bytes: u64,
    hot_until: Option<Instant>,
    is_incompressible: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Task {
    Index,
    Compress,
    Decompress,
    Verify,
}

impl Maintainer {
    /// A maintainer that has verified no file yet.
    pub fn new(storage: Storage) -> Maintainer {
        let now = Instant::now();
        Maintainer {
            storage,
            generation: 0,
            files: HashMap::new(),
            is_busy: false,
            is_busy_reading: false,
            appended: (now, 0),
            heat_counted: now,
            next_conversion: now,
            next_small_index: now,
            next_active_index: now,
            next_scrub: now,
        }
    }

    /// Whether there is any file to work on. Does not block.
    pub fn has_files(&self) -> bool {
        self.storage.generation().revisions.contents().files().any(|file| file.bytes > 0)
    }

    /// Works on at most one file, and returns how long to pause before the next call. Damage is
    /// reported by [`Storage::damage`]; other errors are logged, and lose nothing.
    pub fn step(&mut self, now: Instant) -> Duration {
        let generation = self.storage.generation();
        if !generation.is_writable {
            return POLL_INTERVAL;
        }
        match generation.is_reclaim_urgent().then(|| generation.reclaim()) {
            None | Some(Ok(false)) => {}
            Some(Ok(true)) => return Duration::ZERO,
            Some(Err(error)) => {
                tracing::warn!(%error, "could not rewrite a file of revisions; will retry");
                return RETRY_PAUSE;
            }
        }
        let Some((task, file)) = self.pick(&generation, now) else {
            return if self.is_busy || now < self.next_small_index {
                POLL_INTERVAL / 4
            } else {
                POLL_INTERVAL
            };
        };
        let started = Instant::now();
        let state = self.files.entry(file.file.number).or_default();
        let done = generation.record_damage(run(task, &generation, &file, state, now));
        // Discard the task's own reads, so that they do not count as load.
        file.file.take_read_bytes();
        let (took, path) = (started.elapsed(), file.file.path.display());
        match done {
            Ok(()) => tracing::debug!(?task, %path, ?took, "maintained a file of revisions"),
            // The verification records what is lost.
            Err(Error::Damaged { .. }) if file.verify().is_ok() && file.is_damaged() => {}
            Err(error) => {
                tracing::warn!(?task, %error, "could not maintain a file of revisions; will retry");
                // The failure of one file must not keep the others from being verified.
                state.verified = state.verified.max((task == Task::Verify).then_some(now));
                return RETRY_PAUSE;
            }
        }
        match task {
            Task::Index if file.has_large_rows() => {}
            Task::Index => self.next_small_index = now + took * BUSY_SHARE,
            Task::Compress | Task::Decompress => self.next_conversion = now + took * BUSY_SHARE,
            Task::Verify => self.next_scrub = now + SCRUB_PAUSE.max(took * BUSY_SHARE),
        }
        took
    }

    fn pick(&mut self, generation: &Generation, now: Instant) -> Option<(Task, IndexedFile)> {
        let contents = generation.revisions.contents();
        let files: Vec<_> = contents.files().filter(|file| file.bytes > 0).cloned().collect();
        self.observe(generation, &files, now);
        let can_index = generation.revisions.summarizer.get().is_some()
            && free_space::has_spare(&generation.path, 0).unwrap_or(true);
        // An index of small rows costs the most and saves the least, so it can wait.
        let is_small_due = !self.is_busy && !self.is_busy_reading && now >= self.next_small_index;
        let is_index_due = |file: &IndexedFile| {
            can_index && file.can_extend_index() && (file.has_large_rows() || is_small_due)
        };
        let active = files.get(contents.closed.len());
        if let Some(active) = active.filter(|it| now >= self.next_active_index && is_index_due(it))
            && !self.is_busy
        {
            self.next_active_index = now + ACTIVE_INDEX_PAUSE;
            return Some((Task::Index, active.clone()));
        }
        let find = |task, is_due: &dyn Fn(&IndexedFile, FileState) -> bool| {
            let found = files.iter().find(|file| is_due(file, self.state(file)));
            found.map(|file| (task, file.clone()))
        };
        let index = contents.closed.iter().find(|file| is_index_due(file));
        let index = index.map(|file| (Task::Index, file.clone()));
        let verify = || {
            find(Task::Verify, &|_, state| {
                now >= self.next_scrub && state.verified.is_none_or(|at| now >= at + SCRUB_PERIOD)
            })
        };
        let urgent = index.or_else(verify);
        let is_paused = generation.pauses.lock().is_paused(now);
        if urgent.is_some() || is_paused || self.is_busy && now < self.next_conversion {
            return urgent;
        }
        let compress = self.next_to_compress(&contents.closed);
        compress.map(|file| (Task::Compress, file.clone())).or_else(|| {
            find(Task::Decompress, &|file, state| {
                state.hot_until.is_some() && file.file.is_compressed() && !file.is_damaged()
            })
        })
    }

    /// Updates what is known about the load, and forgets files that are gone.
    fn observe(&mut self, generation: &Generation, files: &[IndexedFile], now: Instant) {
        if std::mem::replace(&mut self.generation, generation.number) != generation.number {
            self.files.clear();
        }
        let (since, before) = self.appended;
        if now >= since + POLL_INTERVAL {
            let bytes = generation.revisions.appender().appended_bytes;
            let seconds = (now - since).as_secs_f64();
            self.is_busy = bytes.saturating_sub(before) as f64 > BUSY_BYTES * seconds;
            let (read, hits) = (self.count_reads(files), generation.revisions.take_cache_hits());
            self.is_busy_reading =
                read as f64 > BUSY_READ_BYTES * seconds || hits as f64 > BUSY_CACHE_HITS * seconds;
            self.appended = (now, bytes);
        }
        if now < self.heat_counted + HEAT_WINDOW {
            return;
        }
        self.heat_counted = now;
        let hot = self.files.values().filter(|state| state.hot_until.is_some()).count();
        let mut room = HOT_FILES_MIN.max(files.len() / FILES_PER_HOT_FILE).saturating_sub(hot);
        let states = files.iter().map(|file| {
            let mut state = self.state(file);
            let is_hot = std::mem::take(&mut state.read_bytes) >= HOT_READS * u64::from(file.bytes);
            if is_hot && file.is_large() && (state.hot_until.is_some() || room > 0) {
                room -= usize::from(state.hot_until.is_none());
                state.hot_until = Some(now + HOT_FOR);
            }
            state.hot_until.take_if(|until| *until <= now);
            (file.file.number, state)
        });
        self.files = states.collect();
    }

    /// Adds the reads since the last call to the states of their files, and returns their bytes.
    fn count_reads(&mut self, files: &[IndexedFile]) -> u64 {
        let mut total = 0;
        for file in files {
            let bytes = file.file.take_read_bytes();
            self.files.entry(file.file.number).or_default().read_bytes += bytes;
            total += bytes;
        }
        total
    }

    /// The oldest file that should be compressed.
    fn next_to_compress<'f>(&self, files: &'f [IndexedFile]) -> Option<&'f IndexedFile> {
        let mut newer_bytes: u64 = files.iter().map(|file| u64::from(file.bytes)).sum();
        let mut old = files.iter().take_while(|file| {
            newer_bytes -= u64::from(file.bytes);
            newer_bytes >= YOUNG_BYTES
        });
        old.find(|file| {
            let is_exempt =
                |it: FileState| it.is_incompressible || file.is_damaged() || it.hot_until.is_some();
            !file.file.is_compressed()
                && file.is_large()
                && file.has_large_rows()
                && !is_exempt(self.state(file))
        })
    }

    fn state(&self, file: &IndexedFile) -> FileState {
        self.files.get(&file.file.number).copied().unwrap_or_default()
    }
}

fn run(
    task: Task,
    generation: &Generation,
    file: &IndexedFile,
    state: &mut FileState,
    now: Instant,
) -> Result<(), Error> {
    match task {
        Task::Index if file.unindexed_bytes() < file.bytes => return generation.write_index(file),
        Task::Index => generation.write_index(file)?,
        Task::Verify => file.verify()?,
        Task::Decompress => {
            generation.replace_file(file, Replacement::plain(&file.file, file.bytes.into())?)?
        }
        Task::Compress => {
            let Some(compressed) = Replacement::compressed(file, Reserve::Small)? else {
                state.is_incompressible = true;
                return Ok(());
            };
            generation.replace_file(file, compressed)?;
        }
    }
    // The task has read all blocks.
    state.verified = Some(now);
    Ok(())
}
