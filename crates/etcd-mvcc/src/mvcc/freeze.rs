//! Executes a range query without keeping its key-values in memory.

use etcd_storage::FrozenRevisions;

use crate::index::KeyState;
use crate::large_range::frozen_fetch::visit;
use crate::large_range::frozen_range::{FrozenRange, stripped};
use crate::large_range::indexed_keys::IndexedKeys;
use crate::large_range::record_list::{RecordList, RecordRef};
use crate::large_range::value_sort::sort_by_value;
use crate::query::{Content, RangeQuery, RangeResult, SortOrder, SortTarget};
use crate::read::cursor::Cursor;
use crate::read::reader::Reader;
use crate::record::{self, Record};
use crate::{Error, Mvcc};

/// The records that a query may return.
#[derive(Debug)]
pub struct Selection {
    query: RangeQuery,
    /// More than the limit only if they are still to be sorted by value.
    records: RecordList,
    index: Option<IndexedKeys>,
    more: bool,
    count: i64,
    revision: i64,
}

impl Selection {
    /// Completes the query with the records in `rows`. For a transaction, these must be frozen after
    /// its batch is committed and before it is published.
    ///
    /// # Errors
    /// `Storage`, `Damaged`, or `Missing` if `rows` lack a record that has to be read.
    pub fn measure(self, rows: FrozenRevisions) -> Result<RangeResult<FrozenRange>, Error> {
        let Selection { query, mut records, index, more, count, revision } = self;
        if query.sort_target == SortTarget::Value {
            let mut sorted = records.take_while(|_| true)?;
            sort_by_value(&rows, query.sort_order, &mut sorted)?;
            sorted.truncate(query.limit());
            if query.content != Content::Full {
                measure_without_values(&rows, &query, &mut sorted)?;
            }
            records = RecordList::default();
            records.extend(sorted);
        }
        records.spill_to(rows.spill());
        Ok(RangeResult {
            kvs: FrozenRange::new(rows, &query, index, records),
            count,
            more,
            revision,
        })
    }
}

/// Reads the records, as these lengths include leases that the index may not have.
fn measure_without_values(
    rows: &FrozenRevisions,
    query: &RangeQuery,
    records: &mut [RecordRef],
) -> Result<(), Error> {
    let wanted = records.iter_mut().map(|record| (record.revision(), record)).collect();
    visit(rows, wanted, |revision, stored, record| {
        let stripped = stripped(query, revision, stored)?;
        **record = record.with_len(stripped.as_deref().unwrap_or(stored).len());
        Ok(())
    })
}

/// The record of a key, with its length in the result of `query` as far as the index knows it.
#[inline]
fn record_ref(query: &RangeQuery, key: &[u8], state: &KeyState) -> RecordRef {
    if !query.is_index_only() {
        return RecordRef::of(state);
    }
    let KeyState { revision, create_revision, version, .. } = *state;
    let returned =
        Record { key, create_revision, mod_revision: revision.main, version, value: &[], lease: 0 };
    RecordRef::of(state).with_len(record::encoded_len(&returned) as usize)
}

impl Mvcc {
    /// Like [`Reader::frozen_range`] at the current revision.
    ///
    /// # Errors
    /// As [`Reader::range`].
    pub fn frozen_range(&self, query: &RangeQuery) -> Result<RangeResult<FrozenRange>, Error> {
        self.reader().frozen_range(query)
    }
}

impl Reader<'_> {
    /// Executes a query like [`Reader::range`], and leaves the key-values on disk. The reader must
    /// not be that of a transaction. Many keys without values come from the index instead, unless a
    /// compaction overtakes the read.
    ///
    /// # Errors
    /// As [`Reader::range`].
    pub fn frozen_range(&self, query: &RangeQuery) -> Result<RangeResult<FrozenRange>, Error> {
        let rows = self.store.freeze();
        self.select_into(RecordList::spilling(rows.spill()), query)?.measure(rows)
    }

    /// Finds the keys of a query in the index, and does no I/O. The reader may be that of a
    /// transaction.
    ///
    /// # Errors
    /// As [`Reader::range`].
    pub fn selection(&self, query: &RangeQuery) -> Result<Selection, Error> {
        self.select_into(RecordList::default(), query)
    }

    fn select_into(&self, mut records: RecordList, query: &RangeQuery) -> Result<Selection, Error> {
        let at = self.resolve(query.revision)?;
        let RangeResult { count, revision, .. } = self.result(self.count(&query.range(), at)?);
        let mut cursor = Cursor::new(query.range(), at);
        let more = if query.content == Content::CountOnly {
            false
        } else if query.is_key_order() {
            records = self.record_list(records, &mut cursor, query.limit(), query)?;
            match query.is_bounded() {
                true => !self.record_list(RecordList::default(), &mut cursor, 1, query)?.is_empty(),
                false => count as u64 > query.limit() as u64,
            }
        } else {
            let ranked = self.ranked(cursor, query)?;
            let more = ranked.len() > query.limit();
            let kept =
                if query.sort_target == SortTarget::Value { usize::MAX } else { query.limit() };
            records.extend(ranked.into_iter().take(kept).map(|(_, record)| record));
            more
        };
        records.shrink_to_fit();
        let start = Cursor::new(query.range(), at);
        let index = IndexedKeys::new(self.store, start, query, (records.keys, count as usize));
        Ok(Selection { query: query.clone(), records, index, more, count, revision })
    }

    /// Adds the records of the next keys within the bounds to a list, until that has `limit`.
    pub(crate) fn record_list(
        &self,
        mut records: RecordList,
        cursor: &mut Cursor,
        limit: usize,
        query: &RangeQuery,
    ) -> Result<RecordList, Error> {
        let mut step = Vec::new();
        while !cursor.is_done() && records.keys < limit {
            cursor.step_filtered(self.store, limit - records.keys, |key, state| {
                let is_admitted = query.admits(state.revision.main, state.create_revision);
                if is_admitted {
                    step.push(record_ref(query, key, &state));
                }
                is_admitted
            })?;
            records.extend(step.drain(..));
        }
        Ok(records)
    }

    /// The records of the keys within the bounds, sorted by a rank as far as the index can.
    fn ranked(
        &self,
        mut cursor: Cursor,
        query: &RangeQuery,
    ) -> Result<Vec<(i64, RecordRef)>, Error> {
        let only_first = query.is_default_order() && !query.is_bounded();
        let limit = if only_first { query.limit().saturating_add(1) } else { usize::MAX };
        let sign = if query.sort_order == SortOrder::Descend { -1 } else { 1 };
        let mut found = Vec::new();
        while !cursor.is_done() && found.len() < limit {
            cursor.step(self.store, limit - found.len(), |key, state| {
                let rank = match query.sort_target {
                    SortTarget::Key => found.len() as i64,
                    SortTarget::Version => state.version,
                    SortTarget::Create => state.create_revision,
                    SortTarget::Mod => state.revision.main,
                    SortTarget::Value => 0,
                };
                if query.admits(state.revision.main, state.create_revision) {
                    found.push((sign * rank, record_ref(query, key, &state)));
                }
            })?;
        }
        found.sort_by_key(|(rank, _)| *rank);
        Ok(found)
    }
}
