//! Finds the watchers of a key: single keys by hash, ranges in a tree.

use std::collections::HashMap;
use std::ops::Range;

use bytes::Bytes;
use etcd_mvcc::KeyRange;

use crate::changes::Changes;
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

    /// Calls `visitor` once for each watched key or range with some of the ascending `keys`, with its values and their span.
    fn for_each_match<'i>(
        &'i self,
        keys: &[&[u8]],
        mut visitor: impl FnMut(&'i Values<T>, Range<usize>),
    ) {
        let mut start = 0;
        for same in keys.chunk_by(|one, other| one == other) {
            if let Some(values) = self.keys.get(same[0]) {
                visitor(values, start..start + same.len());
            }
            start += same.len();
        }
        self.ranges.for_each_match(keys, visitor);
    }

    /// Whether any value watches `key`.
    pub(crate) fn is_watched(&self, key: &[u8]) -> bool {
        self.keys.contains_key(key) || self.ranges.contains(key)
    }

    /// Calls `deliver` once for every value that watches keys of a revision, with their span in its
    /// [key order](Changes::key_order).
    pub(crate) fn dispatch<'i>(
        &'i self,
        changes: &Changes,
        mut deliver: impl FnMut(&'i T, Range<usize>),
    ) {
        let visitor = |values: &'i Values<T>, span: Range<usize>| {
            values.values().for_each(|value| deliver(value, span.clone()));
        };
        match &changes.list[..] {
            [only] => self.for_each_match(&[&only.kv.key], visitor),
            list => {
                let positions = changes.key_order().positions.iter();
                let keys = Vec::from_iter(positions.map(|at| &list[*at as usize].kv.key[..]));
                self.for_each_match(&keys, visitor);
            }
        }
    }
}
