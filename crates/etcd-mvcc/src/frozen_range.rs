//! A result whose length is known, and whose key-values are still on disk.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use etcd_storage::{FrozenRevisions, Seek};
use prost::encoding::{WireType, decode_varint, encode_key, encode_varint};

use crate::fields::KVS;
use crate::query::{Content, RangeQuery};
use crate::reader::parse;
use crate::record::{Record, strip_value};
use crate::{Error, Revision, fetch, field_bytes};

/// How many records are measured at a time.
const MEASURED_KEYS: usize = 16 << 10;

/// The number of the field `prev_kvs` of `DeleteRangeResponse`.
const PREV_KVS: u32 = 3;

/// The key-values of a result, which are read page by page as fields of a `RangeResponse`. It takes
/// about five bytes for each key, and no compaction can make it fail.
#[derive(Debug)]
pub struct FrozenRange {
    rows: FrozenRevisions,
    query: RangeQuery,
    /// Three varints for each unread key: its main revision XOR the previous one, its sub revision,
    /// and the length of its field.
    entries: Bytes,
    previous_main: i64,
    field_number: u32,
    /// The number of key-values.
    pub keys: usize,
    /// The length of all their fields.
    pub bytes: usize,
    /// The length of the longest stored record.
    pub longest_bytes: usize,
}

impl FrozenRange {
    /// Reads the records once, for their lengths.
    pub(crate) fn measure(
        rows: FrozenRevisions,
        query: &RangeQuery,
        revisions: &[Revision],
    ) -> Result<FrozenRange, Error> {
        let (mut entries, mut previous, mut bytes, mut longest_bytes) = (Vec::new(), 0, 0, 0);
        for part in revisions.chunks(MEASURED_KEYS) {
            let mut lengths = vec![0; part.len()];
            visit(&rows, part, |index, record| {
                longest_bytes = longest_bytes.max(record.len());
                let stripped = stripped(query, part[index], record)?;
                lengths[index] = field_bytes(stripped.as_deref().unwrap_or(record).len());
                Ok(())
            })?;
            for (revision, len) in part.iter().zip(lengths) {
                encode_varint((revision.main ^ previous).cast_unsigned(), &mut entries);
                encode_varint(revision.sub.cast_unsigned(), &mut entries);
                encode_varint(len as u64, &mut entries);
                previous = revision.main;
                bytes += len;
            }
        }
        let (entries, keys) = (entries.into_boxed_slice().into(), revisions.len());
        Ok(FrozenRange {
            rows,
            query: query.clone(),
            entries,
            previous_main: 0,
            field_number: KVS,
            keys,
            bytes,
            longest_bytes,
        })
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

    /// Appends the next fields, until `page` has at least `bytes` or none is left.
    ///
    /// # Errors
    /// `Storage` or `Damaged`.
    pub fn fill(&mut self, page: &mut BytesMut, bytes: usize) -> Result<(), Error> {
        let (mut revisions, mut offsets, mut end) = (Vec::new(), Vec::new(), page.len());
        while self.entries.has_remaining() && end < bytes {
            let mut next = || decode_varint(&mut self.entries).expect("`measure` wrote it");
            self.previous_main ^= next().cast_signed();
            revisions.push(Revision { main: self.previous_main, sub: next().cast_signed() });
            offsets.push(end);
            end += next() as usize;
        }
        page.resize(end, 0);
        visit(&self.rows, &revisions, |index, record| {
            let stripped = stripped(&self.query, revisions[index], record)?;
            let record = stripped.as_deref().unwrap_or(record);
            let mut field = &mut page[offsets[index]..];
            encode_key(self.field_number, WireType::LengthDelimited, &mut field);
            encode_varint(record.len() as u64, &mut field);
            field.put_slice(record);
            Ok(())
        })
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

/// Passes the record of each revision to `take` with its index, in the order of storage.
pub(crate) fn visit(
    rows: &FrozenRevisions,
    revisions: &[Revision],
    mut take: impl FnMut(usize, &[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut wanted = fetch::sorted(revisions).into_iter();
    let Some((mut revision, mut index)) = wanted.next() else { return Ok(()) };
    let mut result = None;
    rows.scan(&revision.put_key()[..]..&[], |key, record| {
        match key.cmp(&revision.put_key()[..]) {
            std::cmp::Ordering::Less => return Seek::To(revision.put_key().to_vec()),
            std::cmp::Ordering::Greater => return Seek::End,
            std::cmp::Ordering::Equal => {}
        }
        match (take(index, record), wanted.next()) {
            (Ok(()), Some(next)) => {
                let is_near = next.0.main - revision.main <= 1;
                (revision, index) = next;
                if is_near { Seek::Next } else { Seek::To(revision.put_key().to_vec()) }
            }
            (taken, _) => {
                result = Some(taken);
                Seek::End
            }
        }
    })?;
    result.unwrap_or(Err(Error::Missing(revision)))
}
