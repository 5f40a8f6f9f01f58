//! What a stream reports to its client.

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

/// The changes of one or more revisions for one watcher, in order. A revision is never split.
#[derive(Debug)]
pub struct Changed {
    /// The watcher.
    pub id: i64,
    /// For a synced watcher the revision of the changes, for one that reads history the store's current
    /// revision.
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

    /// The changes, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Change> {
        self.parts().iter().flat_map(SelectedChanges::iter)
    }

    /// The earlier and the later half of the revisions; `None` for a single revision.
    pub fn halves(&self) -> Option<[Changed; 2]> {
        let (earlier, later) = self.parts().split_at(self.parts().len() / 2);
        let half = |parts: &[SelectedChanges]| Changed {
            id: self.id,
            revision: self.revision,
            parts: Parts::Many(parts.to_vec()),
        };
        (!earlier.is_empty()).then(|| [half(earlier), half(later)])
    }

    fn parts(&self) -> &[SelectedChanges] {
        match &self.parts {
            Parts::One(part) => std::slice::from_ref(part),
            Parts::Many(parts) => parts,
        }
    }
}
