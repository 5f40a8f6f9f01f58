//! Unsynced watchers of one stream that read history together.

use std::collections::VecDeque;
use std::sync::Arc;

use etcd_budget::Reservation;
use etcd_mvcc::{HistoryLimits, Mvcc};

use crate::Error;
use crate::changes::{Change, Changes, SelectedChanges};
use crate::index::Index;
use crate::notification::{Changed, Notification, Parts};
use crate::watcher::Unsynced;

/// Bounds the work of one read of the storage. Even the smallest changes reach [`RESPONSE_BYTES`] first.
const REVISIONS: usize = 4096;
/// A response gets no further revision once its changes have this size in bytes.
pub const RESPONSE_BYTES: usize = 1 << 20;

/// The size of a page of history while memory is tight.
pub(crate) const TIGHT_BYTES: usize = 64 << 10;

/// Some unsynced watchers, indexed by their keys.
#[derive(Debug)]
pub(crate) struct WatcherGroup {
    watchers: Vec<Unsynced>,
    /// Maps keys to indices in `watchers`.
    index: Index<usize>,
    /// The changes for each watcher.
    parts: Vec<Vec<SelectedChanges>>,
    /// The size of `parts`.
    bytes: usize,
}

impl WatcherGroup {
    pub(crate) fn new(watchers: Vec<Unsynced>) -> WatcherGroup {
        let mut index = Index::default();
        for (position, unsynced) in watchers.iter().enumerate() {
            index.insert(&unsynced.watcher.range, position, position);
        }
        let parts = watchers.iter().map(|_| Vec::new()).collect();
        WatcherGroup { watchers, index, parts, bytes: 0 }
    }

    /// The first revision that any of the watchers needs.
    pub(crate) fn first(&self) -> i64 {
        self.watchers.iter().map(|unsynced| unsynced.next).min().unwrap_or(i64::MAX)
    }

    /// Adds revisions until the group is full. Then all watchers have every change before `end`, or
    /// before the first revision that was left out.
    pub(crate) fn fill<'c>(
        &mut self,
        revisions: impl IntoIterator<Item = &'c Arc<Changes>>,
        mut end: i64,
    ) {
        for changes in revisions {
            if self.bytes >= RESPONSE_BYTES {
                end = changes.revision;
                break;
            }
            self.add(changes);
        }
        self.advance_to(end);
    }

    /// Records that the watchers have every change before `end`.
    pub(crate) fn advance_to(&mut self, end: i64) {
        for unsynced in &mut self.watchers {
            unsynced.next = unsynced.next.max(end);
        }
    }

    /// Adds a revision for the watchers of its keys.
    pub(crate) fn add(&mut self, changes: &Arc<Changes>) {
        let WatcherGroup { watchers, index, parts, bytes } = self;
        let accepts = |position: &usize, change: &Change| {
            let Unsynced { watcher, next } = &watchers[*position];
            *next <= changes.revision && watcher.accepts(change)
        };
        let mut byte_size = changes.byte_size;
        index.dispatch(changes, accepts, |position, selection| {
            // The shared changes count once, and the reference to them counts for each watcher.
            *bytes += std::mem::take(&mut byte_size) + size_of::<SelectedChanges>();
            parts[*position].push(SelectedChanges { changes: Arc::clone(changes), selection });
        });
    }

    /// Reads a bounded part of the history from storage, from the first revision that a watcher
    /// needs. If that does not fit into `memory`, it adds nothing and returns the bytes that it needs.
    pub(crate) fn read(
        &mut self,
        mvcc: &Mvcc,
        mut memory: Reservation,
    ) -> Result<Option<usize>, Error> {
        let unsent = 2 * memory.budget().send_buffer_bytes();
        let is_roomy = memory.try_spare(memory.bytes() + 2 * RESPONSE_BYTES);
        let bytes = if is_roomy { RESPONSE_BYTES } else { TIGHT_BYTES };
        let limits = HistoryLimits { revisions: REVISIONS, bytes, ..Default::default() };
        let mut ranges = Vec::from_iter(self.watchers.iter().map(|it| &it.watcher.range));
        ranges.dedup();
        let history =
            mvcc.history_within(self.first(), &ranges, &|key| self.index.is_watched(key), limits)?;
        let page = Changes::of_history(history.events)?;
        let bytes: usize = page.iter().map(|changes| changes.byte_size).sum();
        let references =
            (self.watchers.len() * page.len() * size_of::<SelectedChanges>()).min(RESPONSE_BYTES);
        let needed = bytes + references + unsent.min(2 * bytes);
        if !memory.try_resize(needed) {
            return Ok(Some(needed));
        }
        let memory = Arc::new(memory);
        for changes in &page {
            changes.page.get_or_init(|| Arc::clone(&memory));
        }
        self.fill(&page, history.next_revision);
        Ok(None)
    }

    /// Moves the changes of watchers that still exist to `ready`, and returns these watchers.
    pub(crate) fn finish(
        self,
        ready: &mut VecDeque<Notification>,
        is_alive: impl Fn(&Unsynced) -> bool,
    ) -> Vec<Unsynced> {
        let WatcherGroup { mut watchers, parts, .. } = self;
        for (unsynced, parts) in watchers.iter().zip(parts) {
            if !parts.is_empty() && is_alive(unsynced) {
                ready.push_back(Notification::Changed(Changed {
                    id: unsynced.watcher.id,
                    revision: unsynced.next - 1,
                    parts: Parts::Many(parts),
                }));
            }
        }
        watchers.retain(is_alive);
        watchers
    }
}
