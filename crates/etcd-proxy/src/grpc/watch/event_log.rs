//! The events of one watch at a member, kept until its watchers have read them.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::Waker;

use etcd_proto::etcdserverpb::{ResponseHeader, WatchResponse};
use etcd_proto::mvccpb::Event;
use tonic::Status;

use crate::grpc::watch::encoded_events::{EncodedEvents, Response, revision};

/// The bytes of events that are kept for slow readers, besides the newest response.
const MAX_BYTES: usize = 4 << 20;
/// While all logs together have more, each keeps only [`TIGHT_BYTES`].
const MAX_ALL_BYTES: usize = 64 << 20;
const TIGHT_BYTES: usize = 16 << 10;
/// How many revisions a watcher may be ahead of a watch that is not synced, and still wait for it.
const MAX_LEAD: i64 = 1000;
/// etcd ends a response after this many revisions, and still gives it the store's revision. It filters
/// the events afterwards, so their number does not show that.
const ETCD_BATCH_REVISIONS: i64 = 1000;

/// The bytes in all logs of the proxy.
pub(crate) type AllBytes = Arc<AtomicUsize>;

/// What the watch at the member is doing.
#[derive(Debug, Clone)]
pub(crate) enum Phase {
    Connecting,
    /// The member sends history. It had this revision when it created the watch.
    Unsynced(i64),
    Synced,
    /// The watch is closed, because even the fastest reader is too far behind.
    Paused,
    /// The member has canceled it with this response.
    Canceled(WatchResponse),
    /// The watch cannot be resumed. The calls of its watchers end with this status.
    Failed(Status),
}

/// What a reader finds in the log.
#[derive(Debug, PartialEq)]
pub(crate) enum Read {
    /// The events of whole revisions. The header has the last revision that they cover.
    Events(Response),
    /// Events that it has not read were dropped.
    Lagged,
    Nothing,
}

/// Invariant: `batches` has every event of the revisions `first..next`, in order.
pub(crate) struct EventLog {
    batches: VecDeque<Batch>,
    bytes: usize,
    all_bytes: AllBytes,
    first: i64,
    /// The revision from which the watch resumes.
    pub(crate) next: i64,
    /// `next` when the watch last lost its member. New readers get nothing older: the cluster may
    /// have been restored from a snapshot, and use those revisions again.
    resumed_at: i64,
    readers: HashMap<u64, ReaderState>,
    readers_added: u64,
    pub(crate) phase: Phase,
    /// The header of the newest progress notification.
    pub(crate) progress: ResponseHeader,
    /// How many progress notifications have arrived, and how many of them were periodic.
    pub(crate) notifications: u64,
    pub(crate) periodic_notifications: u64,
    /// Whether a reader waits for the next one.
    pub(crate) wants_progress: bool,
}

struct Batch {
    header: ResponseHeader,
    events: EncodedEvents,
    last_revision: i64,
    bytes: usize,
}

struct ReaderState {
    /// The first revision that it has not read.
    next: i64,
    waker: Waker,
}

impl EventLog {
    pub(crate) fn new(start: i64, all_bytes: AllBytes) -> EventLog {
        EventLog {
            batches: VecDeque::new(),
            bytes: 0,
            all_bytes,
            first: start,
            next: start,
            resumed_at: start,
            readers: HashMap::new(),
            readers_added: 0,
            phase: Phase::Connecting,
            progress: ResponseHeader::default(),
            notifications: 0,
            periodic_notifications: 0,
            wants_progress: false,
        }
    }

    /// Whether a new reader would get all events from a revision on, without a long wait.
    pub(crate) fn admits(&self, start: i64) -> bool {
        start >= self.first.max(self.resumed_at)
            && match self.phase {
                Phase::Synced => true,
                Phase::Connecting | Phase::Unsynced(_) => start - self.next <= MAX_LEAD,
                Phase::Paused | Phase::Canceled(_) | Phase::Failed(_) => false,
            }
    }

