//! The raft log for openraft. Entries are in memory at once, and on disk when the log's writer thread has synced
//! them.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::{Arc, Weak};
use std::time::Duration;

use etcd_storage::{Log, LogOperation};
use futures_util::{Stream, stream};
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::log::growth::Growth;
use crate::log::records::{
    COMMITTED, MESSAGE_BYTES, READ_ENTRIES, VOTE, committed_operation, decode_entry, decode_vote,
    encode_entry, last_of, path, purge_operations, purged_of, vote_operations,
};
use crate::log::retention_pins::RetentionPins;
use crate::runtime::first_error::FirstError;
use crate::runtime::tasks::{TaskGuard, Tasks};
use crate::types::openraft_types::{Commands, LogId, RaftEntry, RaftPayload, TypeConfig, Vote};
use crate::{Error, LogStats, Position};

/// The most bytes of recent entries in memory, for replication and for the state machine.
const TAIL_BYTES: usize = 16 << 20;
/// The next snapshot is due after this many appended bytes. This bounds the size of the log, and what a start applies
/// again.
const SNAPSHOT_BYTES: u64 = 32 << 20;
/// Appends of committed entries up to this size wait to share a sync with later ones.
const LINGER_BYTES: u64 = 32 << 10;
/// The length of a file of the log.
const SEGMENT_BYTES: u64 = 16 << 20;
/// The approximate memory of an entry without its data.
const ENTRY_OVERHEAD: usize = 64;

/// The raft log of this member. Cheap to clone; clones share the log.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
}

/// Access to a log that does not keep it open. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct LogView {
    shared: Weak<Shared>,
}

impl LogView {
    /// Has an operation written and synced after all earlier ones, and returns at once.
    pub(crate) fn submit(&self, operation: LogOperation) {
        if let Some(shared) = self.shared.upgrade() {
            // After a failed write all later ones fail, which stops the member.
            drop(LogStore { shared }.submit_synced(vec![operation]));
        }
    }

    /// As [`LogView::submit`], and completes when the operation is synced or has failed.
    pub(crate) async fn write(&self, operation: LogOperation) {
        let submit = |shared| LogStore { shared }.submit_synced(vec![operation]);
        let Some(written) = self.shared.upgrade().map(submit) else { return };
        drop(written.await);
    }

    /// The value of a mark; `None` if there is none, or the log is closed.
    pub(crate) fn mark(&self, name: &str) -> Option<bytes::Bytes> {
        self.shared.upgrade()?.log.mark(name)
    }

    /// The last entry that was submitted.
    pub(crate) fn last(&self) -> Position {
        Position::of(self.shared.upgrade().and_then(|shared| shared.tail.lock().last))
    }

    /// How long the current write has taken; zero if there is none, or the log is closed.
    pub(crate) fn writing_for(&self) -> Duration {
        self.shared.upgrade().map_or(Duration::ZERO, |shared| shared.log.writing_for())
    }

    /// Notes the leader's last committed entry. No quorum waits for this member to sync entries up to it.
    pub(crate) fn set_leader_commit(&self, commit: Option<LogId>) {
        if let Some(shared) = self.shared.upgrade() {
            shared.tail.lock().leader_commit = commit;
        }
    }

    /// Sets the free bytes on the log's disk.
    pub(crate) fn set_free_bytes(&self, bytes: u64) {
        if let Some(shared) = self.shared.upgrade() {
            shared.retention_pins.set_free_bytes(bytes);
        }
    }

    /// `None` if the log is closed.
    pub(crate) fn stats(&self) -> Option<LogStats> {
        let Shared { log, tail, .. } = &*self.shared.upgrade()?;
        let tail = tail.lock();
        let (entries_in_memory, bytes_in_memory) = (tail.entries.len(), tail.bytes);
        let (purged, last) = (Position::of(tail.purged).index, Position::of(tail.last).index);
        drop(tail);
        Some(LogStats {
            groups: log.metrics().groups.distribution(),
            syncs: log.metrics().syncs.distribution(),
            written_bytes: log.metrics().bytes.get(),
            queue: log.queue_len() as u64,
            first: if last > purged { purged + 1 } else { 0 },
            last: if last > purged { last } else { 0 },
            entries_in_memory: entries_in_memory as u64,
            bytes_in_memory: bytes_in_memory as u64,
            segments: log.segments() as u64,
        })
    }
}

struct Shared {
    log: Log,
    /// Shared with the writer thread. That thread must not share the log itself: it cannot close the log that it
    /// belongs to.
    tail: Arc<Mutex<Tail>>,
    retention_pins: RetentionPins,
    snapshot_due: Notify,
    first_error: FirstError,
    tasks: Tasks,
    _guard: TaskGuard,
}

