//! A range that is read page by page.

use std::sync::Arc;

use crate::Error;
use crate::fields::Fields;
use crate::large_range::frozen_range::FrozenRange;
use crate::large_range::indexed_keys::IndexedKeys;
use crate::large_range::record_list::RecordList;
use crate::query::{Content, RangeQuery};
use crate::read::cursor::Cursor;
use crate::read::reader::Reader;
use crate::store::Store;

/// The least memory that a key-value takes while its page is read.
const MIN_FIELD_BYTES: usize = 40;

/// The pages of a range, in key order and all at one revision. Between two pages it holds no lock,
/// and hardly any memory.
#[derive(Debug)]
pub struct RangePages {
    store: Arc<Store>,
    cursor: Cursor,
    query: RangeQuery,
    revision: i64,
    count: u64,
    /// How many key-values the limit still allows.
    left: usize,
}

impl RangePages {
    pub(crate) fn new(store: &Arc<Store>, query: &RangeQuery) -> Result<RangePages, Error> {
        let reader = Reader::new(store);
        let at = reader.resolve(query.revision)?;
        let range = query.range();
        let count = reader.count(&range, at)?;
        let left = if query.content == Content::CountOnly { 0 } else { query.limit() };
        let query =
            RangeQuery { content: query.content, limit: query.limit, ..RangeQuery::default() };
        let cursor = Cursor::new(range, at);
        Ok(RangePages {
            store: Arc::clone(store),
            cursor,
            query,
            revision: reader.revision(),
            count,
            left,
        })
    }

    /// The store's current revision when the first page was requested, for the response header. The
    /// pages may be of an older revision that the query names.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The number of live keys in the whole range, at the revision of the pages.
    pub fn count(&self) -> i64 {
        i64::try_from(self.count).expect("fewer than 2^63 keys")
    }

    /// Whether the range has more keys than the query's limit; always false for `CountOnly`.
    pub fn more(&self) -> bool {
        self.query.content != Content::CountOnly && self.count > self.query.limit() as u64
    }

    /// Reads the next page with at most `limit` key-values; zero counts as one. It is empty at the
    /// end.
    ///
    /// # Errors
    /// `Compacted` if the revision of the pages was compacted meanwhile.
    pub fn next_page(&mut self, limit: usize) -> Result<Fields, Error> {
        let limit = limit.max(1).min(self.left);
        let reader = Reader { current: self.revision, ..Reader::new(&self.store) };
        let page = reader.list_fields(&mut self.cursor, limit, &self.query)?;
        self.left -= page.keys;
        Ok(page)
    }

    /// Like [`RangePages::next_page`], but returns `None` and stays where it is if the page has more
    /// than `bytes`.
    ///
    /// # Errors
    /// As [`RangePages::next_page`].
    pub fn next_page_within(
        &mut self,
        limit: usize,
        bytes: usize,
    ) -> Result<Option<Fields>, Error> {
        let limit = limit.max(1).min(self.left);
        if limit > bytes / MIN_FIELD_BYTES {
            return Ok(None);
        }
        let (reader, mut cursor) = (Reader::new(&self.store), self.cursor.clone());
        let page = if self.query.is_index_only() {
            let page = reader.list_fields(&mut cursor, limit, &self.query)?;
            Some(page)
                .filter(|page| page.chunks.iter().map(|chunk| chunk.len()).sum::<usize>() <= bytes)
        } else {
            reader.fields_within(&mut cursor, limit, bytes)?
        };
        if let Some(page) = &page {
            self.cursor = cursor;
            self.left -= page.keys;
        }
        Ok(page)
    }

    /// Like [`RangePages::next_page`], but leaves the key-values on disk.
    ///
    /// # Errors
    /// As [`RangePages::next_page`].
    pub fn next_frozen(&mut self, limit: usize) -> Result<FrozenRange, Error> {
        let reader = Reader::new(&self.store);
        let (rows, start) = (self.store.freeze(), self.cursor.clone());
        let records = reader.record_list(
            RecordList::spilling(rows.spill()),
            &mut self.cursor,
            limit.max(1).min(self.left),
            &self.query,
        )?;
        self.left -= records.keys;
        let index = IndexedKeys::new(&self.store, start, &self.query, (records.keys, records.keys));
        Ok(FrozenRange::new(rows, &self.query, index, records))
    }
}
