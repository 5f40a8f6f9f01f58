//! A pair of watch streams, one to each server, and the responses that they must deliver.

use super::MAX_RESPONSE_BYTES;
use super::difference::{Difference, show, show_error};
use super::event_history::EventHistory;
use super::id_map::IdMap;
use super::operation::WatchAction;
use super::relative_revision::Position;
use super::watch_compare::{
    Implementation, Parts, fragment_violation, may_split_replay, violation,
};
use super::watch_log::{Expected, WatchLog};
use super::watch_stream::Stream;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;
use tonic::transport::Channel;

/// The harness's model of the store on both servers.
#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) position: Position,
    pub(crate) events: EventHistory,
}

/// The stream to one server.
struct StreamSide {
    stream: Stream,
    log: WatchLog,
    implementation: Implementation,
    /// The ids of the watchers that the server has created and not canceled.
    announced: BTreeSet<i64>,
}

struct Watcher {
    create: WatchCreateRequest,
    /// The first revision whose events are not counted as expected yet.
    next: i64,
    /// The watcher started at a past revision, and no event has shown yet that it is synced.
    may_be_unsynced: bool,
    /// The start revision is compacted. The watcher keeps its id until the client cancels it.
    is_compacted: bool,
}

/// Two streams that get the same requests.
pub(crate) struct WatchPair {
    /// The index of the subject's member that serves the stream.
    pub(crate) member: usize,
    pub(crate) is_half_closed: bool,
    reference: StreamSide,
    subject: StreamSide,
    watchers: BTreeMap<i64, Watcher>,
    /// The create requests whose responses have not been read yet.
    creates: Vec<WatchCreateRequest>,
    expected: Expected,
    timeout: Duration,
}

impl WatchPair {
    /// Opens a stream to each server. `timeout` limits the wait for expected responses.
    pub(crate) fn open(
        member: usize,
        reference: (&Channel, Option<String>, Implementation),
        subject: (&Channel, Option<String>, Implementation),
        timeout: Duration,
    ) -> WatchPair {
        let side =
            |(channel, token, implementation): (&Channel, Option<String>, Implementation)| {
                StreamSide {
                    stream: Stream::open(channel, token),
                    log: WatchLog::default(),
                    implementation,
                    announced: BTreeSet::new(),
                }
            };
        WatchPair {
            member,
            is_half_closed: false,
            reference: side(reference),
            subject: side(subject),
            watchers: BTreeMap::new(),
            creates: Vec::new(),
            expected: Expected::default(),
            timeout,
        }
    }

    /// The ids of the watchers that are known to exist.
    pub(crate) fn ids(&self) -> Vec<i64> {
        self.watchers.keys().copied().collect()
    }

    /// Whether the effect of `action` depends on create responses that have not been read yet.
    pub(crate) fn must_settle_before(&self, action: &WatchAction) -> bool {
        !self.creates.is_empty() && !matches!(action, WatchAction::Create(_) | WatchAction::Nothing)
    }

    /// Sends a request to both.
    pub(crate) fn send(&mut self, request: WatchRequest, position: Position) {
        match &request.request_union {
            Some(RequestUnion::CreateRequest(create)) => {
                self.expected.controls += 1;
                self.creates.push(create.clone());
            }
            Some(RequestUnion::CancelRequest(cancel)) => {
                // Canceling an unknown id gets no response.
                let is_known = self.watchers.remove(&cancel.watch_id).is_some();
                self.expected.controls += usize::from(is_known);
            }
            Some(RequestUnion::ProgressRequest(_)) if self.expects_progress(position) => {
                self.expected.progress += 1;
            }
            _ => {}
        }
        self.reference.stream.send(request.clone());
        self.subject.stream.send(request);
    }

    /// A progress request gets a response if the stream has watchers, all of them are synced, and
    /// none starts at a future revision.
    fn expects_progress(&self, position: Position) -> bool {
        let is_synced = |watcher: &Watcher| {
            !watcher.is_compacted && watcher.create.start_revision <= position.newest
        };
        !self.watchers.is_empty() && self.watchers.values().all(is_synced)
    }

    pub(crate) fn half_close(&mut self) {
        self.is_half_closed = true;
        self.reference.stream.half_close();
        self.subject.stream.half_close();
    }