    pub(crate) fn add_reader(&mut self, next: i64, waker: Waker) -> u64 {
        self.readers_added += 1;
        self.readers.insert(self.readers_added, ReaderState { next, waker });
        self.readers_added
    }

    pub(crate) fn remove_reader(&mut self, reader: u64) {
        self.readers.remove(&reader);
    }

    pub(crate) fn readers(&self) -> usize {
        self.readers.len()
    }

    /// The first revision that a reader has not read.
    pub(crate) fn position(&self, reader: u64) -> i64 {
        self.readers[&reader].next
    }

    /// Reads the next events whose revisions are less than `end`.
    pub(crate) fn read(&mut self, reader: u64, end: i64) -> Read {
        let next = &mut self.readers.get_mut(&reader).expect("it was added").next;
        if *next < self.first {
            return Read::Lagged;
        }
        let index = self.batches.partition_point(|batch| batch.last_revision < *next);
        if let Some(batch) = self.batches.get(index) {
            let revision = batch.header.revision.min(end - 1);
            let header = Some(ResponseHeader { revision, ..batch.header });
            let head = WatchResponse { header, ..WatchResponse::default() };
            if let Some(response) = batch.events.response(head, *next..end) {
                *next = response.last_revision.map_or(*next, |last| last + 1);
                return Read::Events(response);
            }
        }
        *next = self.next.min(end).max(*next);
        Read::Nothing
    }

    /// Appends the events that are new.
    pub(crate) fn push(&mut self, mut header: ResponseHeader, mut events: Vec<Event>) {
        events.retain(|event| revision(event) >= self.next);
        let Some(last_revision) = events.last().map(revision) else { return };
        if header.revision - self.next >= ETCD_BATCH_REVISIONS {
            header.revision = last_revision;
        }
        let events = EncodedEvents::new(&events);
        let bytes = size_of::<Batch>() + events.bytes();
        self.batches.push_back(Batch { header, events, last_revision, bytes });
        self.bytes += bytes;
        self.all_bytes.fetch_add(bytes, Relaxed);
        self.next = last_revision + 1;
        if matches!(self.phase, Phase::Unsynced(created) if header.revision >= created) {
            self.phase = Phase::Synced;
        }
    }

    /// Records that the member has sent all events up to the revision of a header.
    pub(crate) fn push_progress(&mut self, header: ResponseHeader) {
        self.next = self.next.max(header.revision + 1);
        self.progress = header;
        self.notifications += 1;
        self.wants_progress = false;
        self.phase = Phase::Synced;
    }

    pub(crate) fn disconnect(&mut self) {
        self.resumed_at = self.next;
        self.phase = Phase::Connecting;
    }

