//! Unsynced watchers of one stream that read history together.

use std::collections::VecDeque;
use std::sync::Arc;

use etcd_budget::Reservation;
use etcd_mvcc::{HistoryLimits, Mvcc};

use crate::Error;
use crate::changes::{Changes, SelectedChanges};
use crate::index::Index;
use crate::notification::{Changed, Notification, Parts};
use crate::watcher::{Unsynced, Watcher};

/// Bounds the work of one read of the storage for a small group. Even the smallest changes reach [`RESPONSE_BYTES`] first.
const REVISIONS: usize = 4096;
/// A response gets no further revision once its changes have this size in bytes.
pub const RESPONSE_BYTES: usize = 1 << 20;

/// The size of a page of history while memory is tight.
pub(crate) const TIGHT_BYTES: usize = 64 << 10;

/// A page visits all watchers of its group. So the page of a large group has this many bytes for each, about one change.
const BYTES_PER_WATCHER: usize = 320;

/// Notifications from history, each with its watcher.
pub(crate) type Ready = VecDeque<(Arc<Watcher>, Notification)>;

/// Some unsynced watchers, indexed by their keys.
#[derive(Debug)]
pub(crate) struct WatcherGroup {
    watchers: Vec<Unsynced>,
    /// Maps keys to indices in `watchers`.
    index: Index<usize>,
    /// The changes for each watcher, and their size.
    parts: Vec<(Vec<SelectedChanges>, usize)>,
    /// The size of `parts`, and its bound.
    bytes: usize,
    max_bytes: usize,
    /// The greatest size of one watcher's changes.
    longest_bytes: usize,
}

impl WatcherGroup {
    pub(crate) fn new(watchers: Vec<Unsynced>) -> WatcherGroup {
        let mut index = Index::default();
        for (position, unsynced) in watchers.iter().enumerate() {
            index.insert(&unsynced.watcher.range, position, position);
        }
        let parts = watchers.iter().map(|_| (Vec::new(), 0)).collect();
        WatcherGroup {
            watchers,
            index,
            parts,
            bytes: 0,
            max_bytes: RESPONSE_BYTES,
            longest_bytes: 0,
        }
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
            if self.bytes >= self.max_bytes || self.longest_bytes >= RESPONSE_BYTES {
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
        let WatcherGroup { watchers, index, parts, bytes, longest_bytes, .. } = self;
        let mut byte_size = changes.byte_size;
        index.dispatch(changes, |position, span| {
            let Unsynced { watcher, next } = &watchers[*position];
            let part = SelectedChanges::new(changes, span, watcher.filter);
            let Some(part) = part.filter(|_| *next <= changes.revision) else { return };
            // The shared changes count once, and the reference to them counts for each watcher.
            *bytes += std::mem::take(&mut byte_size) + size_of::<SelectedChanges>();
            let (parts, response_bytes) = &mut parts[*position];
            *response_bytes += changes.byte_size;
            *longest_bytes = (*response_bytes).max(*longest_bytes);
            parts.push(part);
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
        let sizes = [RESPONSE_BYTES.max(self.watchers.len() * BYTES_PER_WATCHER), RESPONSE_BYTES];
        let bytes = sizes.into_iter().find(|bytes| memory.try_spare(memory.bytes() + 2 * bytes));
        let bytes = bytes.unwrap_or(TIGHT_BYTES);
        self.max_bytes = bytes.max(RESPONSE_BYTES);
        let revisions = REVISIONS.max(bytes / BYTES_PER_WATCHER);
        let looked_at = HistoryLimits::default().looked_at.max(self.watchers.len());
        let limits = HistoryLimits { revisions, bytes, looked_at };
        let mut ranges = Vec::from_iter(self.watchers.iter().map(|it| &it.watcher.range));
        ranges.dedup();
        let history =
            mvcc.history_within(self.first(), &ranges, &|key| self.index.is_watched(key), limits)?;
        let page = Changes::of_history(history.events)?;
        let bytes: usize = page.iter().map(|changes| changes.byte_size).sum();
        let references =
            (self.watchers.len() * page.len() * size_of::<SelectedChanges>()).min(self.max_bytes);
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
        ready: &mut Ready,
        is_alive: impl Fn(&Unsynced) -> bool,
    ) -> Vec<Unsynced> {
        let WatcherGroup { mut watchers, parts, .. } = self;
        for (unsynced, (parts, _)) in watchers.iter().zip(parts) {
            if !parts.is_empty() && is_alive(unsynced) {
                let Unsynced { watcher, next } = unsynced;
                let changed =
                    Changed { id: watcher.id, revision: next - 1, parts: Parts::Many(parts) };
                ready.push_back((Arc::clone(watcher), Notification::Changed(changed)));
            }
        }
        watchers.retain(is_alive);
        watchers
    }
}
