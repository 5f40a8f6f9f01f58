//! The handle of a log: it queues writes, and reads entries.

pub(crate) mod simulated;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use etcd_disk::{Error, ReserveFile, read_twice};
use parking_lot::RwLock;

use crate::directory::Directory;
use crate::index::{EntryHandle, LogIndex};
use crate::metrics::LogMetrics;
use crate::queue::{LogOperation, LogQueue, OnWritten, Submission};
use crate::writer::LogWriter;

/// Options of the log.
#[derive(Debug, Clone)]
pub struct LogOptions {
    /// Whether writes are synced before they are reported as written. `false` only for
    /// `--unsafe-no-fsync`: then a power failure may lose acknowledged writes.
    pub sync: bool,
}

impl Default for LogOptions {
    fn default() -> LogOptions {
        LogOptions { sync: true }
    }
}

/// The raft log of one member.
///
/// Operations are written in the order of their submission. If there is a callback, they are synced
/// before it is called. Otherwise they are written soon, and synced together with a later
/// submission that has one.
pub struct Log {
    path: PathBuf,
    log_index: Arc<RwLock<LogIndex>>,
    queue: Arc<LogQueue>,
    metrics: Arc<LogMetrics>,
    reserve: Arc<OnceLock<ReserveFile>>,
    /// `None` while it is dropped, and in a simulation.
    writer: Option<JoinHandle<()>>,
    /// Takes the place of the queue in a simulation.
    on_submit: Option<OnSubmit>,
}

type OnSubmit = Box<dyn Fn(Vec<LogOperation>, Option<OnWritten>) + Send + Sync>;

impl Log {
    /// Opens the log in `directory`, or creates an empty one.
    ///
    /// Drops a write that a crash interrupted: it was never reported as written.
    ///
    /// # Errors
    /// `InUse`, `Foreign`, `Damaged` (any write but the last one is incomplete or unreadable) or
    /// `Io`.
    pub fn open(directory: &Path, options: &LogOptions) -> Result<Log, Error> {
        let files = Directory::open(directory, options.sync)?;
        let reserve = files.reserve.clone();
        let (queue, metrics) = (Arc::new(LogQueue::default()), Arc::new(LogMetrics::default()));
        let (writer, log_index) = LogWriter::open(files, options.sync, metrics.clone())?;
        let submissions = queue.clone();
        let writer = std::thread::Builder::new()
            .name("raft-log".to_owned())
            .spawn(move || writer.run(&submissions))
            .map_err(|error| Error::from_io(directory, &error))?;
        Ok(Log {
            path: directory.to_owned(),
            log_index,
            queue,
            metrics,
            reserve,
            writer: Some(writer),
            on_submit: None,
        })
    }

    /// Lets new segments take their space from the reserve file of a state on the same disk. Pass a
    /// reference to etcd-storage's `Storage`.
    pub fn use_reserve_of(&self, storage: impl Into<ReserveFile>) {
        self.reserve.get_or_init(|| storage.into());
    }

    /// Queues operations for the writer thread, and returns at once.
    pub fn submit(&self, operations: Vec<LogOperation>, done: Option<OnWritten>) {
        self.push(Submission { operations, is_urgent: done.is_some(), done });
    }

    /// As [`Log::submit`], but the operations wait up to 10 ms to share their sync with later ones.
    pub fn submit_lingering(&self, operations: Vec<LogOperation>, done: OnWritten) {
        self.push(Submission { operations, is_urgent: false, done: Some(done) });
    }

    fn push(&self, submission: Submission) {
        match &self.on_submit {
            None => self.queue.push(submission),
            Some(on_submit) => on_submit(submission.operations, submission.done),
        }
    }

    /// Writes operations, and blocks until they are synced.
    ///
    /// # Errors
    /// `NoSpace` or `Io` if this write or an earlier one failed.
    pub fn write(&self, operations: Vec<LogOperation>) -> Result<(), Error> {
        let (done, written) = mpsc::sync_channel(1);
        let done = Box::new(move |result| {
            done.send(result).expect("the receiver waits for it");
        });
        self.submit(operations, Some(done));
        written.recv().expect("the writer thread calls every callback")
    }

    /// The indexes of all written entries; empty if there is none.
    pub fn indexes(&self) -> Range<u64> {
        self.log_index.read().indexes()
    }

    /// Reads the entries of `range`.
    ///
    /// # Errors
    /// `Damaged` if one of them is missing or unreadable.
    pub fn read(&self, range: Range<u64>) -> Result<Vec<Bytes>, Error> {
        self.read_up_to(range, usize::MAX)
    }

    /// Reads the first entries of `range`, up to a total of `bytes`. Always reads the first entry,
    /// even if it is larger.
    ///
    /// # Errors
    /// As [`Log::read`].
    pub fn read_up_to(&self, range: Range<u64>, bytes: usize) -> Result<Vec<Bytes>, Error> {
        let log_index = self.log_index.read();
        let mut bytes_so_far = 0_usize;
        let first = range.start;
        let fits = |(index, found): &(u64, Option<EntryHandle>)| {
            bytes_so_far = bytes_so_far.saturating_add(found.as_ref().map_or(0, EntryHandle::len));
            bytes_so_far <= bytes || *index == first
        };
        let found = range.map(|index| (index, log_index.find(index))).take_while(fits);
        let found: Vec<_> = found.collect();
        drop(log_index);
        let records = found.into_iter().map(|(index, found)| {
            let damaged = |what| Error::damaged(&self.path, format!("entry {index} is {what}"));
            let found = found.ok_or_else(|| damaged("missing"))?;
            let record = read_twice(&self.path, || found.read())?;
            record.ok_or_else(|| damaged("unreadable"))
        });
        records.collect()
    }

    /// The value of a mark.
    pub fn mark(&self, name: &str) -> Option<Bytes> {
        self.log_index.read().mark(name).cloned()
    }

    /// Metrics since the log was opened.
    pub fn metrics(&self) -> &LogMetrics {
        &self.metrics
    }

    /// The number of segments.
    pub fn segments(&self) -> usize {
        self.log_index.read().segments()
    }

    /// The number of waiting submissions.
    pub fn queue_len(&self) -> usize {
        self.queue.len()
    }

    /// How long the current write and sync have taken so far; zero if the writer is idle.
    pub fn writing_for(&self) -> Duration {
        self.queue.writing_for()
    }

    /// The directory of the log.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl std::fmt::Debug for Log {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Log").field("path", &self.path).finish_non_exhaustive()
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.queue.close();
        if let Some(writer) = self.writer.take() {
            writer.join().expect("the writer thread does not panic");
        }
    }
}
