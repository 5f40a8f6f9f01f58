//! Executes range queries.

use bytes::{Bytes, BytesMut};

use crate::fields::{FieldWriter, Fields};
use crate::index::KeyState;
use crate::query::{Content, KeyValues, RangeQuery, RangeResult, SortOrder, SortTarget};
use crate::read::cursor::{Cursor, STEP_KEYS};
use crate::read::reader::{Reader, parse};
use crate::{Error, KeyRange, Revision, record};

/// A key of the range.
struct Found {
    state: KeyState,
    /// The encoded key-value if the index has all of it, otherwise empty.
    record: Bytes,
}

impl Reader<'_> {
    /// Executes a query as `Range` of etcd 3.7 does:
    ///
    /// * The count is that of all live keys in the range, whatever the limit.
    /// * If the query has a sort target other than the key, but no sort order, only the first
    ///   `limit + 1` keys in key order are sorted, ascending.
    /// * The compact revision itself can be read.
    ///
    /// # Errors
    /// `FutureRevision` or `Compacted` for the revision of the query; `Compacted` also if it is
    /// compacted during the read.
    pub fn range(&self, query: &RangeQuery) -> Result<RangeResult, Error> {
        let at = self.resolve(query.revision)?;
        let range = query.range();
        if let KeyRange::One(key) = &range {
            return self.get(key, at, query);
        }
        let count = self.count(&range, at)?;
        let mut result = self.result(count);
        let mut cursor = Cursor::new(range, at);
        if query.content == Content::CountOnly {
            return Ok(result);
        }
        if query.is_plain() {
            result.more = count > query.limit() as u64;
            result.kvs = self.list(&mut cursor, query.limit(), query)?;
        } else {
            self.select(cursor, query, &mut result)?;
        }
        Ok(result)
    }

    /// Executes a plain query for whole key-values; `None` if they exceed `limit` bytes.
    /// There must be no pending records.
    pub(crate) fn range_within(
        &self,
        query: &RangeQuery,
        limit: usize,
    ) -> Result<Option<RangeResult<KeyValues>>, Error> {
        let at = self.resolve(query.revision)?;
        let range = query.range();
        let count = self.count(&range, at)?;
        let fields = self.fields_within(&mut Cursor::new(range, at), query.limit(), limit)?;
        let Some(fields) = fields else { return Ok(None) };
        let RangeResult { count, revision, .. } = self.result(count);
        let more = fields.keys as i64 != count;
        Ok(Some(RangeResult { kvs: KeyValues::Fields(fields), count, more, revision }))
    }

    /// The length of the records of the first keys of a query, up to its limit. It ignores the sort
    /// order and the bounds, and reads only the index.
    ///
    /// # Errors
    /// As [`Reader::range`].
    pub fn record_bytes(&self, query: &RangeQuery) -> Result<usize, Error> {
        let mut cursor = Cursor::new(query.range(), self.resolve(query.revision)?);
        let mut bytes = 0;
        cursor.advance(self.store, query.limit(), |state| bytes += state.record_bytes as usize)?;
        Ok(bytes)
    }

    pub(crate) fn result(&self, count: u64) -> RangeResult {
        let count = i64::try_from(count).expect("fewer than 2^63 keys");
        RangeResult { kvs: Vec::new(), count, more: false, revision: self.current }
    }

    /// Executes a query for a single key.
    fn get(&self, key: &Bytes, at: i64, query: &RangeQuery) -> Result<RangeResult, Error> {
        let Some(state) = self.state_at(key, at)? else { return Ok(self.result(0)) };
        let mut result = self.result(1);
        let admitted = query.admits(state.revision.main, state.create_revision);
        if query.content != Content::CountOnly && admitted {
            let record = match query.is_index_only() {
                true => without_value(key, &state, &mut BytesMut::new()),
                false => self.record_of(at, state.revision)?,
            };
            result.kvs = vec![record];
            strip(query, &mut result.kvs)?;
        }
        Ok(result)
    }

    /// The key-values of the next keys, at most `limit` of them.
    fn list(
        &self,
        cursor: &mut Cursor,
        limit: usize,
        query: &RangeQuery,
    ) -> Result<Vec<Bytes>, Error> {
        if !query.is_index_only() {
            let revisions = self.revisions(cursor, limit)?;
            return self.records(cursor.revision(), &revisions);
        }
        let mut kvs = Vec::new();
        while !cursor.is_done() && kvs.len() < limit {
            let found = self.find(cursor, limit - kvs.len(), query)?;
            kvs.extend(found.into_iter().map(|found| found.record));
        }
        Ok(kvs)
    }

    /// Like [`Reader::list`], but encoded as [`Fields`]. There must be no pending records.
    pub(crate) fn list_fields(
        &self,
        cursor: &mut Cursor,
        limit: usize,
        query: &RangeQuery,
    ) -> Result<Fields, Error> {
        if !query.is_index_only() {
            let revisions = self.revisions(cursor, limit)?;
            return self.fields(cursor.revision(), revisions);
        }
        let mut writer = FieldWriter::with_capacity(limit.min(STEP_KEYS));
        let mut keys = 0;
        while !cursor.is_done() && keys < limit {
            for found in self.find(cursor, limit - keys, query)? {
                writer.push(keys, &found.record);
                keys += 1;
            }
        }
        Ok(Fields::new(writer.finish(), keys))
    }

    /// The whole key-values of the next keys, at most `limit` of them. Returns `None`, and reads no
    /// record, if they exceed `bytes`. There must be no pending records.
    pub(crate) fn fields_within(
        &self,
        cursor: &mut Cursor,
        limit: usize,
        bytes: usize,
    ) -> Result<Option<Fields>, Error> {
        let (revisions, found_bytes) = self.revisions_until(cursor, limit, bytes)?;
        (found_bytes <= bytes).then(|| self.fields(cursor.revision(), revisions)).transpose()
    }

    /// The revisions of the next keys, at most `limit` of them.
    fn revisions(&self, cursor: &mut Cursor, limit: usize) -> Result<Vec<Revision>, Error> {
        Ok(self.revisions_until(cursor, limit, usize::MAX)?.0)
    }

    /// Also returns the length of their records, and stops early once that exceeds `bytes`.
    fn revisions_until(
        &self,
        cursor: &mut Cursor,
        limit: usize,
        bytes: usize,
    ) -> Result<(Vec<Revision>, usize), Error> {
        let (mut revisions, mut found_bytes) = (Vec::with_capacity(limit.min(STEP_KEYS)), 0);
        while !cursor.is_done() && revisions.len() < limit && found_bytes <= bytes {
            cursor.step(self.store, limit - revisions.len(), |_, state| {
                revisions.push(state.revision);
                found_bytes += state.record_bytes as usize;
            })?;
        }
        Ok((revisions, found_bytes))
    }

    /// The keys of the cursor's next step that are within the bounds.
    fn find(
        &self,
        cursor: &mut Cursor,
        limit: usize,
        query: &RangeQuery,
    ) -> Result<Vec<Found>, Error> {
        let mut found = Vec::with_capacity(limit.min(STEP_KEYS));
        // All key-values of one step share a buffer.
        let mut buffer = BytesMut::new();
        cursor.step(self.store, limit, |key, state| {
            if query.admits(state.revision.main, state.create_revision) {
                let record = match query.is_index_only() {
                    true => without_value(key, &state, &mut buffer),
                    false => Bytes::new(),
                };
                found.push(Found { state, record });
            }
        })?;
        Ok(found)
    }

    /// Filters and sorts. This needs all keys of the range, unless only the first ones are sorted.
    fn select(
        &self,
        mut cursor: Cursor,
        query: &RangeQuery,
        result: &mut RangeResult,
    ) -> Result<(), Error> {
        let limit = query.limit();
        let only_first = query.is_default_order() && !query.is_bounded();
        let fetch = if only_first { limit.saturating_add(1) } else { usize::MAX };
        let mut found = Vec::new();
        while !cursor.is_done() && found.len() < fetch {
            found.extend(self.find(&mut cursor, fetch - found.len(), query)?);
        }
        result.more = found.len() > limit;
        if query.sort_target == SortTarget::Value {
            let kvs = self.load(cursor.revision(), query, found)?;
            result.kvs = sorted_by_value(query.sort_order, kvs)?;
            result.kvs.truncate(limit);
            return strip(query, &mut result.kvs);
        }
        sort(query.sort_order, query.sort_target, &mut found);
        found.truncate(limit);
        result.kvs = self.load(cursor.revision(), query, found)?;
        Ok(())
    }

    /// The key-values of the keys that were found.
    fn load(&self, at: i64, query: &RangeQuery, found: Vec<Found>) -> Result<Vec<Bytes>, Error> {
        if query.is_index_only() {
            return Ok(found.into_iter().map(|found| found.record).collect());
        }
        let revisions: Vec<_> = found.iter().map(|found| found.state.revision).collect();
        self.records(at, &revisions)
    }
}

