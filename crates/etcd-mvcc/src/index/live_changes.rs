//! Recently created and deleted keys, from which the key count at an older revision is computed.
//!
//! The tree counts the keys that are live after all changes, published or not. A reader mostly asks
//! for a slightly older revision: one without the applier's unpublished batch, or the one at which
//! a paged range started. The difference is the keys that were created and deleted since.

use std::collections::VecDeque;

use crate::KeyRange;

/// The number of changes that are remembered, and the length of all their keys.
const CAPACITY: usize = 8192;
const MAX_KEY_BYTES: usize = 4 << 20;

#[derive(Debug, Default)]
pub(super) struct LiveChanges {
    /// Ascending by main revision.
    changes: VecDeque<LiveChange>,
    key_bytes: usize,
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
        LiveChanges { complete_after: main, ..LiveChanges::default() }
    }

    pub(super) fn push(&mut self, main: i64, kind: LiveChangeKind, key: &[u8]) {
        self.key_bytes += key.len();
        while (self.changes.len() == CAPACITY || self.key_bytes > MAX_KEY_BYTES)
            && let Some(oldest) = self.changes.pop_front()
        {
            self.complete_after = oldest.main;
            self.key_bytes -= oldest.key.len();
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

    #[test]
    fn long_keys_are_forgotten_sooner() {
        let (mut changes, key) = (LiveChanges::default(), vec![0; MAX_KEY_BYTES / 100]);
        for main in 1..=300 {
            changes.push(main, LiveChangeKind::Created, &key);
        }
        assert_eq!(changes.changes.len(), 100);
        assert_eq!(changes.growth_since(199, &KeyRange::everything()), None);
        assert_eq!(changes.growth_since(200, &KeyRange::everything()), Some(100));
    }
}
