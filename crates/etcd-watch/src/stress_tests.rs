//! A stress test: watchers are created, fall behind, catch up and are cancelled while the store
//! changes. Their events are compared with a list of all changes.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use etcd_mvcc::{KeyRange, Kind};
use parking_lot::{Mutex, RwLock};

use crate::harness::{Harness, Steps};
use crate::{Changed, Filter, Interest, Notification, WatchStream};

const KEYS: u64 = 12;
/// More revisions than the hub caches, so that watchers with old start revisions read storage.
const OLD_REVISIONS: u64 = 6000;
/// The writer goes on beyond this many batches, up to a hundred times, until the readers have
/// checked enough changes.
const BATCHES: u64 = 4000;
const CHECKED_CHANGES: usize = 10_000;
const READERS: u64 = 12;
/// How long a reader waits for a notification before it requests progress again, and how often it
/// tries.
const READ_TIMEOUT: Duration = Duration::from_millis(100);
const TRIES: u32 = 300;

/// A pseudo-random number generator with a fixed seed.
struct Rng(u64);

impl Rng {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed ^ (mixed >> 27)) % bound
    }

    fn key(&mut self) -> Bytes {
        Bytes::from(format!("k{:02}", self.below(KEYS)))
    }

    fn steps(&mut self) -> Steps {
        let mut steps = Steps::new();
        for _ in 0..=self.below(3) {
            let key = self.key();
            let size = if self.below(50) == 0 { 30_000 } else { self.below(40) };
            let value = (self.below(4) > 0).then(|| vec![7; size as usize].into());
            if steps.iter().all(|(other, _)| *other != key) {
                steps.push((key, value));
            }
        }
        steps
    }

    fn interest(&mut self, current: i64) -> Interest {
        let range = match self.below(4) {
            0 => KeyRange::One(self.key()),
            1 => KeyRange::From(self.key()),
            2 => KeyRange::From(Bytes::from_static(b"\0")),
            _ => KeyRange::Span("k03".into(), "k07".into()),
        };
        let start_revision = match self.below(5) {
            0 => 0,
            1 => current + 1 + self.below(40) as i64,
            2 => (current - self.below(6000) as i64).max(1),
            _ => (current - self.below(200) as i64).max(1),
        };
        let filter = match self.below(6) {
            0 => Filter { no_puts: true, no_deletes: false },
            1 => Filter { no_puts: false, no_deletes: true },
            _ => Filter::default(),
        };
        Interest { range, start_revision, filter }
    }
}

/// Every change: revision, kind and key.
#[derive(Default)]
struct Model {
    changes: RwLock<Vec<(i64, Kind, Bytes)>>,
    written: AtomicBool,
    /// The changes that all readers have received.
    received: AtomicUsize,
    live: Mutex<HashSet<Bytes>>,
}

/// A watcher and its index in the model's list of changes.
struct Expected {
    id: i64,
    interest: Interest,
    position: usize,
    is_compacted: bool,
}

impl Expected {
    fn wants(&self, kind: Kind, key: &[u8]) -> bool {
        let Filter { no_puts, no_deletes } = self.interest.filter;
        let is_left_out = if kind == Kind::Put { no_puts } else { no_deletes };
        !is_left_out && self.interest.range.contains(key)
    }

    /// The next change that the watcher must receive.
    fn expected<'m>(
        &mut self,
        changes: &'m [(i64, Kind, Bytes)],
    ) -> Option<&'m (i64, Kind, Bytes)> {
        while let Some(change) = changes.get(self.position) {
            if change.0 >= self.interest.start_revision && self.wants(change.1, &change.2) {
                return Some(change);
            }
            self.position += 1;
        }
        None
    }

    fn check_changes(&mut self, changed: &Changed, model: &Model) {
        let changes = model.changes.read();
        let mut last = 0;
        for change in changed.iter() {
            let (revision, kind, key) = self.expected(&changes).expect("the model has a change");
            assert_eq!((change.kv.mod_revision, change.kind), (*revision, *kind));
            assert_eq!(change.kv.key, *key);
            self.position += 1;
            last = *revision;
        }
        assert!(last > 0 && last <= changed.revision);
        if let Some((revision, _, _)) = self.expected(&changes) {
            assert!(*revision > changed.revision, "{revision} is covered, but still to come");
        }
    }

    /// Asserts that the watcher has received all its changes up to `revision`.
    fn check_progress(&mut self, revision: i64, model: &Model) {
        if let Some((missing, _, _)) = self.expected(&model.changes.read()) {
            assert!(*missing > revision, "{missing} was left out before {revision}");
        }
    }
}

fn write(mut harness: Harness, model: &Model) -> Harness {
    let mut rng = Rng(1);
    let needs_more = || model.received.load(Ordering::Relaxed) <= CHECKED_CHANGES;
    for batch in (0..BATCHES * 100).take_while(|batch| *batch < BATCHES || needs_more()) {
        let txns: Vec<_> = (0..=rng.below(6)).map(|_| rng.steps()).collect();
        record(&mut harness, txns, model);
        let revision = harness.writer.revision();
        match rng.below(200) {
            0 if revision - 3000 > harness.writer.compact_revision() => {
                harness.compact(revision - 3000)
            }
            1 => harness.hub.reload(revision),
            2 if batch % 2 == 0 && harness.writer.compact_revision() < revision => {
                harness.compact(revision);
            }
            _ => {}
        }
    }
    model.written.store(true, Ordering::Release);
    harness
}