    /// Drops the events that all have read and, while the log is full, those that anyone has read.
    pub(crate) fn trim(&mut self) {
        let positions = self.readers.values().map(|reader| reader.next);
        let positions = positions.filter(|next| *next >= self.first);
        let slowest = positions.clone().min().unwrap_or(self.first);
        let fastest = positions.max().unwrap_or(self.first);
        while let Some(batch) = self.batches.front()
            && batch.last_revision < if self.is_full() { fastest } else { slowest }
        {
            self.first = batch.last_revision + 1;
            self.bytes -= batch.bytes;
            self.all_bytes.fetch_sub(batch.bytes, Relaxed);
            self.batches.pop_front();
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        let is_tight = self.all_bytes.load(Relaxed) > MAX_ALL_BYTES;
        let limit = if is_tight { TIGHT_BYTES } else { MAX_BYTES };
        self.bytes - self.batches.back().map_or(0, |batch| batch.bytes) > limit
    }

    pub(crate) fn wake_readers(&self) {
        self.readers.values().for_each(|reader| reader.waker.wake_by_ref());
    }
}

impl Drop for EventLog {
    fn drop(&mut self) {
        self.all_bytes.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use etcd_proto::mvccpb::KeyValue;

    use super::*;

    fn push(log: &mut EventLog, revisions: &[i64], bytes: usize) {
        let event = |&mod_revision: &i64| {
            let kv = KeyValue { mod_revision, value: vec![0; bytes].into(), ..KeyValue::default() };
            Event { kv: Some(kv), ..Event::default() }
        };
        log.push(ResponseHeader::default(), revisions.iter().map(event).collect());
        log.trim();
    }

    fn read(log: &mut EventLog, reader: u64, end: i64) -> Vec<i64> {
        let mut revisions = Vec::new();
        while let Read::Events(response) = log.read(reader, end) {
            let response: WatchResponse = crate::grpc::codec::decode(response.encode()).unwrap();
            revisions.extend(response.events.iter().map(revision));
        }
        revisions
    }

    #[test]
    fn each_reader_gets_each_event_from_its_start_once() {
        let mut log = EventLog::new(3, AllBytes::default());
        let [early, late] = [3, 5].map(|start| log.add_reader(start, Waker::noop().clone()));
        push(&mut log, &[2, 3, 3, 5], 0);
        push(&mut log, &[5, 8], 0);
        assert_eq!(read(&mut log, early, 5), [3, 3]);
        assert_eq!(read(&mut log, early, i64::MAX), [5, 8]);
        assert_eq!(read(&mut log, late, i64::MAX), [5, 8]);
        log.trim();
        assert_eq!((log.bytes, log.admits(8), log.admits(9)), (0, false, true));
    }

    /// The revision in the header of what a new reader gets of one response of a member.
    fn covered(revisions: std::ops::Range<i64>, header: i64, end: i64) -> i64 {
        let mut log = EventLog::new(1, AllBytes::default());
        let reader = log.add_reader(1, Waker::noop().clone());
        let event = |mod_revision| Event {
            kv: Some(KeyValue { mod_revision, ..KeyValue::default() }),
            ..Event::default()
        };
        let header = ResponseHeader { revision: header, ..ResponseHeader::default() };
        log.push(header, revisions.map(event).collect());
        let Read::Events(response) = log.read(reader, end) else { panic!("there are events") };
        response.head.header.expect("a header").revision
    }

    #[test]
    fn a_header_names_no_revision_whose_events_are_still_to_come() {
        assert_eq!(covered(1..9, 20, i64::MAX), 20);
        assert_eq!(covered(1..9, 20, 5), 4);
        assert_eq!(covered(1..1001, 1001, i64::MAX), 1000);
        assert_eq!(covered(1..9, 5000, i64::MAX), 8);
    }

    #[test]
    fn all_logs_share_a_bound() {
        let all_bytes = AllBytes::default();
        let [mut large, mut small] = [1, 1].map(|start| EventLog::new(start, all_bytes.clone()));
        push(&mut small, &[1], TIGHT_BYTES);
        push(&mut small, &[2], 0);
        assert!(!small.is_full());
        push(&mut large, &[1], MAX_ALL_BYTES);
        assert!(small.is_full());
        drop(large);
        assert!(!small.is_full());
    }

    #[test]
    fn a_full_log_waits_for_its_fastest_reader_only() {
        let mut log = EventLog::new(1, AllBytes::default());
        let [fast, stalled] = [1, 1].map(|start| log.add_reader(start, Waker::noop().clone()));
        push(&mut log, &[1], MAX_BYTES);
        push(&mut log, &[2], 0);
        assert!(log.is_full());
        assert_eq!(read(&mut log, fast, i64::MAX), [1, 2]);
        log.trim();
        assert!(!log.is_full());
        assert_eq!((log.read(stalled, i64::MAX), log.position(stalled)), (Read::Lagged, 1));
    }

    #[test]
    fn new_readers_get_nothing_from_before_a_disconnect() {
        let mut log = EventLog::new(1, AllBytes::default());
        log.push_progress(ResponseHeader { revision: 9, ..ResponseHeader::default() });
        assert!(log.admits(5));
        log.disconnect();
        assert!(!log.admits(5) && log.admits(10));
    }
}
