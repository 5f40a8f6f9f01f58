//! Executes a range query without keeping its key-values in memory.

use std::sync::OnceLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use etcd_storage::FrozenRevisions;

use crate::common_prefix::common_prefix_len;
use crate::cursor::Cursor;
use crate::frozen_fetch::visit;
use crate::frozen_range::FrozenRange;
use crate::indexed_keys::IndexedKeys;
use crate::query::{Content, RangeQuery, RangeResult, SortOrder, SortTarget};
use crate::reader::{Reader, parse};
use crate::{Error, Mvcc, Revision};

/// A sort by value keeps this many bytes of all values in memory.
const SORTED_BYTES: usize = 8 << 20;

/// The revisions that a query may return.
#[derive(Debug)]
pub struct Selection {
    query: RangeQuery,
    revisions: Vec<Revision>,
    count: i64,
    revision: i64,
}

impl Selection {
    /// Completes the query with the records in `rows`. For a transaction, these must be frozen after
    /// its batch is committed and before it is published.
    ///
    /// # Errors
    /// `Storage`, `Damaged`, or `Missing` if `rows` lack a record.
    pub fn measure(self, rows: FrozenRevisions) -> Result<RangeResult<FrozenRange>, Error> {
        let Selection { query, mut revisions, count, revision } = self;
        if query.sort_target == SortTarget::Value {
            sort_by_value(&rows, query.sort_order, &mut revisions)?;
        }
        let more = revisions.len() > query.limit();
        revisions.truncate(query.limit());
        let kvs = FrozenRange::measure(rows, &query, &revisions)?;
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
        let (rows, at) = (reader.freeze(), reader.resolve(query.revision)?);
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
        let rows = self.freeze();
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
        let mut revisions = self.candidates(Cursor::new(query.range(), at), query)?;
        if query.sort_target != SortTarget::Value {
            revisions.truncate(query.limit().saturating_add(1));
        }
        revisions.shrink_to_fit();
        Ok(Selection { query: query.clone(), revisions, count, revision })
    }

    /// The stored rows. They have every record that a later step of a cursor finds, as that fails
    /// once a compaction has begun to remove any.
    pub(crate) fn freeze(&self) -> FrozenRevisions {
        self.store.current().1.freeze_revisions()
    }

    /// The revisions of the keys within the bounds, sorted as far as the index can.
    fn candidates(&self, mut cursor: Cursor, query: &RangeQuery) -> Result<Vec<Revision>, Error> {
        if query.content == Content::CountOnly {
            return Ok(Vec::new());
        }
        let only_first = query.is_default_order() && !query.is_bounded();
        let limit = if only_first { query.limit().saturating_add(1) } else { usize::MAX };
        if query.is_plain() {
            return self.revisions(&mut cursor, limit);
        }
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
                    found.push((sign * rank, state.revision));
                }
            })?;
        }
        found.sort_by_key(|(rank, _)| *rank);
        Ok(found.into_iter().map(|(_, revision)| revision).collect())
    }
}

/// A stable radix sort: by the first bytes of the values, and equal ones by their next bytes.
fn sort_by_value(
    rows: &FrozenRevisions,
    order: SortOrder,
    revisions: &mut [Revision],
) -> Result<(), Error> {
    let mut unsorted = vec![(0..revisions.len(), 0)];
    while let Some((range, offset)) = unsorted.pop() {
        let mut start = range.start;
        let part = &mut revisions[range];
        let width = (SORTED_BYTES / part.len().max(1)).max(16);
        let mut digits: Vec<(Box<[u8]>, Revision)> =
            part.iter().map(|revision| (Box::default(), *revision)).collect();
        let wanted = digits.iter_mut().map(|(digit, revision)| (*revision, digit)).collect();
        visit(rows, wanted, |revision, record, digit| {
            let rest = &parse(revision, record)?.value[offset..];
            **digit = rest[..rest.len().min(width)].into();
            Ok(())
        })?;
        digits.sort_by(
            |(a, _), (b, _)| if order == SortOrder::Descend { b.cmp(a) } else { a.cmp(b) },
        );
        part.iter_mut().zip(&digits).for_each(|(place, (_, revision))| *place = *revision);
        for equal in digits.chunk_by(|(a, _), (b, _)| a == b) {
            if equal.len() > 1 && equal[0].0.len() == width {
                // Without this, long equal values would be read once for each digit.
                let is_stuck = equal.len() == part.len();
                let next = if is_stuck { common_value_bytes(rows, part)? } else { offset + width };
                unsorted.push((start..start + equal.len(), next));
            }
            start += equal.len();
        }
    }
    Ok(())
}

/// The length of the prefix that the values of all `revisions` share.
fn common_value_bytes(rows: &FrozenRevisions, revisions: &[Revision]) -> Result<usize, Error> {
    let (first, common) = (OnceLock::new(), AtomicUsize::new(usize::MAX));
    visit(
        rows,
        revisions.iter().map(|revision| (*revision, ())).collect(),
        |revision, record, ()| {
            let value = parse(revision, record)?.value;
            common
                .fetch_min(common_prefix_len(first.get_or_init(|| value.to_vec()), value), Relaxed);
            Ok(())
        },
    )?;
    Ok(common.into_inner())
}
