//! A result whose length is known, and whose key-values are still on disk.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use etcd_storage::FrozenRevisions;
use prost::encoding::{WireType, decode_varint, encode_key, encode_varint};

use crate::fields::KVS;
use crate::frozen_fetch::visit;
use crate::indexed_keys::IndexedKeys;
use crate::query::{Content, RangeQuery};
use crate::reader::parse;
use crate::record::{Record, strip_value};
use crate::{Error, Revision, field_bytes};

/// Records are measured in this many parts, each in the order of storage. Parts may share blocks, so
/// fewer parts read less, but each takes more memory.
const MEASURED_PARTS: usize = 5;
/// The least and the most records of such a part.
const MIN_MEASURED_KEYS: usize = 16 << 10;
const MAX_MEASURED_KEYS: usize = 1 << 20;
/// The memory that a record takes while its page is filled, in lists and their sort.
const FILLED_KEY_BYTES: usize = 64;
/// A page may have this many key-values, however long the average one is.
const MIN_PAGE_KEYS: usize = 4096;
/// One in this many records is probed, to learn whether storage knows lengths without a read.
const PROBE_INTERVAL: usize = 64;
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
    /// The entries of the unread keys, as in [`Entries::encoded`].
    entries: Bytes,
    previous_main: i64,
    field_number: u32,
    is_scattered: bool,
    /// The number of key-values.
    pub keys: usize,
    /// The length of all their fields.
    pub bytes: usize,
    /// The length of the longest record that was measured.
    pub longest_bytes: usize,
}

/// The revisions and lengths of key-values, while they are measured.
#[derive(Default)]
struct Entries {
    /// Three varints for each key: its main revision XOR the previous one, its sub revision, and the
    /// length of its field.
    encoded: Vec<u8>,
    previous_main: i64,
    keys: usize,
    /// How many keys were not put right before or after the previous one.
    jumps: usize,
    bytes: usize,
    longest_bytes: usize,
}

impl Entries {
    /// Adds a key-value of `len` bytes.
    fn push(&mut self, revision: Revision, len: usize) {
        encode_varint((revision.main ^ self.previous_main).cast_unsigned(), &mut self.encoded);
        encode_varint(revision.sub.cast_unsigned(), &mut self.encoded);
        encode_varint(field_bytes(len) as u64, &mut self.encoded);
        self.jumps += usize::from(revision.main.abs_diff(self.previous_main) > 1);
        self.previous_main = revision.main;
        self.keys += 1;
        self.bytes += field_bytes(len);
        self.longest_bytes = self.longest_bytes.max(len);
    }

    /// Adds the key-values of `revisions`, and reads the records whose length storage does not know.
    fn measure(
        &mut self,
        rows: &FrozenRevisions,
        query: &RangeQuery,
        revisions: &[Revision],
    ) -> Result<(), Error> {
        let known = |revision: &Revision| rows.indexed_value_len(&revision.put_key());
        let are_known = query.content == Content::Full
            && revisions.iter().step_by(PROBE_INTERVAL).any(|revision| known(revision).is_some());
        let mut lengths = vec![0; revisions.len()];
        let mut unknown = Vec::with_capacity(revisions.len());
        for (revision, len) in revisions.iter().zip(&mut lengths) {
            match are_known.then(|| known(revision)).flatten() {
                Some(known) => *len = known,
                None => unknown.push((*revision, len)),
            }
        }
        let longest = AtomicUsize::new(self.longest_bytes);
        visit(rows, unknown, |revision, record, len| {
            if record.len() > longest.load(Relaxed) {
                longest.fetch_max(record.len(), Relaxed);
            }
            **len = stripped(query, revision, record)?.as_deref().unwrap_or(record).len();
            Ok(())
        })?;
        self.longest_bytes = longest.into_inner();
        revisions.iter().zip(lengths).for_each(|(revision, len)| self.push(*revision, len));
        Ok(())
    }
}

impl FrozenRange {
    /// Finds the lengths of the records.
    pub(crate) fn measure(
        rows: FrozenRevisions,
        query: &RangeQuery,
        revisions: &[Revision],
    ) -> Result<FrozenRange, Error> {
        let mut entries = Entries::default();
        let part_keys =
            revisions.len().div_ceil(MEASURED_PARTS).clamp(MIN_MEASURED_KEYS, MAX_MEASURED_KEYS);
        revisions.chunks(part_keys).try_for_each(|part| entries.measure(&rows, query, part))?;
        Ok(FrozenRange::new(rows, query, None, entries))
    }

    /// Measures a plain query without values, and reads only the index.
    pub(crate) fn measure_keys(
        rows: FrozenRevisions,
        query: &RangeQuery,
        index: IndexedKeys,
    ) -> Result<FrozenRange, Error> {
        let mut entries = Entries::default();
        index
            .clone()
            .read(query.limit(), |revision, record| entries.push(revision, record.len()))?;
        Ok(FrozenRange::new(rows, query, Some(index), entries))
    }

    fn new(
        rows: FrozenRevisions,
        query: &RangeQuery,
        index: Option<IndexedKeys>,
        entries: Entries,
    ) -> FrozenRange {
        let Entries { encoded, keys, jumps, bytes, longest_bytes, .. } = entries;
        FrozenRange {
            rows,
            query: query.clone(),
            is_scattered: index.is_none() && jumps > keys / 4 && bytes < keys * SMALL_RECORD_BYTES,
            index,
            entries: encoded.into_boxed_slice().into(),
            previous_main: 0,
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

    /// The memory that the list of the unread keys takes.
    pub fn memory_bytes(&self) -> usize {
        self.entries.len()
    }

    /// Whether all key-values were read.
    pub fn is_done(&self) -> bool {
        self.entries.is_empty()
    }

    /// Appends the next fields, until `page` has at least `bytes` or none is left. A page also
    /// ends at a maximum number of key-values, which bounds the memory of the read.
    ///
    /// # Errors
    /// `Storage` or `Damaged`.
    pub fn fill(&mut self, page: &mut BytesMut, bytes: usize) -> Result<(), Error> {
        let mut fields = self.next_fields(page, bytes);
        let put = |record: &[u8], mut field: &mut [u8]| {
            encode_key(self.field_number, WireType::LengthDelimited, &mut field);
            encode_varint(record.len() as u64, &mut field);
            field.put_slice(record);
        };
        if let Some(mut index) = self.index.take() {
            let mut read = 0;
            let result = index.read(fields.len(), |_, record| {
                put(record, fields[read].1);
                read += 1;
            });
            if result.is_ok() && read == fields.len() {
                self.index = Some(index);
                return Ok(());
            }
        }
        visit(&self.rows, fields, |revision, record, field| {
            put(stripped(&self.query, revision, record)?.as_deref().unwrap_or(record), field);
            Ok(())
        })
    }

    /// Extends the page by the room for the next fields, and returns each with its revision.
    fn next_fields<'p>(
        &mut self,
        page: &'p mut BytesMut,
        bytes: usize,
    ) -> Vec<(Revision, &'p mut [u8])> {
        let (mut lengths, start, mut end) = (Vec::new(), page.len(), page.len());
        let (mut entries, max_keys) = (&self.entries[..], self.page_keys(bytes));
        while !entries.is_empty() && end < bytes && lengths.len() < max_keys {
            let mut next = || decode_varint(&mut entries).expect("`measure` wrote it");
            self.previous_main ^= next().cast_signed();
            let revision = Revision { main: self.previous_main, sub: next().cast_signed() };
            let len = next() as usize;
            lengths.push((revision, len));
            end += len;
        }
        self.entries.advance(self.entries.len() - entries.len());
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
