//! Sorts a part of the changes of a store by key, and packs them in memory.

use std::collections::VecDeque;
use std::ops::Range;

use prost::encoding::{decode_varint, encode_varint};

use crate::Revision;
use crate::common_prefix::common_prefix_len;
use crate::index::Change;

/// A run is packed into chunks of about this length, which the merge frees as it goes.
const CHUNK_BYTES: usize = 16 << 10;
/// The maximum length of the numbers of a packed change.
const NUMBERS_BYTES_MAX: usize = 80;
/// How many bytes of the keys one pass of the sort compares.
const DIGIT_BYTES: usize = 11;
/// How many changes are fetched into the processor's cache at a time.
const PREFETCH_CHANGES: usize = 128;

/// Changes that are not sorted yet.
#[derive(Default)]
pub(crate) struct RunBuilder {
    /// The keys of all changes, one after the other.
    keys: Vec<u8>,
    /// Each change, with the range of its key in `keys`.
    changes: Vec<(Range<u32>, Revision, Change)>,
}

impl RunBuilder {
    /// Adds a change, which must be newer than the others.
    pub(crate) fn push(&mut self, key: &[u8], revision: Revision, change: Change) {
        let narrow = |len: usize| u32::try_from(len).expect("runs are bounded");
        let start = narrow(self.keys.len());
        self.keys.extend_from_slice(key);
        self.changes.push((start..narrow(self.keys.len()), revision, change));
    }

    /// About how much memory the changes take.
    pub(crate) fn bytes(&self) -> usize {
        self.keys.len() + size_of_val(&self.changes[..])
    }

    /// Takes all changes. Each key is packed without the prefix that it shares with the one before.
    pub(crate) fn take_sorted(&mut self) -> SortedRun {
        let (mut chunks, mut before) = (VecDeque::<Chunk>::new(), &[][..]);
        for (key, Revision { main, sub }, change) in
            self.order().chunks(PREFETCH_CHANGES).flat_map(|it| self.prefetch(it))
        {
            let shared = common_prefix_len(key, before);
            let room = key.len() - shared + NUMBERS_BYTES_MAX;
            if chunks.back().is_none_or(|last| last.packed.capacity() - last.packed.len() < room) {
                let packed = Vec::with_capacity(CHUNK_BYTES.max(room));
                chunks.push_back(Chunk { before: before.to_vec(), packed });
            }
            let chunk = &mut chunks.back_mut().expect("there is one now").packed;
            encode_varint(shared as u64, chunk);
            encode_varint((key.len() - shared) as u64, chunk);
            chunk.extend_from_slice(&key[shared..]);
            let numbers: &[i64] = match change {
                Change::Load { create_revision, version, lease, bytes } => &[
                    main,
                    sub * 2,
                    main.wrapping_sub(create_revision),
                    version,
                    lease,
                    bytes.into(),
                ],
                Change::Tombstone => &[main, sub * 2 + 1],
                Change::Put { .. } => unreachable!("stored puts have their version"),
            };
            numbers.iter().for_each(|number| encode_varint(number.cast_unsigned(), chunk));
            before = key;
        }
        self.keys.clear();
        self.changes.clear();
        SortedRun { chunks }
    }

    fn key(&self, index: usize) -> &[u8] {
        let Range { start, end } = self.changes[index].0;
        &self.keys[start as usize..end as usize]
    }

    /// The indexes of the changes, by key and then by revision.
    ///
    /// Keys have long common prefixes, which a comparison would read again each time. So each pass sorts integers:
    /// the next bytes of the key, how many they are, and the index. Only ties need another pass.
    fn order(&self) -> Vec<usize> {
        let index = |item: u128| item as u32 as usize;
        let mut items: Vec<u128> = (0..self.changes.len() as u128).collect();
        let mut ties = vec![(0..items.len(), 0)];
        while let Some((range, depth)) = ties.pop() {
            let (mut start, tied) = (range.start, &mut items[range]);
            for item in tied.iter_mut() {
                let rest = &self.key(index(*item))[depth..];
                let (mut bytes, len) = (item.to_be_bytes(), rest.len().min(DIGIT_BYTES));
                bytes[..DIGIT_BYTES].fill(0);
                bytes[..len].copy_from_slice(&rest[..len]);
                bytes[DIGIT_BYTES] = len as u8;
                *item = u128::from_be_bytes(bytes);
            }
            tied.sort_unstable();
            for equal in tied.chunk_by(|a, b| a >> u32::BITS == b >> u32::BITS) {
                if equal.len() > 1
                    && usize::from(equal[0].to_be_bytes()[DIGIT_BYTES]) == DIGIT_BYTES
                {
                    ties.push((start..start + equal.len(), depth + DIGIT_BYTES));
                }
                start += equal.len();
            }
        }
        items.into_iter().map(index).collect()
    }

