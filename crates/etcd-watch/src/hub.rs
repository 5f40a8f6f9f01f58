//! Publishes changes to all synced watchers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use etcd_budget::{Budget, Pool};
use etcd_mvcc::{Event, Mvcc};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

use crate::Metrics;
use crate::changes::{Changes, SelectedChanges};
use crate::index::Index;
use crate::recent_changes::{RecentChanges, RevisionBatch};
use crate::stream_queue::{Pushed, QUEUE_BYTES, StreamQueue, TIGHT_QUEUE_BYTES};
use crate::watcher::Watcher;

/// How many streams may read history from storage at the same time.
const MAX_HISTORY_READERS: usize = 4;

/// Carries changes from the applier to the watchers. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Hub {
    pub(crate) shared: Arc<Shared>,
}

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) mvcc: Mvcc,
    pub(crate) budget: Budget,
    state: Mutex<State>,
    /// Open streams. Without one no changes are collected.
    pub(crate) streams: AtomicUsize,
    /// How often the store was reloaded.
    pub(crate) reloads: AtomicU64,
    pub(crate) readers: Arc<Semaphore>,
    pub(crate) metrics: Metrics,
    pub(crate) pushes_progress: AtomicBool,
    /// When the rate of all streams allows the next push of progress.
    pub(crate) next_push: Mutex<Instant>,
    published: Notify,
}

/// Locked for short steps only, since the applier waits for the lock, too.
#[derive(Debug)]
pub(crate) struct State {
    /// The newest revision that was published.
    pub(crate) revision: i64,
    pub(crate) index: Index<Entry>,
    /// The number of watchers in the index.
    watchers: usize,
    pub(crate) recent: RecentChanges,
    /// Whether a stream may wait for [`Shared::published`].
    is_awaited: bool,
}

/// A synced watcher: it has all changes before `from`, and gets those from there on.
#[derive(Debug)]
pub(crate) struct Entry {
    watcher: Arc<Watcher>,
    from: i64,
    /// The queue of the watcher's stream.
    queue: Arc<StreamQueue>,
}

/// The changes of one batch, collected while it is applied.
#[derive(Debug, Default)]
pub struct EventBatch {
    is_wanted: bool,
    revisions: Vec<Arc<Changes>>,
}

impl EventBatch {
    /// Whether there are streams. If not, nothing needs to be [added](EventBatch::add).
    pub fn is_wanted(&self) -> bool {
        self.is_wanted
    }

    /// Adds the events of the next transaction.
    pub fn add(&mut self, events: Vec<Event>) {
        if self.is_wanted {
            self.revisions.extend(Changes::of_txn(events));
        }
    }
}

impl Hub {
    /// A hub for the changes of a store from now on, with a budget of its own.
    pub fn new(mvcc: Mvcc) -> Hub {
        Hub::with_budget(mvcc, Budget::default())
    }

    /// Like [`Hub::new`]. Queued changes and history count against `budget`.
    pub fn with_budget(mvcc: Mvcc, budget: Budget) -> Hub {
        let state = State {
            revision: mvcc.revision(),
            index: Index::default(),
            watchers: 0,
            recent: RecentChanges::default(),
            is_awaited: false,
        };
        let shared = Shared {
            mvcc,
            budget,
            state: Mutex::new(state),
            streams: AtomicUsize::new(0),
            reloads: AtomicU64::new(0),
            readers: Arc::new(Semaphore::new(MAX_HISTORY_READERS)),
            metrics: Metrics::default(),
            pushes_progress: AtomicBool::new(false),
            next_push: Mutex::new(Instant::now()),
            published: Notify::new(),
        };
        Hub { shared: Arc::new(shared) }
    }

    /// Lets streams [follow the progress](crate::WatchStream::follow_progress) of the store.
    pub fn enable_progress_push(&self) {
        self.shared.pushes_progress.store(true, Ordering::Relaxed);
    }

    /// Starts to collect the events of the next batch.
    pub fn event_batch(&self) -> EventBatch {
        let is_wanted = self.shared.streams.load(Ordering::Acquire) > 0;
        EventBatch { is_wanted, revisions: Vec::new() }
    }

