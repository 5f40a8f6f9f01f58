//! What a stream reports to its client.

use either::Either;

use crate::changes::{Change, SelectedChanges};

/// An item of a [`WatchStream`](crate::WatchStream).
#[derive(Debug)]
pub enum Notification {
    /// Keys of a watcher have changed.
    Changed(Changed),
    /// The next revision that a watcher needs is compacted. It gets nothing more, and keeps its id until
    /// it is cancelled.
    Compacted {
        /// The watcher.
        id: i64,
        /// The lowest revision that can still be watched.
        compact_revision: i64,
    },
    /// All events up to a revision have been delivered.
    Progress {
        /// The watcher; `None` for all watchers of the stream.
        id: Option<i64>,
        /// The revision.
        revision: i64,
    },
}

impl Notification {
    /// The watcher that it is for; `None` for all watchers of the stream.
    pub fn watcher(&self) -> Option<i64> {
        match self {
            Notification::Changed(changed) => Some(changed.id),
            Notification::Compacted { id, .. } => Some(*id),
            Notification::Progress { id, .. } => *id,
        }
    }
}

/// The changes of one or more revisions for one watcher, in order. A revision is never split.
#[derive(Debug)]
pub struct Changed {
    /// The watcher.
    pub id: i64,
    /// The last revision that this covers: the watcher has all its changes up to here, and no later one.
    /// Many clients resume after it.
    pub revision: i64,
    pub(crate) parts: Parts,
}

/// A synced watcher gets one revision at a time, which needs no vector.
#[derive(Debug)]
pub(crate) enum Parts {
    One(SelectedChanges),
    Many(Vec<SelectedChanges>),
}

impl Changed {
    /// The number of changes; never zero.
    pub fn count(&self) -> usize {
        self.parts().iter().map(SelectedChanges::count).sum()
    }

    /// The changes, in order. `skip` does not visit each that it passes.
    pub fn iter(&self) -> impl Iterator<Item = &Change> {
        // Most responses have one whole revision. The general iterator is large, and would cost each a tenth more.
        if let [part] = self.parts()
            && let Some(changes) = part.whole()
        {
            return Either::Left(changes.iter());
        }
        Either::Right(Box::new(self.parts().iter().flat_map(SelectedChanges::runs).flatten()))
    }

    fn parts(&self) -> &[SelectedChanges] {
        match &self.parts {
            Parts::One(part) => std::slice::from_ref(part),
            Parts::Many(parts) => parts,
        }
    }
}