/// Executes transactions, and adds their changes to the model before any watcher gets them.
fn record(harness: &mut Harness, txns: Vec<Steps>, model: &Model) {
    let mut live = model.live.lock();
    let mut revision = harness.writer.revision();
    let mut changes = Vec::new();
    for steps in &txns {
        let before = changes.len();
        for (key, value) in steps {
            let kind = if value.is_some() { Kind::Put } else { Kind::Tombstone };
            let was_live =
                if value.is_some() { live.insert(key.clone()) } else { live.remove(key) };
            if kind == Kind::Put || was_live {
                changes.push((revision + 1, kind, key.clone()));
            }
        }
        revision += i64::from(changes.len() > before);
    }
    harness.batch(txns, |committed| {
        assert_eq!(committed, revision);
        model.changes.write().extend(changes);
    });
}

/// Opens one stream after another, and reads each for a while at a random pace. Once the writer has
/// finished, reads a last stream to its end.
async fn read(hub: crate::Hub, model: Arc<Model>, mut rng: Rng) {
    loop {
        let is_last = model.written.load(Ordering::Acquire);
        let mut stream = hub.stream();
        let mut all = Vec::new();
        for _ in 0..=rng.below(4) {
            all.push(add_watcher(&mut stream, &mut rng, &model));
        }
        let slowness = rng.below(3);
        let (mut left, mut tries) = (rng.below(400), 0);
        while left > 0 || is_last {
            left = left.saturating_sub(1);
            stream.request_progress();
            let Ok(notification) = tokio::time::timeout(READ_TIMEOUT, stream.next()).await else {
                // A progress request gets no notification while a watcher is unsynced.
                tries += 1;
                assert!(tries < TRIES, "the stream does not catch up");
                if is_last { continue } else { break }
            };
            let notification = notification.expect("a readable store");
            if let Notification::Changed(changed) = &notification {
                model.received.fetch_add(changed.iter().count(), Ordering::Relaxed);
            }
            if check(notification, &mut all, &model, is_last) {
                break;
            }
            for _ in 0..slowness * rng.below(30) {
                tokio::task::yield_now().await;
            }
            if rng.below(100) == 0 {
                let cancelled = all.swap_remove(rng.below(all.len() as u64) as usize);
                assert!(stream.cancel(cancelled.id).is_some());
                all.push(add_watcher(&mut stream, &mut rng, &model));
            }
        }
        if is_last {
            return;
        }
    }
}

fn add_watcher(stream: &mut WatchStream, rng: &mut Rng, model: &Model) -> Expected {
    let known = model.changes.read().last().map_or(1, |change| change.0);
    let mut interest = rng.interest(known);
    if model.written.load(Ordering::Acquire) {
        interest.start_revision = interest.start_revision.min(known);
    }
    let created = stream.watch(0, interest.clone()).expect("a range with keys");
    if interest.start_revision == 0 {
        interest.start_revision = created.revision + 1;
    }
    Expected { id: created.id, interest, position: 0, is_compacted: false }
}

/// Checks a notification against the model. Returns whether the last stream is finished.
fn check(notification: Notification, all: &mut [Expected], model: &Model, is_last: bool) -> bool {
    match notification {
        Notification::Changed(changed) => {
            let watcher = all.iter_mut().find(|expected| expected.id == changed.id);
            let watcher = watcher.expect("a watcher that was not cancelled");
            assert!(!watcher.is_compacted);
            watcher.check_changes(&changed, model);
            false
        }
        Notification::Compacted { id, compact_revision } => {
            let watcher = all.iter_mut().find(|expected| expected.id == id).expect("a watcher");
            assert!(compact_revision > watcher.interest.start_revision && !watcher.is_compacted);
            watcher.is_compacted = true;
            is_last
        }
        Notification::Progress { id, revision } => {
            assert_eq!(id, None);
            for expected in all.iter_mut() {
                // A notice may be older than a watcher that needs nothing up to it.
                assert!(!expected.is_compacted || expected.interest.start_revision > revision);
                expected.check_progress(revision, model);
            }
            let newest = model.changes.read().last().map_or(1, |change| change.0);
            is_last && revision == newest
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn no_watcher_misses_or_repeats_anything() {
    let model = Arc::new(Model::default());
    let mut harness = Harness::new();
    let mut rng = Rng(7);
    for _ in 0..OLD_REVISIONS / 6 {
        let txns = (0..6).map(|_| rng.steps()).collect();
        record(&mut harness, txns, &model);
    }
    let hub = harness.hub.clone();
    let readers: Vec<_> = (0..READERS)
        .map(|reader| tokio::spawn(read(hub.clone(), model.clone(), Rng(reader * 1000))))
        .collect();
    let writer = {
        let model = model.clone();
        tokio::task::spawn_blocking(move || write(harness, &model))
    };
    let harness = writer.await.expect("the writer ends");
    for reader in readers {
        reader.await.expect("all watchers received the expected events");
    }
    let received = model.received.load(Ordering::Relaxed);
    assert!(received > CHECKED_CHANGES, "{received}");
    assert_eq!(harness.hub.shared.streams.load(Ordering::Acquire), 0);
    assert!(harness.hub.shared.lock().index.drain().is_empty(), "no watcher is left");
}
