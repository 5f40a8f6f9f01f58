//! The events of one watch at a member, kept until its watchers have read them.

use std::collections::{BTreeSet, HashMap, VecDeque};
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

/// The first revision that a new reader needs.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Start {
    At(i64),
    /// The next revision of the cluster. It is at least this one.
    Now(i64),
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
    /// The earliest start of a reader that starts [now](Start::Now). The cluster has reached the revision before it.
    least_now: i64,
    /// Whether the log may still begin later: no member has served it, and all readers start [now](Start::Now).
    is_movable: bool,
    readers: HashMap<u64, ReaderState>,
    /// Invariant: it has `next` and the number of each reader.
    positions: BTreeSet<(i64, u64)>,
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
    pub(crate) fn new(start: Start, all_bytes: AllBytes) -> EventLog {
        let least_now = if let Start::Now(revision) = start { revision } else { 0 };
        let is_movable = matches!(start, Start::Now(_));
        let (Start::At(start) | Start::Now(start)) = start;
        EventLog {
            batches: VecDeque::new(),
            bytes: 0,
            all_bytes,
            first: start,
            next: start,
            resumed_at: start,
            least_now,
            is_movable,
            readers: HashMap::new(),
            positions: BTreeSet::new(),
            readers_added: 0,
            phase: Phase::Connecting,
            progress: ResponseHeader::default(),
            notifications: 0,
            periodic_notifications: 0,
            wants_progress: false,
        }
    }

    /// Whether a new reader would get all events from a revision on, without a long wait.
    pub(crate) fn admits(&self, start: Start) -> bool {
        let start = self.resolve(start);
        start >= self.first.max(self.resumed_at)
            && match self.phase {
                Phase::Synced => true,
                Phase::Connecting | Phase::Unsynced(_) => start - self.next <= MAX_LEAD,
                Phase::Paused | Phase::Canceled(_) | Phase::Failed(_) => false,
            }
    }

    fn resolve(&self, start: Start) -> i64 {
        match start {
            Start::At(revision) => revision,
            Start::Now(revision) => revision.max(self.least_now),
        }
    }

    /// Lets the log begin where its first member's events do, if no reader needs earlier ones. That saves reading history.
    pub(crate) fn begin_at(&mut self, revision: i64) {
        if !std::mem::take(&mut self.is_movable) || revision <= self.next {
            return;
        }
        self.first = revision;
        self.next = revision;
        self.least_now = revision;
        for (_, reader) in Vec::from_iter(self.positions.range(..(revision, 0)).copied()) {
            self.advance(reader, revision);
        }
    }

    pub(crate) fn add_reader(&mut self, start: Start, waker: Waker) -> u64 {
        let next = self.resolve(start);
        self.is_movable &= matches!(start, Start::Now(_));
        self.readers_added += 1;
        self.positions.insert((next, self.readers_added));
        self.readers.insert(self.readers_added, ReaderState { next, waker });
        self.readers_added
    }

    pub(crate) fn remove_reader(&mut self, reader: u64) {
        self.positions.remove(&(self.position(reader), reader));
        self.readers.remove(&reader);
        self.drop_read();
    }

    pub(crate) fn set_waker(&mut self, reader: u64, waker: Waker) {
        self.readers.get_mut(&reader).expect("it was added").waker = waker;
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
        let next = self.position(reader);
        if next < self.first {
            return Read::Lagged;
        }
        let index = self.batches.partition_point(|batch| batch.last_revision < next);
        if let Some(batch) = self.batches.get(index) {
            let revision = batch.header.revision.min(end - 1);
            let header = Some(ResponseHeader { revision, ..batch.header });
            let head = WatchResponse { header, ..WatchResponse::default() };
            if let Some(response) = batch.events.response(head, next..end) {
                self.advance(reader, response.last_revision.map_or(next, |last| last + 1));
                return Read::Events(response);
            }
        }
        self.advance(reader, self.next.min(end));
        Read::Nothing
    }

    /// Moves a reader forward, and frees what it was the last to need. An idle watch may get no further response.
    fn advance(&mut self, reader: u64, to: i64) {
        let next = &mut self.readers.get_mut(&reader).expect("it was added").next;
        if *next < to {
            self.positions.remove(&(std::mem::replace(next, to), reader));
            self.positions.insert((to, reader));
            self.drop_read();
        }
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
        self.drop_read();
        let fastest = self.positions.last().map_or(self.first, |(next, _)| *next);
        while self.is_full() && self.drop_batch_before(fastest) {}
    }

    fn drop_read(&mut self) {
        // A reader that lags has no use for the log.
        let slowest = self.positions.range((self.first, 0)..).next();
        let slowest = slowest.map_or(self.first, |(next, _)| *next);
        while self.drop_batch_before(slowest) {}
    }

    /// Drops the oldest batch if it ends before a revision, and returns whether it did.
    fn drop_batch_before(&mut self, revision: i64) -> bool {
        let Some(batch) = self.batches.pop_front_if(|batch| batch.last_revision < revision) else {
            return false;
        };
        self.first = batch.last_revision + 1;
        self.least_now = self.first;
        self.bytes -= batch.bytes;
        self.all_bytes.fetch_sub(batch.bytes, Relaxed);
        true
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

    use super::Start::{At, Now};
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
        let mut log = EventLog::new(At(3), AllBytes::default());
        let [early, late] = [3, 5].map(|start| log.add_reader(At(start), Waker::noop().clone()));
        push(&mut log, &[2, 3, 3, 5], 0);
        push(&mut log, &[5, 8], 0);
        assert_eq!(read(&mut log, early, 5), [3, 3]);
        assert_eq!(read(&mut log, early, i64::MAX), [5, 8]);
        assert_eq!(read(&mut log, late, i64::MAX), [5, 8]);
        assert_eq!((log.bytes, log.admits(At(8)), log.admits(At(9))), (0, false, true));
    }

    #[test]
    fn a_log_begins_later_only_if_no_reader_names_its_start() {
        for (second, expected) in [(Now(2), [7, 7]), (Now(9), [7, 9]), (At(4), [3, 4])] {
            let mut log = EventLog::new(Now(3), AllBytes::default());
            let readers =
                [Now(3), second].map(|start| log.add_reader(start, Waker::noop().clone()));
            log.begin_at(7);
            log.begin_at(20);
            assert_eq!(readers.map(|reader| log.position(reader)), expected);
            assert_eq!(log.next, expected[0]);
        }
    }

    /// The revision in the header of what a new reader gets of one response of a member.
    fn covered(revisions: std::ops::Range<i64>, header: i64, end: i64) -> i64 {
        let mut log = EventLog::new(At(1), AllBytes::default());
        let reader = log.add_reader(At(1), Waker::noop().clone());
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
        let [mut large, mut small] =
            [1, 1].map(|start| EventLog::new(At(start), all_bytes.clone()));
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
        let mut log = EventLog::new(At(1), AllBytes::default());
        let [fast, stalled] = [1, 1].map(|start| log.add_reader(At(start), Waker::noop().clone()));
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
        let mut log = EventLog::new(At(1), AllBytes::default());
        log.push_progress(ResponseHeader { revision: 9, ..ResponseHeader::default() });
        assert!(log.admits(At(5)));
        log.disconnect();
        assert!(!log.admits(At(5)) && log.admits(At(10)));
    }
}