/// The recent entries, and what openraft reads most.
#[derive(Default)]
struct Tail {
    /// Invariant: the indexes are consecutive, up to the last one of the log.
    entries: VecDeque<RaftEntry>,
    bytes: usize,
    /// The index after the last synced entry. Only entries before it may be removed from memory.
    written: u64,
    /// Counts truncations. The end of a write from before a truncation says nothing about the entries after it.
    truncations: u64,
    last: Option<LogId>,
    purged: Option<LogId>,
    leader_commit: Option<LogId>,
    vote: Option<Vote>,
    appended_since_snapshot: u64,
    growth: Growth,
}

impl LogStore {
    pub(crate) fn open(
        log: Log,
        first_error: FirstError,
        tasks: &Tasks,
    ) -> Result<LogStore, Error> {
        let indexes = log.indexes();
        let purged = purged_of(&log)?;
        let first = purged.map_or(0, |log_id| log_id.index + 1);
        if !indexes.is_empty() && indexes.start > first {
            let message = format!(
                "{}: entries {} to {} are missing from the raft log",
                path(&log),
                first + 1,
                indexes.start
            );
            return Err(Error::Damaged(message));
        }
        let vote = log.mark(VOTE).map(|bytes| decode_vote(&bytes)).transpose()?;
        let last = last_of(&log)?;
        // The first and the last segment are used only in part.
        let stored_bytes = (log.segments() as u64).saturating_sub(1) * SEGMENT_BYTES;
        let growth = Growth::after(indexes.clone(), stored_bytes);
        let tail = Tail { written: indexes.end, last, purged, vote, growth, ..Tail::default() };
        let shared = Shared {
            log,
            tail: Arc::new(Mutex::new(tail)),
            retention_pins: RetentionPins::default(),
            snapshot_due: Notify::new(),
            first_error,
            tasks: tasks.clone(),
            _guard: tasks.guard(),
        };
        Ok(LogStore { shared: Arc::new(shared) })
    }

    /// For statistics.
    pub(crate) fn view(&self) -> LogView {
        LogView { shared: Arc::downgrade(&self.shared) }
    }

    /// The last purged entry.
    pub(crate) fn purged(&self) -> Position {
        Position::of(self.shared.tail.lock().purged)
    }

    /// The entries that are kept for members that install a snapshot.
    pub(crate) fn retention_pins(&self) -> &RetentionPins {
        &self.shared.retention_pins
    }

    /// Completes when the next snapshot is due by the bytes appended since the last one.
    pub(crate) async fn snapshot_due(&self) {
        self.shared.snapshot_due.notified().await;
    }

    /// About the bytes that the log takes on disk.
    pub(crate) fn disk_bytes(&self) -> u64 {
        self.shared.log.segments() as u64 * SEGMENT_BYTES
    }

    /// Counts appended bytes from zero again.
    pub(crate) fn snapshot_taken(&self) {
        self.shared.tail.lock().appended_since_snapshot = 0;
    }

    /// The first index to keep for members that lag: from there on the log has about `bytes`, and at least
    /// `commands` unless the disk is short of space.
    pub(crate) fn first_to_keep(&self, bytes: u64, commands: u64) -> u64 {
        let room = self.shared.retention_pins.within_free_space(u64::MAX);
        let growth = &self.shared.tail.lock().growth;
        growth.first_within(bytes).min(growth.first_with(commands)).max(growth.first_within(room))
    }

    fn read(&self, range: Range<u64>, limit_bytes: usize) -> Result<Vec<RaftEntry>, io::Error> {
        let (mut entries, from_tail) = {
            let tail = self.shared.tail.lock();
            let end = tail.last.map_or(0, |last| last.index + 1).min(range.end);
            let first_in_tail = tail.entries.front().map_or(end, |entry| entry.log_id.index);
            if range.start >= first_in_tail {
                let skipped = usize::try_from(range.start - first_in_tail).unwrap_or(usize::MAX);
                let wanted = usize::try_from(end.saturating_sub(range.start)).unwrap_or(0);
                let entries = tail.entries.iter().skip(skipped).take(wanted);
                return Ok(take_bytes(entries.cloned(), limit_bytes));
            }
            (Vec::new(), first_in_tail.min(end))
        };
        let mut start = range.start;
        let mut bytes = 0;
        while start < from_tail && bytes < limit_bytes {
            let end = from_tail.min(start + READ_ENTRIES);
            for record in self.shared.log.read_up_to(start..end, limit_bytes - bytes)? {
                let entry = decode_entry(record).map_err(io::Error::other)?;
                bytes += entry_bytes(&entry);
                entries.push(entry);
                start += 1;
            }
        }
        if bytes < limit_bytes && start < range.end {
            entries.extend(self.read(start..range.end, limit_bytes - bytes)?);
        }
        Ok(take_bytes(entries.into_iter(), limit_bytes))
    }

