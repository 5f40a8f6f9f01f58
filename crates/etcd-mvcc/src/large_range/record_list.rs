//! The revisions and lengths of many records, packed into about five bytes each. A long list spills to disk.

use std::collections::VecDeque;

use etcd_storage::{Spill, SpilledChunk};
use prost::encoding::{decode_varint, encode_varint};

use crate::index::KeyState;
use crate::{Error, Revision, field_bytes};

/// The most bytes of a packed [`RecordRef`]: the varints of one 64-bit and two 32-bit numbers.
const MAX_PACKED_BYTES: usize = 10 + 5 + 5;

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
///
/// Each is three varints: its main revision XOR the previous one, its sub revision, and its length.
#[derive(Debug, Default)]
pub(crate) struct RecordList {
    /// The chunk that is read, from `offset` on.
    front: Vec<u8>,
    offset: usize,
    middle: VecDeque<Chunk>,
    /// The chunk that is written.
    back: Vec<u8>,
    /// Takes the chunks of `middle`, until it refuses one.
    spill: Option<Spill>,
    pushed_main: i64,
    taken_main: i64,
    pub(crate) keys: usize,
    /// The number of records whose main revision differs from that of the previous record by more
    /// than one.
    pub(crate) jumps: usize,
    /// The length of the records as fields of a response.
    pub(crate) field_bytes: usize,
    pub(crate) longest_bytes: usize,
    /// The least and the greatest main revision.
    pub(crate) span: Option<(i64, i64)>,
}

#[derive(Debug)]
enum Chunk {
    Memory(Vec<u8>),
    Disk(SpilledChunk),
}

impl RecordList {
    /// A list that keeps only its first and its last chunk in memory, if the disk takes the others.
    pub(crate) fn spilling(spill: Spill) -> RecordList {
        RecordList { spill: Some(spill), ..RecordList::default() }
    }

    /// May write to disk, so the caller must not hold the lock of the index.
    #[inline]
    pub(crate) fn push(&mut self, record: RecordRef) {
        if self.back.len() + MAX_PACKED_BYTES > Spill::CHUNK_BYTES {
            self.finish_chunk();
        }
        let RecordRef { main, sub, len } = record;
        for number in [(main ^ self.pushed_main).cast_unsigned(), sub.into(), len.into()] {
            encode_varint(number, &mut self.back);
        }
        self.jumps += usize::from(main.abs_diff(self.pushed_main) > 1);
        self.pushed_main = main;
        let (least, greatest) = self.span.unwrap_or((main, main));
        self.span = Some((least.min(main), greatest.max(main)));
        self.keys += 1;
        self.field_bytes += field_bytes(record.len());
        self.longest_bytes = self.longest_bytes.max(record.len());
    }

    #[cold]
    fn finish_chunk(&mut self) {
        let chunk = std::mem::replace(&mut self.back, Vec::with_capacity(Spill::CHUNK_BYTES));
        match self.front.is_empty() {
            true => self.front = chunk,
            false => self.push_chunk(Chunk::Memory(chunk)),
        }
    }

    fn push_chunk(&mut self, mut chunk: Chunk) {
        if let (Chunk::Memory(bytes), Some(spill)) = (&chunk, &self.spill) {
            match spill.write(bytes) {
                Some(spilled) => chunk = Chunk::Disk(spilled),
                None => self.spill = None,
            }
        }
        self.middle.push_back(chunk);
    }

    /// Makes it a [spilling](RecordList::spilling) list, with the records that it has.
    pub(crate) fn spill_to(&mut self, spill: Spill) {
        self.spill = Some(spill);
        std::mem::take(&mut self.middle).into_iter().for_each(|chunk| self.push_chunk(chunk));
    }

    /// Takes records from the front, up to the first one that `accept` rejects.
    ///
    /// # Errors
    /// `Storage` if a chunk cannot be read back.
    pub(crate) fn take_while(
        &mut self,
        mut accept: impl FnMut(RecordRef) -> bool,
    ) -> Result<Vec<RecordRef>, Error> {
        let mut taken = Vec::new();
        while !self.is_empty() {
            if self.offset == self.front.len() {
                (self.front, self.offset) = (self.next_chunk()?, 0);
            }
            let mut rest = &self.front[self.offset..];
            let mut next = || decode_varint(&mut rest).expect("`push` wrote it");
            let main = self.taken_main ^ next().cast_signed();
            let record = RecordRef { main, sub: next() as u32, len: next() as u32 };
            if !accept(record) {
                break;
            }
            (self.taken_main, self.offset) = (main, self.front.len() - rest.len());
            taken.push(record);
        }
        Ok(taken)
    }

    #[cold]
    fn next_chunk(&mut self) -> Result<Vec<u8>, Error> {
        Ok(match self.middle.pop_front() {
            Some(Chunk::Memory(bytes)) => bytes,
            Some(Chunk::Disk(chunk)) => chunk.read()?,
            None => std::mem::take(&mut self.back),
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.offset == self.front.len() && self.middle.is_empty() && self.back.is_empty()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let in_memory =
            self.middle.iter().filter(|chunk| matches!(chunk, Chunk::Memory(_))).count();
        let middle = self.middle.capacity() * size_of::<Chunk>() + in_memory * Spill::CHUNK_BYTES;
        self.front.capacity() + middle + self.back.capacity()
    }

    pub(crate) fn shrink_to_fit(&mut self) {
        self.middle.shrink_to_fit();
        self.back.shrink_to_fit();
    }
}

impl Extend<RecordRef> for RecordList {
    fn extend<I: IntoIterator<Item = RecordRef>>(&mut self, records: I) {
        records.into_iter().for_each(|record| self.push(record));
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
        let mut list = RecordList::default();
        list.extend(records);
        assert_eq!(list.take_while(|record| record.main == 2).unwrap(), records[..2]);
        assert!(!list.is_empty());
        assert_eq!(list.take_while(|_| true).unwrap(), records[2..]);
        assert_eq!((list.is_empty(), list.take_while(|_| true).unwrap()), (true, vec![]));
        assert_eq!((list.keys, list.jumps, list.longest_bytes), (5, 3, u32::MAX as usize));
        assert_eq!(list.field_bytes, 2 + 129 + 131 + (6 + u32::MAX as usize) + 7);
    }

    fn record(number: u32) -> RecordRef {
        RecordRef { main: i64::from(number) * 7919 % 1_000_003, sub: number % 200, len: number }
    }

    #[test]
    fn long_lists_share_a_file_and_stay_in_memory_once_the_disk_fails() {
        // The usual temporary directory may be on tmpfs.
        let program = std::env::current_exe().unwrap();
        let directory = tempfile::tempdir_in(program.parent().unwrap()).unwrap();
        let spill = Spill::new(directory.path());
        let (mut first, mut second) = (RecordList::default(), RecordList::spilling(spill.clone()));
        first.extend((0..100_000).map(record));
        first.spill_to(spill);
        assert!(first.memory_bytes() < 70_000, "{} bytes", first.memory_bytes());
        // The second list gets the slots that the first one has freed.
        let mut taken = first.take_while(|record| record.len < 50_000).unwrap();
        second.extend((100_000..200_000).map(record));
        std::fs::remove_dir(directory.path()).expect("the file has no name");
        second.extend((200_000..300_000).map(record));
        assert!((600_000..900_000).contains(&second.memory_bytes()));
        taken
            .extend([first, second].iter_mut().flat_map(|list| list.take_while(|_| true).unwrap()));
        assert!(taken.into_iter().eq((0..300_000).map(record)));
    }
}