/// Encodes a key-value without its value. The result shares the allocation of `buffer`.
fn without_value(key: &[u8], state: &KeyState, buffer: &mut BytesMut) -> Bytes {
    let KeyState { revision, create_revision, version, .. } = *state;
    record::encode_without_value(key, create_revision, revision.main, version, buffer);
    buffer.split().freeze()
}

/// Removes the values if they were loaded only to sort by them.
fn strip(query: &RangeQuery, kvs: &mut [Bytes]) -> Result<(), Error> {
    if query.content == Content::KeysOnly && !query.is_index_only() {
        for kv in kvs {
            *kv = record::strip_value(&parse(Revision::default(), kv)?);
        }
    }
    Ok(())
}

/// Sorts keys that are in key order. The sort is stable.
fn sort(order: SortOrder, target: SortTarget, found: &mut [Found]) {
    let by = |found: &Found| match target {
        SortTarget::Version => found.state.version,
        SortTarget::Create => found.state.create_revision,
        SortTarget::Mod => found.state.revision.main,
        SortTarget::Key | SortTarget::Value => 0,
    };
    match (target, order) {
        (SortTarget::Key, SortOrder::Descend) => found.reverse(),
        (_, SortOrder::Descend) => found.sort_by_key(|found| std::cmp::Reverse(by(found))),
        _ => found.sort_by_key(by),
    }
}

/// Sorts encoded key-values by their values.
fn sorted_by_value(order: SortOrder, kvs: Vec<Bytes>) -> Result<Vec<Bytes>, Error> {
    let with_value = |kv: Bytes| -> Result<(Bytes, Bytes), Error> {
        let value = kv.slice_ref(parse(Revision::default(), &kv)?.value);
        Ok((value, kv))
    };
    let mut with_values = kvs.into_iter().map(with_value).collect::<Result<Vec<_>, Error>>()?;
    match order {
        SortOrder::Descend => with_values.sort_by(|(a, _), (b, _)| b.cmp(a)),
        _ => with_values.sort_by(|(a, _), (b, _)| a.cmp(b)),
    }
    Ok(with_values.into_iter().map(|(_, kv)| kv).collect())
}