    /// Reads the first entries of a range that is committed, and at least one. From the disk it reads about one message.
    pub(crate) async fn read_committed_entries(
        &self,
        range: Range<u64>,
    ) -> io::Result<Vec<RaftEntry>> {
        let entries = match self.read_from_disk(range.clone()).await {
            Some(entries) => entries,
            None => self.read(range.clone(), TAIL_BYTES)?,
        };
        match entries.first().is_some_and(|first| first.log_id.index == range.start) {
            true => Ok(entries),
            false => Err(io::Error::other(format!("the raft log lacks entry {}", range.start + 1))),
        }
    }

    /// Reads the entries for one append request on a blocking thread, so that no proposal waits while a follower
    /// catches up. `None` if they are in memory, if the log was truncated or purged meanwhile, or after an error.
    async fn read_from_disk(&self, range: Range<u64>) -> Option<Vec<RaftEntry>> {
        let removals = |tail: &Tail| (tail.truncations, tail.purged);
        let before = {
            let tail = self.shared.tail.lock();
            let is_recent =
                tail.entries.front().is_some_and(|first| first.log_id.index <= range.start);
            (!is_recent).then(|| removals(&tail))?
        };
        let store = self.clone();
        let read = self.shared.tasks.run_blocking(move || store.read(range, MESSAGE_BYTES)).await;
        read.ok()?.ok().filter(|_| removals(&self.shared.tail.lock()) == before)
    }

