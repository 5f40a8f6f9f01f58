//! A result whose length is known, and whose key-values are still on disk.

use bytes::{BufMut as _, Bytes, BytesMut};
use etcd_storage::FrozenRevisions;

use crate::fields::{Fields, KVS, put_header};
use crate::large_range::frozen_fetch::{PART_RECORDS, visit_in_parts};
use crate::large_range::indexed_keys::IndexedKeys;
use crate::large_range::record_list::RecordList;
use crate::query::{Content, RangeQuery};
use crate::read::reader::parse;
use crate::record::{Record, strip_value};
use crate::{Error, Revision, field_bytes};

/// The memory that a record takes while its page is filled, in lists and their sort.
const FILLED_KEY_BYTES: usize = 90;
/// A page may have this many key-values, however long the average one is.
const MIN_PAGE_KEYS: usize = 4096;
/// Several records of up to this length share a block of storage.
const SMALL_RECORD_BYTES: usize = 2 << 10;
/// Each scattered record takes a read of its own, so threads share even a small page, in this many parts.
const SCATTERED_PARTS: usize = 8;
/// Fewer records are read in less time than a thread takes to start.
const MIN_SCATTERED_PART_RECORDS: usize = 32;

/// The number of the field `prev_kvs` of `DeleteRangeResponse`.
const PREV_KVS: u32 = 3;

/// The key-values of a result, which are read page by page as fields of a `RangeResponse`. No compaction
/// can make it fail. It keeps about five bytes for each key, and all but 64 KiB of them on disk if it can.
#[derive(Debug)]
pub struct FrozenRange {
    rows: FrozenRevisions,
    query: RangeQuery,
    /// A faster source than `rows` if no values are wanted. Reads fall back to `rows` if the
    /// revision is compacted.
    index: Option<IndexedKeys>,
    unread: RecordList,
    field_number: u32,
    is_scattered: bool,
    /// The number of key-values.
    pub keys: usize,
    /// The length of all their fields.
    pub bytes: usize,
    /// The length of the longest key-value.
    pub longest_bytes: usize,
}

impl FrozenRange {
    /// The lengths in `unread` must be those of the key-values that `query` returns.
    pub(crate) fn new(
        mut rows: FrozenRevisions,
        query: &RangeQuery,
        index: Option<IndexedKeys>,
        mut unread: RecordList,
    ) -> FrozenRange {
        unread.shrink_to_fit();
        let (least, greatest) = unread.span.unwrap_or_default();
        rows.retain(
            &Revision::first_of(least).put_key(),
            &Revision::first_of(greatest + 1).put_key(),
        );
        let RecordList { keys, jumps, field_bytes: bytes, longest_bytes, .. } = unread;
        FrozenRange {
            rows,
            query: query.clone(),
            is_scattered: match &index {
                Some(index) => index.is_sorted,
                None => jumps > keys / 4 && bytes < keys * SMALL_RECORD_BYTES,
            },
            index,
            unread,
            field_number: KVS,
            keys,
            bytes,
            longest_bytes,
        }
    }

    /// The memory that it takes to fill a page of `bytes`, beside the page.
    pub fn filling_bytes(&self, bytes: usize) -> usize {
        self.page_keys(bytes) * FILLED_KEY_BYTES
    }

    /// The most key-values of a page: as many as it has room for on average.
    fn page_keys(&self, bytes: usize) -> usize {
        let average = (self.bytes / self.keys.max(1)).max(1);
        (bytes / average).max(MIN_PAGE_KEYS).min(self.keys)
    }

    /// Whether the records are small and far apart, in storage or in the index. Then a larger page
    /// costs less for each key.
    pub fn is_scattered(&self) -> bool {
        self.is_scattered
    }

    /// Encodes the key-values as fields of a `DeleteRangeResponse` instead.
    #[must_use]
    pub fn into_deleted(self) -> FrozenRange {
        FrozenRange { field_number: PREV_KVS, ..self }
    }

    /// The memory that the list of the keys takes.
    pub fn memory_bytes(&self) -> usize {
        self.unread.memory_bytes()
    }

    /// Whether all key-values were read.
    pub fn is_done(&self) -> bool {
        self.unread.is_empty()
    }

    /// Appends the next field, and more as long as `page` stays within `bytes`. A page also
    /// ends at a maximum number of key-values, which bounds the memory of the read.
    ///
    /// # Errors
    /// `Storage`, `Damaged` or `Missing`.
    pub fn fill(&mut self, page: &mut BytesMut, bytes: usize) -> Result<(), Error> {
        let mut fields = self.next_fields(page, bytes)?;
        if let Some(mut index) = self.index.take() {
            let is_filled = index.read(&mut fields, |record, field| self.put(record, field));
            // A walk in key order that has missed a key has passed all later ones.
            self.index = (is_filled || index.is_sorted).then_some(index);
            if is_filled {
                return Ok(());
            }
        }
        let part_records = match self.is_scattered {
            true => fields
                .len()
                .div_ceil(SCATTERED_PARTS)
                .clamp(MIN_SCATTERED_PART_RECORDS, PART_RECORDS),
            false => PART_RECORDS,
        };
        visit_in_parts(&self.rows, fields, part_records, |revision, record, field| {
            match self
                .put(stripped(&self.query, revision, record)?.as_deref().unwrap_or(record), field)
            {
                true => Ok(()),
                false => Err(Error::damaged(&revision.put_key(), "the index has another length")),
            }
        })
    }

    /// Reads all key-values into one buffer. None may have been read yet.
    ///
    /// # Errors
    /// As [`FrozenRange::fill`].
    pub fn into_fields(mut self) -> Result<Fields, Error> {
        let (bytes, mut page) = (self.bytes, BytesMut::with_capacity(self.bytes));
        while !self.is_done() {
            self.fill(&mut page, bytes)?;
        }
        let chunks = Vec::from_iter((!page.is_empty()).then(|| page.freeze()));
        Ok(Fields { chunks, keys: self.keys })
    }

    /// Writes a record into its field. Returns false if that has another length.
    fn put(&self, record: &[u8], mut field: &mut [u8]) -> bool {
        let fits = field.len() == field_bytes(record.len());
        if fits {
            put_header(self.field_number, record.len(), &mut field);
            field.put_slice(record);
        }
        fits
    }

    /// Extends the page by the room for the next fields, and returns each with its revision.
    fn next_fields<'p>(
        &mut self,
        page: &'p mut BytesMut,
        bytes: usize,
    ) -> Result<Vec<(Revision, &'p mut [u8])>, Error> {
        let (start, mut end, mut keys_left) = (page.len(), page.len(), self.page_keys(bytes));
        let records = self.unread.take_while(|record| {
            let next_end = end + field_bytes(record.len());
            let fits = end == start || (next_end <= bytes && keys_left > 0);
            if fits {
                (end, keys_left) = (next_end, keys_left - 1);
            }
            fits
        })?;
        page.resize(end, 0);
        let mut rest = &mut page[start..];
        let mut field =
            |len| rest.split_off_mut(..field_bytes(len)).expect("the page has room for all");
        Ok(records.into_iter().map(|record| (record.revision(), field(record.len()))).collect())
    }
}

/// The record without its value, if the query wants only keys.
pub(crate) fn stripped(
    query: &RangeQuery,
    revision: Revision,
    record: &[u8],
) -> Result<Option<Bytes>, Error> {
    if query.content == Content::Full {
        return Ok(None);
    }
    let record = parse(revision, record)?;
    let lease = if query.is_index_only() { 0 } else { record.lease };
    Ok(Some(strip_value(&Record { lease, ..record })))
}
