//! The index: all keys in memory, in order, with their histories. It is what etcd calls the
//! `treeIndex`.

mod key_history;
mod packed_keys;
mod tree;
mod live_changes;
#[cfg(test)]
mod model;

use std::ops::ControlFlow;

pub use key_history::KeyState;
pub(crate) use key_history::{Change, KeyHistory};
use live_changes::{LiveChangeKind, LiveChanges};
use tree::Tree;
pub(crate) use tree::{Changed, TreeBuilder};

use crate::revision::Kind;
use crate::{KeyRange, Revision};

/// The index of one store. One writer changes it, and any number of readers share it.
///
/// It holds changes before they are published. A reader asks for the state at its own revision, and
/// so never sees them.
#[derive(Debug, Default)]
pub(crate) struct Index {
    tree: Tree,
    live_changes: LiveChanges,
    /// The number of keys in the tree.
    keys: usize,
}

impl Index {
    /// The index of stored changes. `last` is the current main revision.
    pub(crate) fn loaded(tree: TreeBuilder, last: i64) -> Index {
        let (tree, keys) = tree.finish();
        Index { tree, live_changes: LiveChanges::starting_after(last), keys }
    }

    /// Adds a change of a key. It must be newer than all earlier changes.
    pub(crate) fn change(&mut self, key: &[u8], revision: Revision, change: Change) -> Changed {
        let changed = self.tree.change(key, revision, change);
        self.keys += usize::from(changed.is_new);
        match (changed.before.is_some(), changed.after.is_some()) {
            (false, true) => self.live_changes.push(revision.main, LiveChangeKind::Created, key),
            (true, false) => self.live_changes.push(revision.main, LiveChangeKind::Deleted, key),
            _ => {}
        }
        changed
    }

    /// The history of a key.
    pub(crate) fn get(&self, key: &[u8]) -> Option<&KeyHistory> {
        self.tree.get(key)
    }

    /// The number of keys, including deleted ones that are not yet compacted.
    pub(crate) fn keys(&self) -> usize {
        self.keys
    }

    /// The number of live keys after all changes.
    pub(crate) fn live(&self) -> u64 {
        self.tree.live()
    }

    /// The memory that one part of the index takes, in bytes; `None` after the last part. The
    /// caller can release the lock between two parts.
    pub(crate) fn part_bytes(&self, part: usize) -> Option<usize> {
        self.tree.part_bytes(part)
    }

    /// Counts the keys of `range` that are live at `revision`. It takes O(log n), and time for the
    /// keys that were created or deleted since. Returns `None` if the revision is too old: the
    /// caller has to walk the range.
    pub(crate) fn count(&self, range: &KeyRange, revision: i64) -> Option<u64> {
        if let KeyRange::One(key) = range {
            return Some(self.get(key).and_then(|history| history.at(revision)).map_or(0, |_| 1));
        }
        let growth = self.live_changes.growth_since(revision, range)?;
        let before = self.tree.rank(range.start());
        let until = match range {
            KeyRange::Span(_, end) => self.tree.rank(end),
            _ => self.tree.live(),
        };
        let now = until.saturating_sub(before);
        Some(now.checked_add_signed(-growth).expect("a key that was created since is counted now"))
    }

    /// Passes the keys of `range` from `from` on to `visit`, ascending, until it breaks.
    pub(crate) fn walk(
        &self,
        range: &KeyRange,
        from: &[u8],
        visit: impl FnMut(&[u8], &KeyHistory) -> ControlFlow<()>,
    ) {
        self.walk_changed(range, from, i64::MIN, visit);
    }

    /// As [`Index::walk`], but skips most keys that have no change from the main revision `since` on.
    pub(crate) fn walk_changed(
        &self,
        range: &KeyRange,
        from: &[u8],
        since: i64,
        mut visit: impl FnMut(&[u8], &KeyHistory) -> ControlFlow<()>,
    ) {
        if let KeyRange::One(key) = range {
            if from <= &key[..]
                && let Some(history) = self.get(key)
            {
                let _ = visit(key, history);
            }
            return;
        }
        self.tree.walk(from, since, &mut |key, history| {
            if range.ends_before(key) {
                return ControlFlow::Break(());
            }
            visit(key, history)
        });
    }

    /// Compacts the histories of some keys, starting with `from`: moves the changes that no read at
    /// `revision` or later needs to `dropped`, ascending for each key. Returns the key at which to
    /// continue, `None` at the end.
    pub(crate) fn compact_from(
        &mut self,
        from: &[u8],
        revision: i64,
        dropped: &mut Vec<(Revision, Kind)>,
    ) -> Option<Vec<u8>> {
        let (next, removed) = self.tree.compact_leaf(from, revision, dropped);
        self.keys -= removed;
        next
    }
}
