//! Reads key-values without their values from the index, so that no record is read from storage.

use std::collections::HashMap;
use std::sync::Arc;

use foldhash::fast::FixedState;

use crate::index::KeyState;
use crate::query::RangeQuery;
use crate::read::cursor::Cursor;
use crate::store::Store;
use crate::{Revision, record};

/// A walk over this many keys of the index costs about as much as reading one record from storage.
const KEYS_PER_READ: usize = 32;

/// Finds the keys of a result by walking its range.
#[derive(Debug)]
pub(crate) struct IndexedKeys {
    store: Arc<Store>,
    /// Where the next walk starts.
    cursor: Cursor,
    /// Whether the result is not in key order. Then each page takes a walk over the whole range.
    pub(crate) is_sorted: bool,
    /// The number of keys in the range.
    count: usize,
}

impl IndexedKeys {
    /// For a query that returns `returned` of the `count` keys from `cursor` on. `None` if it needs values, or if it is
    /// quicker to read those few records.
    pub(crate) fn new(
        store: &Arc<Store>,
        cursor: Cursor,
        query: &RangeQuery,
        (returned, count): (usize, usize),
    ) -> Option<IndexedKeys> {
        let is_quicker = query.is_plain() || count / KEYS_PER_READ <= returned;
        let is_sorted = !query.is_key_order();
        (query.is_index_only() && is_quicker).then(|| IndexedKeys {
            store: Arc::clone(store),
            cursor,
            is_sorted,
            count,
        })
    }

    /// Passes each record of the next page to `take`, with the target that is paired with its revision.
    ///
    /// Returns false if the page must be read from storage instead: that is quicker, `take` has refused a record, or the
    /// index lacks one. A compaction can cause that, and so can a later change in the txn that has selected the keys.
    pub(crate) fn read<T>(
        &mut self,
        page: &mut [(Revision, T)],
        mut take: impl FnMut(&[u8], &mut T) -> bool,
    ) -> bool {
        let mut positions = HashMap::with_hasher(FixedState::default());
        let mut cursor = self.cursor.clone();
        if self.is_sorted {
            if self.count / KEYS_PER_READ > page.len() {
                return false;
            }
            positions.extend(page.iter().enumerate().map(|(at, (revision, _))| (*revision, at)));
        }
        let (mut read, mut encoded) = (0, Vec::new());
        while read < page.len() {
            let stepped = cursor.step_filtered(&self.store, page.len() - read, |key, state| {
                let KeyState { revision, create_revision, version, .. } = state;
                let position = match self.is_sorted {
                    true => positions.get(&revision).copied(),
                    false => (page[read].0 == revision).then_some(read),
                };
                let Some(position) = position else { return false };
                encoded.clear();
                let main = revision.main;
                record::encode_without_value(key, create_revision, main, version, &mut encoded);
                read += usize::from(take(&encoded, &mut page[position].1));
                true
            });
            if stepped.is_err() || cursor.is_done() {
                break;
            }
        }
        if !self.is_sorted {
            self.cursor = cursor;
        }
        read == page.len()
    }
}