    /// Waits for all expected responses, compares them, and returns the subject's. `id_maps` holds
    /// the reference's map, then the subject's.
    pub(crate) async fn settle(
        &mut self,
        store: &Store,
        id_maps: [&IdMap; 2],
    ) -> Result<Vec<WatchResponse>, Difference> {
        self.expect_events(store);
        self.read(id_maps).await;
        let (reference, subject) = self.parts();
        if !self.creates.is_empty() && reference.has_same_controls(&subject) {
            self.add_created(&reference, store);
            self.expect_events(store);
            self.read(id_maps).await;
        }
        let (mut reference, mut subject) = self.parts();
        for (id, _) in self.watchers.iter().filter(|(_, watcher)| watcher.create.prev_kv) {
            reference.excuse_lost_prev_kv(&mut subject, *id, store.position.compacted);
            if self.subject.implementation == Implementation::Etcd {
                subject.excuse_lost_prev_kv(&mut reference, *id, store.position.compacted);
            }
        }
        if let Some(difference) = reference.difference(&subject) {
            return Err(difference);
        }
        for (side_name, side) in
            [("reference", &mut self.reference), ("subject", &mut self.subject)]
        {
            side.check(&self.expected, side_name)?;
        }
        self.expected = Expected::default();
        let subject = std::mem::take(&mut self.subject.log);
        self.reference.log = WatchLog::default();
        Ok(subject.responses)
    }

    /// Whether any watcher started at a past revision and had no events to replay, so that it may
    /// still be unsynced. Clears that state.
    pub(crate) fn take_unsynced(&mut self) -> bool {
        let mut unsynced = self.watchers.values_mut().filter(|watcher| watcher.may_be_unsynced);
        let any = unsynced.next().is_some();
        self.watchers.values_mut().for_each(|watcher| watcher.may_be_unsynced = false);
        any
    }

    async fn read(&mut self, id_maps: [&IdMap; 2]) {
        let deadline = Instant::now() + self.timeout;
        let (reference, subject) = (&mut self.reference, &mut self.subject);
        tokio::join!(
            reference.log.read(&mut reference.stream, &self.expected, deadline),
            subject.log.read(&mut subject.stream, &self.expected, deadline),
        );
        for (log, id_map) in [&mut reference.log, &mut subject.log].into_iter().zip(id_maps) {
            let responses = log.responses.iter_mut();
            responses.for_each(|response| id_map.mask_events(&mut response.events));
        }
    }

    fn parts(&self) -> (Parts, Parts) {
        let requests = self.watchers.iter().map(|(id, watcher)| (*id, watcher.create.clone()));
        let requests = requests.collect();
        let parts = |side: &StreamSide| Parts::of(&side.log, &requests, side.implementation);
        let (mut reference, mut subject) = (parts(&self.reference), parts(&self.subject));
        if may_split_replay(&self.subject.log, self.subject.implementation) {
            reference.join_replays();
            subject.join_replays();
        }
        (reference, subject)
    }

    /// Registers the watchers that both servers have created.
    fn add_created(&mut self, parts: &Parts, store: &Store) {
        let newest = store.position.newest;
        for (create, response) in std::mem::take(&mut self.creates).into_iter().zip(parts.created())
        {
            if response.canceled {
                continue;
            }
            let is_past = create.start_revision != 0 && create.start_revision <= newest;
            let is_compacted = is_past && create.start_revision < store.position.compacted;
            if is_compacted {
                self.expected.compacted.insert(response.watch_id);
            }
            let next = if create.start_revision == 0 { newest + 1 } else { create.start_revision };
            let watcher =
                Watcher { create, next, may_be_unsynced: is_past && !is_compacted, is_compacted };
            self.watchers.insert(response.watch_id, watcher);
        }
    }

    /// Adds what the watchers must get up to the newest revision.
    fn expect_events(&mut self, store: &Store) {
        let Position { newest, compacted } = store.position;
        for (id, watcher) in self.watchers.iter_mut().filter(|(_, w)| !w.is_compacted) {
            let count = store.events.count(&watcher.create, watcher.next..=newest, compacted);
            watcher.next = watcher.next.max(newest.saturating_add(1));
            if count > 0 {
                watcher.may_be_unsynced = false;
                *self.expected.events.entry(*id).or_default() += count;
            }
        }
    }
}

impl StreamSide {
    /// Checks one stream by itself, since two equal streams can both be wrong.
    fn check(&mut self, expected: &Expected, side_name: &str) -> Result<(), Difference> {
        let missing = || format!("at least {expected:?}\n");
        let (violation, expected) = if let Some(ended) = &self.log.ended {
            ("watch: the stream ended", show_error(ended))
        } else if !self.log.has(expected) {
            ("watch: expected responses are missing", missing())
        } else if let Some(violation) = violation(&self.log, &mut self.announced) {
            (violation, String::new())
        } else if let Some(violation) = self.fragment_violation() {
            (violation, String::new())
        } else {
            return Ok(());
        };
        let actual = show(&self.log.responses);
        Err(Difference { title: format!("{violation} ({side_name})"), expected, actual })
    }

    /// Does not check etcd: it defines the rule, and its sizes include stray `prev_kv`s, see
    /// [`Implementation::Etcd`].
    fn fragment_violation(&self) -> Option<&'static str> {
        match self.implementation {
            Implementation::Ours => fragment_violation(&self.log.responses, MAX_RESPONSE_BYTES),
            Implementation::Etcd => None,
        }
    }
}