    /// Loads changes and their keys into the CPU cache. In these short loops the cache misses overlap.
    fn prefetch(&self, indexes: &[usize]) -> Vec<(&[u8], Revision, Change)> {
        let fetch =
            |index: &usize| (self.key(*index), self.changes[*index].1, self.changes[*index].2);
        let fetched: Vec<_> = indexes.iter().map(fetch).collect();
        for (key, ..) in &fetched {
            std::hint::black_box((key.first().copied(), key.last().copied()));
        }
        fetched
    }
}

/// One or more packed changes.
struct Chunk {
    /// The key of the change before them, from which their first key takes its prefix.
    before: Vec<u8>,
    packed: Vec<u8>,
}

/// Packed changes in the order of key and revision.
#[derive(Default)]
pub(crate) struct SortedRun {
    chunks: VecDeque<Chunk>,
}

impl SortedRun {
    /// One key from each chunk. Chunks are about equally long, so these keys are a uniform sample.
    pub(crate) fn samples(&self) -> impl Iterator<Item = &[u8]> {
        self.chunks.iter().skip(1).map(|chunk| &chunk.before[..])
    }

    /// Takes the changes of `key` and of all greater keys.
    pub(crate) fn split_off(&mut self, key: &[u8]) -> SortedRun {
        let at = self.chunks.partition_point(|chunk| &chunk.before[..] < key);
        let mut chunks = self.chunks.split_off(at);
        // Only the last chunk that stays can have changes of both sides.
        let Some(Chunk { before, mut packed }) = self.chunks.pop_back() else {
            return SortedRun { chunks };
        };
        let (mut change, mut left) = (Unpacked::after(before.clone()), &packed[..]);
        let (mut last_key, mut end) = (before.clone(), 0);
        while !left.is_empty() {
            change.unpack(&mut left);
            if &change.key[..] >= key {
                chunks.push_front(Chunk { before: last_key, packed: packed.split_off(end) });
                break;
            }
            last_key.clone_from(&change.key);
            end = packed.len() - left.len();
        }
        if end > 0 {
            packed.shrink_to_fit();
            self.chunks.push_back(Chunk { before, packed });
        }
        SortedRun { chunks }
    }

    pub(crate) fn into_reader(self) -> RunReader {
        let before = self.chunks.front().map(|chunk| chunk.before.clone()).unwrap_or_default();
        RunReader { current: Unpacked::after(before), rest: self, packed: Vec::new(), offset: 0 }
    }
}

/// Unpacks the changes of a run, and frees its chunks as it goes.
pub(crate) struct RunReader {
    pub(crate) current: Unpacked,
    packed: Vec<u8>,
    offset: usize,
    rest: SortedRun,
}

impl RunReader {
    /// Unpacks the next change. Returns how many bytes its key shares with the one before; `None` at the end.
    pub(crate) fn advance(&mut self) -> Option<usize> {
        if self.offset == self.packed.len() {
            (self.packed, self.offset) = (self.rest.chunks.pop_front()?.packed, 0);
        }
        let mut left = &self.packed[self.offset..];
        let shared = self.current.unpack(&mut left);
        self.offset = self.packed.len() - left.len();
        Some(shared)
    }
}

pub(crate) struct Unpacked {
    pub(crate) key: Vec<u8>,
    pub(crate) revision: Revision,
    pub(crate) change: Change,
}

impl Unpacked {
    /// The state for unpacking a change whose predecessor has `key`.
    fn after(key: Vec<u8>) -> Unpacked {
        Unpacked { key, revision: Revision::default(), change: Change::Tombstone }
    }

    /// Decodes the next change from `left` into `self`. Returns how many bytes its key shares with
    /// the previous key.
    fn unpack(&mut self, left: &mut &[u8]) -> usize {
        let number = |left: &mut &[u8]| decode_varint(left).expect("it was packed here");
        let shared = number(left) as usize;
        self.key.truncate(shared);
        let len = number(left) as usize;
        self.key.extend_from_slice(&left[..len]);
        *left = &left[len..];
        let mut next = || number(left).cast_signed();
        let (main, sub_and_kind) = (next(), next());
        self.revision = Revision { main, sub: sub_and_kind / 2 };
        self.change = match sub_and_kind % 2 {
            0 => Change::Load {
                create_revision: main.wrapping_sub(next()),
                version: next(),
                lease: next(),
                bytes: next() as u32,
            },
            _ => Change::Tombstone,
        };
        shared
    }
}
