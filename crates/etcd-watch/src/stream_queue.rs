//! The bounded queue of a stream, and the watchers that it had no room for.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::changes::SelectedChanges;
use crate::watcher::{Unsynced, Watcher};

/// The capacity of a queue in items. etcd buffers as many responses for a stream.
pub(crate) const QUEUE_ITEMS: usize = 128;
/// The capacity of a queue in bytes. Queues share changes, so full queues with the same changes
/// take this memory only once.
pub(crate) const QUEUE_BYTES: usize = 1 << 20;
/// The capacity while all queues together exceed their part of the budget.
pub(crate) const TIGHT_QUEUE_BYTES: usize = 8 << 10;

/// The queue of one stream. The hub pushes items, and the stream pops them.
#[derive(Debug, Default)]
pub(crate) struct StreamQueue {
    state: Mutex<State>,
    pushed: Notify,
}

/// An item of a queue.
#[derive(Debug)]
pub(crate) enum Queued {
    Changed(Arc<Watcher>, SelectedChanges),
    Progress(ProgressNotice),
}

/// Says up to which revision all events have been queued.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ProgressNotice {
    /// The watcher; `None` for all watchers of the stream.
    pub(crate) id: Option<i64>,
    pub(crate) revision: i64,
    /// How many watchers the stream had created by then. The notice does not hold for later ones.
    pub(crate) created: u64,
    pub(crate) origin: Origin,
}

/// Whether the client has asked for a progress notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    Request,
    Push,
}

impl ProgressNotice {
    /// Whether it answers a request for the progress of the whole stream.
    pub(crate) fn is_awaited(self) -> bool {
        self.id.is_none() && self.origin == Origin::Request
    }
}

#[derive(Debug, Default)]
struct State {
    items: VecDeque<Queued>,
    /// The size of the changes in `items`.
    bytes: usize,
    /// How many items have been popped.
    popped: u64,
    /// Watchers that have left the hub, by their turn and their id. The queue may still have items for them.
    leaving: BTreeMap<(u64, i64), Unsynced>,
    /// The turn of each of them: it may read history once this many items have been popped.
    turns: HashMap<i64, u64>,
}

/// The result of [`StreamQueue::pop`].
#[derive(Debug, Default)]
pub(crate) struct Popped {
    pub(crate) item: Option<Queued>,
    /// Watchers that have left the hub and have no items in the queue.
    pub(crate) unsynced: Vec<Unsynced>,
}

impl State {
    fn is_full(&self) -> bool {
        self.items.len() >= QUEUE_ITEMS || self.bytes >= QUEUE_BYTES
    }

    fn unsync(&mut self, watcher: &Arc<Watcher>, next: i64) {
        let turn = self.popped + self.items.len() as u64;
        self.leaving.insert((turn, watcher.id), Unsynced { watcher: Arc::clone(watcher), next });
        self.turns.insert(watcher.id, turn);
    }
}

impl StreamQueue {
    /// Pushes a revision's changes for a watcher. If the queue is full the watcher becomes unsynced, and
    /// the caller must remove it from the hub.
    pub(crate) fn push(
        &self,
        watcher: &Arc<Watcher>,
        part: SelectedChanges,
        room: usize,
    ) -> Pushed {
        let mut state = self.state.lock();
        if state.is_full() || state.bytes >= room {
            state.unsync(watcher, part.changes.revision);
            return Pushed::Full;
        }
        state.bytes += part.byte_size();
        state.items.push_back(Queued::Changed(Arc::clone(watcher), part));
        let is_first = state.items.len() == 1;
        drop(state);
        if is_first {
            self.pushed.notify_one();
        }
        Pushed::Queued
    }

    /// Makes a watcher that has left the hub read history from revision `next` on.
    pub(crate) fn unsync(&self, watcher: &Arc<Watcher>, next: i64) {
        self.state.lock().unsync(watcher, next);
        self.pushed.notify_one();
    }

    /// Pushes a progress notice, unless the queue is full or the notice would be false for a watcher that
    /// has left the hub.
    pub(crate) fn push_progress(&self, notice: ProgressNotice) -> Pushed {
        let mut state = self.state.lock();
        let is_false =
            notice.id.map_or(!state.turns.is_empty(), |id| state.turns.contains_key(&id));
        if state.is_full() || is_false {
            return Pushed::Full;
        }
        state.items.push_back(Queued::Progress(notice));
        drop(state);
        self.pushed.notify_one();
        Pushed::Queued
    }

    pub(crate) fn has_room(&self) -> bool {
        !self.state.lock().is_full()
    }

    /// Removes the next item, and the watchers that may read history from now on.
    pub(crate) fn pop(&self) -> Popped {
        let mut state = self.state.lock();
        let item = state.items.pop_front();
        if let Some(item) = &item {
            state.popped += 1;
            if let Queued::Changed(_, part) = item {
                state.bytes -= part.byte_size();
            }
        }
        let popped = state.popped;
        let mut unsynced = Vec::new();
        while let Some(first) = state.leaving.first_entry().filter(|it| it.key().0 <= popped) {
            let first = first.remove();
            state.turns.remove(&first.watcher.id);
            unsynced.push(first);
        }
        Popped { item, unsynced }
    }

    /// Forgets a watcher that has left the hub.
    pub(crate) fn forget(&self, id: i64) {
        let mut state = self.state.lock();
        if let Some(turn) = state.turns.remove(&id) {
            state.leaving.remove(&(turn, id));
        }
    }

    /// Empties the queue of a stream that is dropped and has left the hub. Returns how many changes were
    /// in it.
    pub(crate) fn clear(&self) -> usize {
        let state = std::mem::take(&mut *self.state.lock());
        let counts = state.items.iter().map(|item| match item {
            Queued::Changed(_, part) => part.count(),
            Queued::Progress(_) => 0,
        });
        counts.sum()
    }

    /// Waits for a push since the last [`StreamQueue::pop`] found nothing.
    pub(crate) async fn wait(&self) {
        self.pushed.notified().await;
    }
}

/// The result of a push.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pushed {
    Queued,
    Full,
}
