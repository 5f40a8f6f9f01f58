//! Finds the watchers of a key: single keys by hash, ranges in a tree.

use std::collections::HashMap;

use bytes::Bytes;
use etcd_mvcc::KeyRange;

use crate::changes::{Change, Changes, Selection};
use crate::range_tree::{RangeTree, Values};

/// Values by the key or the range of keys that they watch.
#[derive(Debug)]
pub(crate) struct Index<T> {
    keys: HashMap<Bytes, Values<T>>,
    ranges: RangeTree<T>,
}

impl<T> Default for Index<T> {
    fn default() -> Index<T> {
        Index { keys: HashMap::new(), ranges: RangeTree::default() }
    }
}

impl<T> Index<T> {
    pub(crate) fn insert(&mut self, range: &KeyRange, id: usize, value: T) {
        match range {
            KeyRange::One(key) => {
                self.keys
                    .entry(key.clone())
                    .or_insert_with(|| Values::with_capacity(1))
                    .insert(id, value);
            }
            KeyRange::From(start) => self.ranges.insert(start, &None, id, value),
            KeyRange::Span(start, end) => self.ranges.insert(start, &Some(end.clone()), id, value),
        }
    }

    /// Removes the value that was inserted with this range and id.
    pub(crate) fn remove(&mut self, range: &KeyRange, id: usize) -> Option<T> {
        match range {
            KeyRange::One(key) => {
                let values = self.keys.get_mut(key)?;
                let value = values.swap_remove(&id)?;
                if values.is_empty() {
                    self.keys.remove(key);
                }
                Some(value)
            }
            KeyRange::From(start) => self.ranges.remove(start, &None, id),
            KeyRange::Span(start, end) => self.ranges.remove(start, &Some(end.clone()), id),
        }
    }

    /// Removes all values.
    pub(crate) fn drain(&mut self) -> Vec<T> {
        let mut values: Vec<T> =
            self.keys.drain().flat_map(|(_, values)| values.into_values()).collect();
        self.ranges.drain(&mut values);
        values
    }

    /// Calls `visitor` for every value that watches `key`.
    pub(crate) fn for_each_match<'i>(&'i self, key: &[u8], mut visitor: impl FnMut(&'i T)) {
        self.keys.get(key).into_iter().flat_map(Values::values).for_each(&mut visitor);
        self.ranges.for_each_match(key, visitor);
    }

    /// Whether any value watches `key`.
    pub(crate) fn is_watched(&self, key: &[u8]) -> bool {
        let mut is_watched = false;
        self.for_each_match(key, |_| is_watched = true);
        is_watched
    }

    /// Calls `deliver` once for every value that watches and `accepts` changes of a revision, with
    /// these changes.
    pub(crate) fn dispatch<'i>(
        &'i self,
        changes: &Changes,
        accepts: impl Fn(&T, &Change) -> bool,
        mut deliver: impl FnMut(&'i T, Selection),
    ) {
        if let [only] = &changes.list[..] {
            self.for_each_match(&only.kv.key, |value| {
                if accepts(value, only) {
                    deliver(value, Selection::All);
                }
            });
            return;
        }
        // Keyed by address: values do not move while the index is borrowed.
        let mut selected: HashMap<*const T, (&'i T, Vec<u32>)> = HashMap::new();
        for (position, change) in (0u32..).zip(&changes.list) {
            self.for_each_match(&change.kv.key, |value| {
                if accepts(value, change) {
                    let positions = selected.entry(std::ptr::from_ref(value));
                    positions.or_insert_with(|| (value, Vec::new())).1.push(position);
                }
            });
        }
        for (value, positions) in selected.into_values() {
            let is_all = positions.len() == changes.list.len();
            deliver(value, if is_all { Selection::All } else { Selection::Some(positions.into()) });
        }
    }
}
