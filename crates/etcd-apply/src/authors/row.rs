//! A row of the table of authors: the times and authors of consecutive revisions.
//!
//! The key is the complement of the first revision, so the newest row comes first. A seek then finds the row of a
//! revision, and new rows lie next to the other tables, so that RocksDB's compactions leave most old ones alone.
//!
//! The value is [`FORMAT`], and for each revision three varints and some bytes: how much later it is than the one
//! before, how many bytes its author shares with that one's, and how many follow.

use bytes::Bytes;
use etcd_storage::{Batch, TableId};
use prost::encoding::{decode_varint, encode_varint};

const FORMAT: u8 = 1;
/// A reader decodes a whole row.
const MAX_REVISIONS: i64 = 256;

/// When a revision was made, and by whom.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Authorship {
    /// The main revision.
    pub revision: i64,
    /// Unix time; zero if it is unknown.
    pub time_micros: i64,
    /// An encoded `historypb.Author`; empty if it is unknown.
    pub author: Bytes,
}

/// A row that is being filled.
#[derive(Debug)]
pub(super) struct Row {
    first_revision: i64,
    last: Authorship,
    value: Vec<u8>,
}

impl Row {
    pub(super) fn new(first_revision: i64) -> Row {
        let mut value = Vec::with_capacity(128);
        value.push(FORMAT);
        Row { first_revision, last: Authorship::default(), value }
    }

    pub(super) fn can_take(&self, revision: i64) -> bool {
        revision == self.last.revision + 1 && revision - self.first_revision < MAX_REVISIONS
    }

    pub(super) fn push(&mut self, next: Authorship) {
        let shared = next.author.iter().zip(&self.last.author).take_while(|(a, b)| a == b).count();
        encode_varint((next.time_micros - self.last.time_micros).cast_unsigned(), &mut self.value);
        encode_varint(shared as u64, &mut self.value);
        encode_varint((next.author.len() - shared) as u64, &mut self.value);
        self.value.extend_from_slice(&next.author[shared..]);
        self.last = next;
    }

    pub(super) fn save(self, batch: &mut Batch) {
        batch.put(TableId::AUTHORS, &key(self.first_revision), &self.value);
    }
}

pub(super) fn key(first_revision: i64) -> [u8; 8] {
    (!first_revision.max(0)).to_be_bytes()
}

/// The revisions of a row, ascending; `None` if it has another format.
pub(super) fn decode(key: &[u8], value: &[u8]) -> Option<Vec<Authorship>> {
    let first_revision = !i64::from_be_bytes(key.try_into().ok()?);
    let mut rest = value.strip_prefix(&[FORMAT])?;
    let (mut all, none) = (Vec::new(), Authorship::default());
    while !rest.is_empty() {
        let last = all.last().unwrap_or(&none);
        let [later, shared, len] = [(); 3].map(|()| decode_varint(&mut rest).ok());
        let author = [last.author.get(..shared? as usize)?, rest.split_off(..len? as usize)?];
        all.push(Authorship {
            revision: first_revision + all.len() as i64,
            time_micros: last.time_micros.wrapping_add(later?.cast_signed()),
            author: author.concat().into(),
        });
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_stays_readable_and_another_is_skipped() {
        let of = |revision, time_micros, author: &'static str| Authorship {
            revision,
            time_micros,
            author: author.into(),
        };
        let all = vec![of(7, 100, "abc"), of(8, 100, "abd"), of(9, 102, "")];
        let mut row = Row::new(7);
        all.iter().for_each(|it| row.push(it.clone()));
        assert_eq!(row.value, b"\x01\x64\x00\x03abc\x00\x02\x01d\x02\x00\x00");
        assert_eq!(decode(b"\xff\xff\xff\xff\xff\xff\xff\xf8", &row.value), Some(all));
        assert_eq!(decode(&key(7), b"\x02\x00\x00\x00"), None);
    }
}
