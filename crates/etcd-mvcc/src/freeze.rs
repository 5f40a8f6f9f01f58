//! Executes a range query without keeping its key-values in memory.

use etcd_storage::FrozenRevisions;

use crate::cursor::Cursor;
use crate::frozen_range::FrozenRange;
use crate::indexed_keys::IndexedKeys;
use crate::query::{Content, RangeQuery, RangeResult, SortOrder, SortTarget};
use crate::reader::Reader;
use crate::record_list::{RecordList, RecordRef};
use crate::value_sort::sort_by_value;
use crate::{Error, Mvcc};

/// The records that a query may return.
#[derive(Debug)]
pub struct Selection {
    query: RangeQuery,
    /// More than the limit only if they are still to be sorted by value.
    records: RecordList,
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
        let Selection { query, mut records, more, count, revision } = self;
        if query.sort_target == SortTarget::Value {
            let mut sorted = std::mem::take(&mut records).take(usize::MAX);
            sort_by_value(&rows, query.sort_order, &mut sorted)?;
            records = sorted.into_iter().take(query.limit()).collect();
        }
        let kvs = FrozenRange::measure(rows, &query, records)?;
        Ok(RangeResult { kvs, count, more, revision })
    }
}

impl Mvcc {
    /// Like [`Reader::frozen_range`] at the current revision. A range in key order without values
    /// reads no record, unless a compaction overtakes it.
    ///
    /// # Errors
    /// As [`Reader::range`].
    pub fn frozen_range(&self, query: &RangeQuery) -> Result<RangeResult<FrozenRange>, Error> {
        let reader = self.reader();
        if !(query.is_plain() && query.is_index_only()) {
            return reader.frozen_range(query);
        }
        let (rows, at) = (self.store.freeze(), reader.resolve(query.revision)?);
        let RangeResult { count, revision, .. } = reader.result(reader.count(&query.range(), at)?);
        let index =
            IndexedKeys { store: self.store.clone(), cursor: Cursor::new(query.range(), at) };
        let kvs = FrozenRange::measure_keys(rows, query, index)?;
        Ok(RangeResult { more: kvs.keys as i64 != count, kvs, count, revision })
    }
}

impl Reader<'_> {
    /// Executes a query like [`Reader::range`], and leaves the key-values on disk. The reader must
    /// not be that of a transaction.
    ///
    /// # Errors
    /// As [`Reader::range`].
    pub fn frozen_range(&self, query: &RangeQuery) -> Result<RangeResult<FrozenRange>, Error> {
        let rows = self.store.freeze();
        self.selection(query)?.measure(rows)
    }

    /// Finds the keys of a query in the index, and reads no record. The reader may be that of a
    /// transaction.
    ///
    /// # Errors
    /// As [`Reader::range`].
    pub fn selection(&self, query: &RangeQuery) -> Result<Selection, Error> {
        let at = self.resolve(query.revision)?;
        let RangeResult { count, revision, .. } = self.result(self.count(&query.range(), at)?);
        let mut cursor = Cursor::new(query.range(), at);
        let (mut records, more) = if query.content == Content::CountOnly {
            (RecordList::default(), false)
        } else if query.is_plain() {
            (self.record_list(&mut cursor, query.limit())?, count as u64 > query.limit() as u64)
        } else {
            let ranked = self.ranked(cursor, query)?;
            let more = ranked.len() > query.limit();
            let kept =
                if query.sort_target == SortTarget::Value { usize::MAX } else { query.limit() };
            (ranked.into_iter().take(kept).map(|(_, record)| record).collect(), more)
        };
        records.shrink_to_fit();
        Ok(Selection { query: query.clone(), records, more, count, revision })
    }

    /// The records of the next keys, at most `limit` of them.
    pub(crate) fn record_list(
        &self,
        cursor: &mut Cursor,
        limit: usize,
    ) -> Result<RecordList, Error> {
        let mut records = RecordList::default();
        cursor.advance(self.store, limit, |state| records.push(RecordRef::of(&state)))?;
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
            cursor.step(self.store, limit - found.len(), |_, state| {
                let rank = match query.sort_target {
                    SortTarget::Key => found.len() as i64,
                    SortTarget::Version => state.version,
                    SortTarget::Create => state.create_revision,
                    SortTarget::Mod => state.revision.main,
                    SortTarget::Value => 0,
                };
                if query.admits(state.revision.main, state.create_revision) {
                    found.push((sign * rank, RecordRef::of(&state)));
                }
            })?;
        }
        found.sort_by_key(|(rank, _)| *rank);
        Ok(found)
    }
}