    fn submit_synced(&self, operations: Vec<LogOperation>) -> oneshot::Receiver<io::Result<()>> {
        let (done, result) = oneshot::channel();
        let first_error = self.shared.first_error.clone();
        let done = Box::new(move |written: Result<(), etcd_storage::Error>| {
            // The caller is gone if raft is stopping.
            let _ = done.send(written.map_err(|error| first_error.record(error)));
        });
        self.shared.log.submit(operations, Some(done));
        result
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    /// Returns the entries without their commands, which the state machine's adapter reads when it applies them. Openraft
    /// calls this only to read ahead for the state machine, and holds up to 2,048 entries of any size.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<RaftEntry, io::Error>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (mut rest, mut entries) = (bounds(&range), Vec::new());
        while !rest.is_empty() {
            match self.read_committed_entries(rest.clone()).await {
                Ok(read) => {
                    rest.start += read.len() as u64;
                    entries.extend(read.into_iter().map(without_commands).map(Ok));
                }
                Err(error) => {
                    entries.push(Err(error));
                    break;
                }
            }
        }
        stream::iter(entries)
    }

    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        self.read(bounds(&range), usize::MAX)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        Ok(self.shared.tail.lock().vote)
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<RaftEntry>, io::Error> {
        if let Some(entries) = self.read_from_disk(start..end).await {
            return Ok(entries);
        }
        self.read(start..end, MESSAGE_BYTES)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let tail = self.shared.tail.lock();
        Ok(LogState { last_purged_log_id: tail.purged, last_log_id: tail.last })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        let stored = self.shared.tail.lock().vote;
        if stored.is_some_and(|stored| stored.leader_id == vote.leader_id) {
            // The candidate has won. Raft does not need that on disk, and openraft handles nothing while it waits.
            self.shared.log.submit(vote_operations(vote), None);
        } else {
            let written = self.submit_synced(vote_operations(vote));
            written.await.map_err(|_| io::Error::other("the log closed"))??;
        }
        self.shared.tail.lock().vote = Some(*vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.shared.log.submit(vec![committed_operation(committed)], None);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let bytes = self.shared.log.mark(COMMITTED);
        let position = bytes.and_then(|bytes| Position::from_bytes(&bytes)).unwrap_or_default();
        // A committed entry is synced before this mark is written, so the log has it. `min` guards against a log that
        // was purged to another position since.
        let last = self.shared.tail.lock().last;
        Ok(position.log_id().min(last))
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = RaftEntry> + Send,
        I::IntoIter: Send,
    {
        let mut records = Vec::new();
        let mut first_index = None;
        let mut end = 0;
        let (truncations, may_linger);
        {
            let mut tail = self.shared.tail.lock();
            truncations = tail.truncations;
            let before = tail.appended_since_snapshot;
            for entry in entries {
                first_index.get_or_insert(entry.log_id.index);
                end = entry.log_id.index + 1;
                records.push(encode_entry(&entry));
                tail.push(entry);
            }
            let appended = tail.appended_since_snapshot - before;
            may_linger = tail.last <= tail.leader_commit && appended <= LINGER_BYTES;
            self.shared.retention_pins.record_appended(appended);
            let due_bytes = self.shared.retention_pins.within_free_space(SNAPSHOT_BYTES);
            if tail.appended_since_snapshot >= due_bytes {
                tail.appended_since_snapshot = 0;
                self.shared.snapshot_due.notify_one();
            }
        }
        let Some(first_index) = first_index else {
            callback.io_completed(Ok(()));
            return Ok(());
        };
        let (tail, first_error) = (self.shared.tail.clone(), self.shared.first_error.clone());
        let done = Box::new(move |written: Result<(), etcd_storage::Error>| {
            if written.is_ok() {
                tail.lock().written_up_to(end, truncations);
            }
            callback.io_completed(written.map_err(|error| first_error.record(error)));
        });
        let operations = vec![LogOperation::Append { first_index, records }];
        match may_linger {
            true => self.shared.log.submit_lingering(operations, done),
            false => self.shared.log.submit(operations, Some(done)),
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let keep = last.map_or(0, |log_id| log_id.index + 1);
        self.shared.tail.lock().truncate(keep, last);
        self.shared.log.submit(vec![LogOperation::TruncateFrom(keep)], None);
        Ok(())
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        self.shared.tail.lock().purge(log_id);
        self.shared.log.submit(purge_operations(log_id).into(), None);
        Ok(())
    }
}

impl Tail {
    fn push(&mut self, entry: RaftEntry) {
        let bytes = entry_bytes(&entry);
        let batch = match &entry.payload {
            RaftPayload::Normal(Commands(data)) => &data[..],
            RaftPayload::Blank | RaftPayload::Membership(_) => &[],
        };
        self.growth.push(entry.log_id.index, bytes, batch);
        self.bytes += bytes;
        self.appended_since_snapshot += bytes as u64;
        self.last = Some(entry.log_id);
        self.entries.push_back(entry);
    }

    fn written_up_to(&mut self, end: u64, truncations: u64) {
        if truncations != self.truncations {
            return;
        }
        self.written = self.written.max(end);
        while self.bytes > TAIL_BYTES {
            match self.entries.front() {
                Some(entry) if entry.log_id.index < self.written => self.pop_front(),
                _ => return,
            }
        }
    }

    fn pop_front(&mut self) {
        if let Some(entry) = self.entries.pop_front() {
            self.bytes -= entry_bytes(&entry);
        }
    }

    fn truncate(&mut self, keep: u64, last: Option<LogId>) {
        while let Some(entry) = self.entries.back().filter(|entry| entry.log_id.index >= keep) {
            self.bytes -= entry_bytes(entry);
            self.entries.pop_back();
        }
        self.written = self.written.min(keep);
        self.growth.truncate(keep);
        self.truncations += 1;
        self.last = last;
    }

    fn purge(&mut self, log_id: LogId) {
        while self.entries.front().is_some_and(|entry| entry.log_id.index <= log_id.index) {
            self.pop_front();
        }
        self.growth.purge(log_id.index);
        self.purged = Some(log_id);
        self.last = self.last.max(Some(log_id));
        self.written = self.written.max(log_id.index + 1);
    }
}

fn without_commands(mut entry: RaftEntry) -> RaftEntry {
    if let RaftPayload::Normal(Commands(data)) = &mut entry.payload {
        *data = bytes::Bytes::new();
    }
    entry
}

fn bounds(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start + 1,
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end + 1,
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}

/// The first entries, as many as fit into `limit` bytes, but at least one.
fn take_bytes(entries: impl Iterator<Item = RaftEntry>, limit: usize) -> Vec<RaftEntry> {
    let mut held = 0;
    let mut taken = Vec::new();
    for entry in entries {
        held += entry_bytes(&entry);
        if held > limit && !taken.is_empty() {
            break;
        }
        taken.push(entry);
    }
    taken
}

/// The approximate memory of an entry.
pub(crate) fn entry_bytes(entry: &RaftEntry) -> usize {
    match &entry.payload {
        RaftPayload::Normal(Commands(data)) => data.len() + ENTRY_OVERHEAD,
        RaftPayload::Blank | RaftPayload::Membership(_) => ENTRY_OVERHEAD,
    }
}
