//! Sorts a part of the changes of a store by key, and packs them in memory.

use std::ops::Range;

use prost::encoding::{decode_varint, encode_varint};

use crate::Revision;
use crate::common_prefix::common_prefix_len;
use crate::index::Change;

/// A run is packed into chunks of about this length, which the merge frees as it goes.
const CHUNK_BYTES: usize = 16 << 10;
/// The maximum length of the numbers of a packed change.
const NUMBERS_BYTES_MAX: usize = 70;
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
        let (mut chunks, mut before) = (Vec::<Vec<u8>>::new(), &[][..]);
        for (key, Revision { main, sub }, change) in
            self.order().chunks(PREFETCH_CHANGES).flat_map(|it| self.prefetch(it))
        {
            let shared = common_prefix_len(key, before);
            let room = key.len() - shared + NUMBERS_BYTES_MAX;
            if chunks.last().is_none_or(|chunk| chunk.capacity() - chunk.len() < room) {
                chunks.push(Vec::with_capacity(CHUNK_BYTES.max(room)));
            }
            let chunk = chunks.last_mut().expect("there is one now");
            encode_varint(shared as u64, chunk);
            encode_varint((key.len() - shared) as u64, chunk);
            chunk.extend_from_slice(&key[shared..]);
            let numbers: &[i64] = match change {
                Change::Load { create_revision, version, lease } => {
                    &[main, sub * 2, main.wrapping_sub(create_revision), version, lease]
                }
                Change::Tombstone => &[main, sub * 2 + 1],
                Change::Put { .. } => unreachable!("stored puts have their version"),
            };
            numbers.iter().for_each(|number| encode_varint(number.cast_unsigned(), chunk));
            before = key;
        }
        self.keys.clear();
        self.changes.clear();
        chunks.reverse();
        let (revision, change) = (Revision::default(), Change::Tombstone);
        SortedRun { key: Vec::new(), revision, change, chunks, offset: 0 }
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

/// Changes in the order of key and revision, of which one is unpacked.
pub(crate) struct SortedRun {
    pub(crate) key: Vec<u8>,
    pub(crate) revision: Revision,
    pub(crate) change: Change,
    /// The next chunk is the last one.
    chunks: Vec<Vec<u8>>,
    offset: usize,
}

impl SortedRun {
    /// Unpacks the next change. Returns how many bytes its key shares with the one before; `None` at the end.
    pub(crate) fn advance(&mut self) -> Option<usize> {
        let chunk = self.chunks.last()?;
        let mut left = &chunk[self.offset..];
        let number = |left: &mut &[u8]| decode_varint(left).expect("it was packed here");
        let shared = number(&mut left) as usize;
        self.key.truncate(shared);
        let len = number(&mut left) as usize;
        self.key.extend_from_slice(&left[..len]);
        left = &left[len..];
        let mut next = || number(&mut left).cast_signed();
        let (main, sub_and_kind) = (next(), next());
        self.revision = Revision { main, sub: sub_and_kind / 2 };
        self.change = match sub_and_kind % 2 {
            0 => Change::Load {
                create_revision: main.wrapping_sub(next()),
                version: next(),
                lease: next(),
            },
            _ => Change::Tombstone,
        };
        self.offset = chunk.len() - left.len();
        if left.is_empty() {
            self.chunks.pop();
            self.offset = 0;
        }
        Some(shared)
    }
}
