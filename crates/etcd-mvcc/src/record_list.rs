//! The revisions and lengths of many records, packed into about five bytes each.

use prost::encoding::{decode_varint, encode_varint};

use crate::index::KeyState;
use crate::{Revision, field_bytes};

/// The revision and the length of a record, in 16 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordRef {
    main: i64,
    sub: u32,
    len: u32,
}

impl RecordRef {
    /// The record of the last put.
    pub(crate) fn of(state: &KeyState) -> RecordRef {
        let sub = u32::try_from(state.revision.sub).expect("the index has 32 bits for it");
        RecordRef { main: state.revision.main, sub, len: state.record_bytes }
    }

    /// The same revision with another length, such as that without the value.
    pub(crate) fn with_len(self, len: usize) -> RecordRef {
        RecordRef { len: u32::try_from(len).expect("a record takes less than 4 GiB"), ..self }
    }

    pub(crate) fn revision(self) -> Revision {
        Revision { main: self.main, sub: self.sub.into() }
    }

    pub(crate) fn len(self) -> usize {
        self.len as usize
    }
}

/// A queue of [`RecordRef`]s. Its totals include those that were taken.
#[derive(Debug, Default)]
pub(crate) struct RecordList {
    /// Three varints for each: its main revision XOR the previous one, its sub revision, and its length.
    packed: Vec<u8>,
    /// Where the first one starts that was not taken.
    offset: usize,
    pushed_main: i64,
    taken_main: i64,
    pub(crate) keys: usize,
    /// How many were not put right before or after the previous one.
    pub(crate) jumps: usize,
    /// Their length as fields of a response.
    pub(crate) field_bytes: usize,
    pub(crate) longest_bytes: usize,
}

impl RecordList {
    pub(crate) fn push(&mut self, record: RecordRef) {
        let RecordRef { main, sub, len } = record;
        for number in [(main ^ self.pushed_main).cast_unsigned(), sub.into(), len.into()] {
            encode_varint(number, &mut self.packed);
        }
        self.jumps += usize::from(main.abs_diff(self.pushed_main) > 1);
        self.pushed_main = main;
        self.keys += 1;
        self.field_bytes += field_bytes(record.len());
        self.longest_bytes = self.longest_bytes.max(record.len());
    }

    /// Takes the first one.
    pub(crate) fn pop(&mut self) -> Option<RecordRef> {
        let mut rest = self.packed.get(self.offset..).filter(|rest| !rest.is_empty())?;
        let mut next = || decode_varint(&mut rest).expect("`push` wrote it");
        self.taken_main ^= next().cast_signed();
        let record = RecordRef { main: self.taken_main, sub: next() as u32, len: next() as u32 };
        self.offset = self.packed.len() - rest.len();
        Some(record)
    }

    /// Takes the first `limit`, or all if there are fewer.
    pub(crate) fn take(&mut self, limit: usize) -> Vec<RecordRef> {
        let mut taken = Vec::with_capacity(limit.min(self.keys));
        taken.extend(std::iter::from_fn(|| self.pop()).take(limit));
        taken
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.offset == self.packed.len()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.packed.capacity()
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.packed.shrink_to_fit();
    }
}

impl FromIterator<RecordRef> for RecordList {
    fn from_iter<I: IntoIterator<Item = RecordRef>>(records: I) -> RecordList {
        let mut list = RecordList::default();
        records.into_iter().for_each(|record| list.push(record));
        list
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_come_back_in_their_order() {
        let records =
            [(2, 0, 0), (2, 1, 127), (3, 0, 128), (i64::MAX, u32::MAX, u32::MAX), (1, 0, 5)]
                .map(|(main, sub, len)| RecordRef { main, sub, len });
        let mut list = RecordList::from_iter(records);
        assert_eq!(list.take(2), records[..2]);
        assert!(!list.is_empty());
        assert_eq!(list.take(usize::MAX), records[2..]);
        assert_eq!((list.is_empty(), list.pop()), (true, None));
        assert_eq!((list.keys, list.jumps, list.longest_bytes), (5, 3, u32::MAX as usize));
        assert_eq!(list.field_bytes, 2 + 129 + 131 + (6 + u32::MAX as usize) + 7);
    }
}
