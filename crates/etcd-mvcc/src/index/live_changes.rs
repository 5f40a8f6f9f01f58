//! Recently created and deleted keys, from which the key count at an older revision is computed.
//!
//! The tree counts the keys that are live after all changes, published or not. A reader mostly asks
//! for a slightly older revision: one without the applier's unpublished batch, or the one at which
//! a paged range started. The difference is the keys that were created and deleted since.

use std::collections::VecDeque;

use crate::KeyRange;

/// The number of changes that are remembered.
const CAPACITY: usize = 8192;

#[derive(Debug, Default)]
pub(super) struct LiveChanges {
    /// Ascending by main revision.
    changes: VecDeque<LiveChange>,
    /// All changes after this main revision are in `changes`.
    complete_after: i64,
}

#[derive(Debug)]
struct LiveChange {
    main: i64,
    kind: LiveChangeKind,
    key: Box<[u8]>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LiveChangeKind {
    Created,
    Deleted,
}

impl LiveChanges {
    /// An empty list that covers the changes after the main revision `main`.
    pub(super) fn starting_after(main: i64) -> LiveChanges {
        LiveChanges { changes: VecDeque::new(), complete_after: main }
    }

    pub(super) fn push(&mut self, main: i64, kind: LiveChangeKind, key: &[u8]) {
        if self.changes.len() == CAPACITY
            && let Some(oldest) = self.changes.pop_front()
        {
            self.complete_after = oldest.main;
        }
        self.changes.push_back(LiveChange { main, kind, key: key.into() });
    }

    /// How many more keys of `range` are live now than at the main revision `main`; `None` if that
    /// is too long ago.
    pub(super) fn growth_since(&self, main: i64, range: &KeyRange) -> Option<i64> {
        if main < self.complete_after {
            return None;
        }
        let first = self.changes.partition_point(|change| change.main <= main);
        let since = self.changes.range(first..).filter(|change| range.contains(&change.key));
        let difference = |change: &LiveChange| match change.kind {
            LiveChangeKind::Created => 1,
            LiveChangeKind::Deleted => -1,
        };
        Some(since.map(difference).sum())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn the_growth_since_a_revision_counts_the_changes_in_the_range() {
        let mut changes = LiveChanges::starting_after(5);
        changes.push(6, LiveChangeKind::Created, b"a");
        changes.push(6, LiveChangeKind::Created, b"b");
        changes.push(7, LiveChangeKind::Deleted, b"a");
        changes.push(8, LiveChangeKind::Deleted, b"c");
        let all = KeyRange::everything();
        let a = KeyRange::One(Bytes::from_static(b"a"));
        assert_eq!(changes.growth_since(8, &all), Some(0));
        assert_eq!(changes.growth_since(7, &all), Some(-1));
        assert_eq!(changes.growth_since(5, &all), Some(0));
        assert_eq!(changes.growth_since(5, &a), Some(0));
        assert_eq!(changes.growth_since(6, &a), Some(-1));
        assert_eq!(changes.growth_since(4, &all), None);
    }

    #[test]
    fn the_growth_since_a_forgotten_change_is_unknown() {
        let mut changes = LiveChanges::default();
        for main in 0..CAPACITY as i64 + 10 {
            changes.push(main, LiveChangeKind::Created, b"k");
        }
        assert_eq!(changes.growth_since(8, &KeyRange::everything()), None);
        assert_eq!(changes.growth_since(9, &KeyRange::everything()), Some(CAPACITY as i64));
    }
}
