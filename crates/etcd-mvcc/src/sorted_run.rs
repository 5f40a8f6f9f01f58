//! Sorts the changes of a whole store by key: in runs that are packed in memory, and then merged.

use std::cmp::Ordering;
use std::collections::binary_heap::{BinaryHeap, PeekMut};
use std::ops::Range;

use prost::encoding::{decode_varint, encode_varint};

use crate::Revision;
use crate::index::Change;

/// A run is packed into chunks of about this length, which the merge frees as it goes.
const CHUNK_BYTES: usize = 16 << 10;
/// The maximum length of the numbers of a packed change.
const NUMBERS_BYTES_MAX: usize = 70;

/// Changes that are not sorted yet.
#[derive(Default)]
pub(crate) struct RunBuilder {
    /// The keys of all changes, one after the other.
    keys: Vec<u8>,
    /// Where the key of each change is, and its index in `changes`.
    order: Vec<(Range<u32>, u32)>,
    changes: Vec<(Revision, Change)>,
}

impl RunBuilder {
    /// Adds a change, which must be newer than the others.
    pub(crate) fn push(&mut self, key: &[u8], revision: Revision, change: Change) {
        let narrow = |len: usize| u32::try_from(len).expect("runs are bounded");
        let start = narrow(self.keys.len());
        self.keys.extend_from_slice(key);
        self.order.push((start..narrow(self.keys.len()), narrow(self.changes.len())));
        self.changes.push((revision, change));
    }

    /// About how much memory the changes take.
    pub(crate) fn bytes(&self) -> usize {
        self.keys.len() + size_of_val(&self.order[..]) + size_of_val(&self.changes[..])
    }

    /// Takes all changes. Each key is packed without the prefix that it shares with the one before.
    pub(crate) fn take_sorted(&mut self) -> SortedRun {
        let key = |range: &Range<u32>| &self.keys[range.start as usize..range.end as usize];
        // The sort is stable, so the changes of a key stay in revision order.
        self.order.sort_by(|a, b| key(&a.0).cmp(key(&b.0)));
        let (mut chunks, mut before) = (Vec::<Vec<u8>>::new(), &[][..]);
        for (range, index) in self.order.drain(..) {
            let (key, (Revision { main, sub }, change)) =
                (key(&range), self.changes[index as usize]);
            let shared = key.iter().zip(before).take_while(|(a, b)| a == b).count();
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
}

/// Changes in the order of key and revision, of which one is unpacked.
pub(crate) struct SortedRun {
    key: Vec<u8>,
    revision: Revision,
    change: Change,
    /// The next chunk is the last one.
    chunks: Vec<Vec<u8>>,
    offset: usize,
}

impl SortedRun {
    /// Unpacks the next change. Returns whether there is one.
    fn advance(&mut self) -> bool {
        let Some(chunk) = self.chunks.last() else { return false };
        let mut left = &chunk[self.offset..];
        let number = |left: &mut &[u8]| decode_varint(left).expect("it was packed here");
        self.key.truncate(number(&mut left) as usize);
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
        true
    }
}

/// The run with the least change is the greatest, and so on top of a heap.
impl Ord for SortedRun {
    fn cmp(&self, other: &SortedRun) -> Ordering {
        other.key.cmp(&self.key).then_with(|| other.revision.cmp(&self.revision))
    }
}

impl PartialOrd for SortedRun {
    fn partial_cmp(&self, other: &SortedRun) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for SortedRun {
    fn eq(&self, other: &SortedRun) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for SortedRun {}

/// Passes the changes of all runs to `visit`, in the order of key and revision.
pub(crate) fn merge(mut runs: Vec<SortedRun>, mut visit: impl FnMut(&[u8], Revision, Change)) {
    runs.retain_mut(SortedRun::advance);
    let mut heap: BinaryHeap<_> = runs.iter_mut().collect();
    while let Some(mut run) = heap.peek_mut() {
        visit(&run.key, run.revision, run.change);
        if !run.advance() {
            PeekMut::pop(run);
        }
    }
}
