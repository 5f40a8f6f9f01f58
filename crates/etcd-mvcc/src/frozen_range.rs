//! A result whose length is known, and whose key-values are still on disk.

use bytes::{BufMut as _, Bytes, BytesMut};
use etcd_storage::FrozenRevisions;
use prost::encoding::{WireType, encode_key, encode_varint};

use crate::fields::{Fields, KVS};
use crate::frozen_fetch::visit;
use crate::indexed_keys::IndexedKeys;
use crate::query::{Content, RangeQuery};
use crate::reader::parse;
use crate::record::{Record, strip_value};
use crate::record_list::{RecordList, RecordRef};
use crate::{Error, Revision, field_bytes};

/// Records are read in this many parts to measure them without their values. Parts may share blocks
/// of storage, so fewer parts read less, but each takes more memory.
const MEASURED_PARTS: usize = 5;
/// The least and the most records of such a part.
const MIN_MEASURED_KEYS: usize = 16 << 10;
const MAX_MEASURED_KEYS: usize = 1 << 20;
/// The memory that a record takes while its page is filled, in lists and their sort.
const FILLED_KEY_BYTES: usize = 64;
/// A page may have this many key-values, however long the average one is.
const MIN_PAGE_KEYS: usize = 4096;
/// Several records of up to this length share a block of storage.
const SMALL_RECORD_BYTES: usize = 2 << 10;

/// The number of the field `prev_kvs` of `DeleteRangeResponse`.
const PREV_KVS: u32 = 3;

/// The key-values of a result, which are read page by page as fields of a `RangeResponse`. It takes
/// about five bytes for each key, and no compaction can make it fail.
#[derive(Debug)]
pub struct FrozenRange {
    rows: FrozenRevisions,
    query: RangeQuery,
    /// A faster source than `rows` if no values are wanted. A compaction may end it.
    index: Option<IndexedKeys>,
    unread: RecordList,
    field_number: u32,
    is_scattered: bool,
    /// The number of key-values.
    pub keys: usize,
    /// The length of all their fields.
    pub bytes: usize,
    /// The length of the longest record that is read.
    pub longest_bytes: usize,
}

impl FrozenRange {
    /// Reads the records only if the query wants them without values, as the index has no such length.
    pub(crate) fn measure(
        rows: FrozenRevisions,
        query: &RangeQuery,
        mut records: RecordList,
    ) -> Result<FrozenRange, Error> {
        if query.content == Content::Full {
            return Ok(FrozenRange::new(rows, query, None, records));
        }
        let part_keys =
            records.keys.div_ceil(MEASURED_PARTS).clamp(MIN_MEASURED_KEYS, MAX_MEASURED_KEYS);
        let mut measured = RecordList::default();
        while !records.is_empty() {
            let mut part = records.take(part_keys);
            let wanted = part.iter_mut().map(|record| (record.revision(), record)).collect();
            visit(&rows, wanted, |revision, stored, record| {
                let stripped = stripped(query, revision, stored)?;
                **record = record.with_len(stripped.as_deref().unwrap_or(stored).len());
                Ok(())
            })?;
            part.into_iter().for_each(|record| measured.push(record));
        }
        let range = FrozenRange::new(rows, query, None, measured);
        Ok(FrozenRange { longest_bytes: records.longest_bytes, ..range })
    }

    /// Measures a plain query without values, and reads only the index.
    pub(crate) fn measure_keys(
        rows: FrozenRevisions,
        query: &RangeQuery,
        index: IndexedKeys,
    ) -> Result<FrozenRange, Error> {
        let mut records = RecordList::default();
        index.clone().read(query.limit(), |state, record| {
            records.push(RecordRef::of(state).with_len(record.len()));
        })?;
        Ok(FrozenRange::new(rows, query, Some(index), records))
    }

    fn new(
        rows: FrozenRevisions,
        query: &RangeQuery,
        index: Option<IndexedKeys>,
        mut unread: RecordList,
    ) -> FrozenRange {
        unread.shrink_to_fit();
        let RecordList { keys, jumps, field_bytes: bytes, longest_bytes, .. } = unread;
        FrozenRange {
            rows,
            query: query.clone(),
            is_scattered: index.is_none() && jumps > keys / 4 && bytes < keys * SMALL_RECORD_BYTES,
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

    /// Whether the records are small and far apart in storage. Then a larger page reads fewer
    /// blocks for each key.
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

    /// Appends the next fields, until `page` has at least `bytes` or none is left. A page also
    /// ends at a maximum number of key-values, which bounds the memory of the read.
    ///
    /// # Errors
    /// `Storage`, `Damaged` or `Missing`.
    pub fn fill(&mut self, page: &mut BytesMut, bytes: usize) -> Result<(), Error> {
        let mut fields = self.next_fields(page, bytes);
        if let Some(mut index) = self.index.take() {
            let mut read = 0;
            let result = index.read(fields.len(), |_, record| {
                read += usize::from(self.put(record, fields[read].1));
            });
            if result.is_ok() && read == fields.len() {
                self.index = Some(index);
                return Ok(());
            }
        }
        visit(&self.rows, fields, |revision, record, field| {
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
            encode_key(self.field_number, WireType::LengthDelimited, &mut field);
            encode_varint(record.len() as u64, &mut field);
            field.put_slice(record);
        }
        fits
    }

    /// Extends the page by the room for the next fields, and returns each with its revision.
    fn next_fields<'p>(
        &mut self,
        page: &'p mut BytesMut,
        bytes: usize,
    ) -> Vec<(Revision, &'p mut [u8])> {
        let (start, mut end, max_keys) = (page.len(), page.len(), self.page_keys(bytes));
        let mut lengths = Vec::with_capacity(max_keys);
        while end < bytes
            && lengths.len() < max_keys
            && let Some(record) = self.unread.pop()
        {
            lengths.push((record.revision(), field_bytes(record.len())));
            end += field_bytes(record.len());
        }
        page.resize(end, 0);
        let mut rest = &mut page[start..];
        let mut field = |len| rest.split_off_mut(..len).expect("the page has room for all");
        lengths.into_iter().map(|(revision, len)| (revision, field(len))).collect()
    }
}

/// The record without its value, if the query wants only keys.
fn stripped(query: &RangeQuery, revision: Revision, record: &[u8]) -> Result<Option<Bytes>, Error> {
    if query.content == Content::Full {
        return Ok(None);
    }
    let record = parse(revision, record)?;
    let lease = if query.is_index_only() { 0 } else { record.lease };
    Ok(Some(strip_value(&Record { lease, ..record })))
}