    /// Publishes a batch that readers of the store see already. `revision` is the store's current one.
    ///
    /// If there were no streams when the batch was begun, watchers created since read its events from
    /// history.
    pub fn publish(&self, events: EventBatch, revision: i64) {
        let batch: RevisionBatch = events.revisions.into();
        let mut state = self.shared.lock();
        if revision == state.revision {
            return;
        }
        let is_complete = batch.first().is_some_and(|first| first.revision == state.revision + 1)
            && batch.last().is_some_and(|last| last.revision == revision);
        if !is_complete {
            state.skip_to(revision);
            return;
        }
        let budget = &self.shared.budget;
        let room = if budget.is_full(Pool::Events) { TIGHT_QUEUE_BYTES } else { QUEUE_BYTES };
        let mut queued = 0;
        for changes in batch.iter() {
            let count = state.dispatch(changes, room);
            if count > 0 {
                changes.charge.get_or_init(|| budget.charge(Pool::Events, changes.byte_size));
            }
            queued += count;
        }
        state.recent.push(batch, budget);
        if queued > 0 {
            self.shared.metrics.pending.add(queued as u64);
        }
        if std::mem::take(&mut state.is_awaited) {
            drop(state);
            self.shared.published.notify_waiters();
        }
    }

    /// Completes once the events of a later revision are queued.
    pub(crate) async fn published_after(&self, revision: i64) {
        loop {
            let published = self.shared.published.notified();
            match &mut *self.shared.lock() {
                state if state.revision > revision => return,
                state => state.is_awaited = true,
            }
            published.await;
        }
    }

    /// Notes that a snapshot replaced the store, whose revision is now `revision`. Watchers read from
    /// history what they have not received.
    pub fn reload(&self, revision: i64) {
        self.shared.reloads.fetch_add(1, Ordering::AcqRel);
        self.shared.lock().skip_to(revision);
    }

    /// The counters of this hub.
    pub fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// How many streams are open.
    pub fn streams(&self) -> usize {
        self.shared.streams.load(Ordering::Acquire)
    }

    /// About how many bytes the newest revisions take, which the hub keeps for watchers that lag.
    pub fn cache_bytes(&self) -> usize {
        self.shared.lock().recent.bytes()
    }

    /// How many watchers read history.
    pub fn unsynced_watchers(&self) -> u64 {
        let synced = self.shared.lock().watchers as u64;
        self.shared.metrics.watchers.get().saturating_sub(synced)
    }
}

impl Shared {
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// The id of a watcher in the index. Its watch id is unique only within its stream.
fn address(watcher: &Arc<Watcher>) -> usize {
    Arc::as_ptr(watcher).addr()
}

impl State {
    /// Queues the next revision for all synced watchers whose queue has fewer than `room` bytes.
    /// Returns how many changes it queued.
    fn dispatch(&mut self, changes: &Arc<Changes>, room: usize) -> usize {
        let revision = changes.revision;
        let (mut unsynced, mut queued) = (Vec::new(), 0);
        self.index.dispatch(changes, |Entry { watcher, from, queue }, span| {
            let part = SelectedChanges::new(changes, span, watcher.filter);
            let Some(part) = part.filter(|_| *from <= revision) else { return };
            let count = part.count();
            if queue.push(watcher, part, room) == Pushed::Full {
                unsynced.push(Arc::clone(watcher));
            } else {
                queued += count;
            }
        });
        if !unsynced.is_empty() {
            self.recent.keep_from(revision);
        }
        for watcher in unsynced {
            self.remove(&watcher);
        }
        self.revision = revision;
        queued
    }

    /// Continues at another revision. Watchers that need a revision before it become unsynced.
    fn skip_to(&mut self, revision: i64) {
        let published = self.revision;
        self.recent.clear();
        self.watchers = 0;
        for entry in self.index.drain() {
            let Entry { watcher, from, queue } = &entry;
            if *from > revision {
                self.index.insert(&watcher.range.clone(), address(watcher), entry);
                self.watchers += 1;
            } else {
                queue.unsync(watcher, (published + 1).max(*from));
            }
        }
        self.revision = revision;
    }

    /// Adds a synced watcher of the stream with this queue.
    pub(crate) fn insert(&mut self, watcher: Arc<Watcher>, from: i64, queue: &Arc<StreamQueue>) {
        let queue = Arc::clone(queue);
        self.index.insert(
            &watcher.range.clone(),
            address(&watcher),
            Entry { watcher, from, queue },
        );
        self.watchers += 1;
    }

    /// Removes a watcher, if it is synced.
    pub(crate) fn remove(&mut self, watcher: &Arc<Watcher>) {
        let removed = self.index.remove(&watcher.range, address(watcher));
        self.watchers -= usize::from(removed.is_some());
    }
}
