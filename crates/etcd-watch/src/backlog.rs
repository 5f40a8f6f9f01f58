//! The unsynced watchers of a stream that no read is serving.

use std::mem::take;

use crate::watcher::Unsynced;

/// A watcher is examined once while it waits for a read of the storage, and again only after a compaction.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// Watchers that need the storage, in the order in which they are served.
    waiting: Vec<Unsynced>,
    /// Watchers that the hub may serve, or that a compaction may have ended. They follow `waiting`.
    unexamined: Vec<Unsynced>,
    /// The compact revision when `waiting` was examined.
    compact_revision: i64,
    /// Whether the last read was for the watcher that is furthest behind.
    served_oldest: bool,
}

impl Backlog {
    pub(crate) fn len(&self) -> usize {
        self.waiting.len() + self.unexamined.len()
    }

    pub(crate) fn extend(&mut self, watchers: impl IntoIterator<Item = Unsynced>) {
        self.unexamined.extend(watchers);
    }

    pub(crate) fn retain(&mut self, is_kept: impl Fn(&Unsynced) -> bool) {
        self.waiting.retain(&is_kept);
        self.unexamined.retain(&is_kept);
    }

    /// Takes the watchers that are to be examined.
    pub(crate) fn take_unexamined(&mut self, compact_revision: i64) -> Vec<Unsynced> {
        if std::mem::replace(&mut self.compact_revision, compact_revision) == compact_revision {
            return take(&mut self.unexamined);
        }
        self.waiting.append(&mut self.unexamined);
        take(&mut self.waiting)
    }

    /// Adds watchers that need the storage.
    pub(crate) fn wait(&mut self, watchers: Vec<Unsynced>) {
        self.waiting.extend(watchers);
    }

    /// Takes the watchers of the next read: one, and all that need nothing older. That is in turn the one that has waited
    /// longest, so that none starves, and the one that is furthest behind, so that many starts do not take a read each.
    pub(crate) fn take_group(&mut self) -> Option<Vec<Unsynced>> {
        let longest_waiting = self.waiting.first()?.next;
        self.served_oldest = !self.served_oldest;
        let first = if self.served_oldest { i64::MIN } else { longest_waiting };
        Some(self.waiting.extract_if(.., |unsynced| unsynced.next >= first).collect())
    }
}
