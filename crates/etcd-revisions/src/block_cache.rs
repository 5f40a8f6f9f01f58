//! A cache of blocks for lookups. The kernel caches the files too, but a system call costs more
//! than all the rest of a lookup.

use std::sync::atomic::{AtomicU32, Ordering};

use parking_lot::{RwLock, RwLockUpgradableReadGuard};

use crate::block::BLOCK_BYTES;

/// Longer blocks are not cached: they hold large rows, and a system call is cheap compared with
/// reading such a row.
const CACHED_BYTES_MAX: usize = 2 * BLOCK_BYTES;
/// A slot grows in these steps. jemalloc has a size class for each, so the cache's bytes are exact.
const SLOT_STEP_BYTES: usize = 1 << 10;

/// The number of a file, and the index of a block in it.
type BlockId = (u64, usize);

/// A direct-mapped cache: each block can be in one slot only. Neighbouring blocks have different
/// slots.
#[derive(Debug)]
pub(crate) struct BlockCache {
    slots: Box<[RwLock<Slot>]>,
}

#[derive(Debug, Default)]
struct Slot {
    id: BlockId,
    /// The rows of the block; empty if the slot is free.
    rows: Vec<u8>,
    /// The block that was last missed here. It replaces the cached one when it is missed again, so
    /// that a block that is looked up only once evicts nothing.
    missed: BlockId,
    /// One counter for all slots would be contended.
    hits: AtomicU32,
}

impl BlockCache {
    /// A cache that holds at most `bytes`, but at least one block.
    pub(crate) fn new(bytes: usize) -> BlockCache {
        let slots = (bytes / CACHED_BYTES_MAX).max(1);
        BlockCache { slots: (0..slots).map(|_| RwLock::default()).collect() }
    }

    fn slot(&self, (file, block): BlockId) -> &RwLock<Slot> {
        // Hash the file number. Otherwise the first blocks of all files would share a few slots, as
        // files are of similar size.
        let spread = usize::try_from(file).unwrap_or(0).wrapping_mul(0x9e37_79b1);
        &self.slots[spread.wrapping_add(block) % self.slots.len()]
    }

    /// Calls `read` with the rows of a block if it is cached.
    pub(crate) fn with_rows<T>(&self, id: BlockId, read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        let slot = self.slot(id).read();
        (slot.id == id && !slot.rows.is_empty()).then(|| {
            slot.hits.fetch_add(1, Ordering::Relaxed);
            read(&slot.rows)
        })
    }

    /// The number of hits since the last call.
    pub(crate) fn take_hits(&self) -> u64 {
        self.slots.iter().map(|slot| u64::from(slot.read().hits.swap(0, Ordering::Relaxed))).sum()
    }

    /// The bytes that are allocated for blocks.
    pub(crate) fn bytes(&self) -> usize {
        self.slots.iter().map(|slot| slot.read().rows.capacity()).sum()
    }

    /// Frees the blocks of the files with these numbers.
    pub(crate) fn remove_files(&self, numbers: &[u64]) {
        for slot in &self.slots {
            // A write lock on every slot would make the readers of other files wait.
            let slot = slot.upgradable_read();
            if numbers.contains(&slot.id.0) {
                RwLockUpgradableReadGuard::upgrade(slot).rows = Vec::new();
            }
        }
    }

    /// Frees all blocks.
    pub(crate) fn clear(&self) {
        self.slots.iter().for_each(|slot| *slot.write() = Slot::default());
    }

    /// Offers the rows of a block that was missed.
    pub(crate) fn insert(&self, id: BlockId, rows: &[u8]) {
        if rows.len() > CACHED_BYTES_MAX {
            return;
        }
        let mut slot = self.slot(id).write();
        if slot.rows.is_empty() || slot.missed == id {
            slot.id = id;
            slot.rows.clear();
            slot.rows.reserve_exact(rows.len().next_multiple_of(SLOT_STEP_BYTES));
            slot.rows.extend_from_slice(rows);
        }
        slot.missed = id;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_replaces_another_one_only_when_it_is_missed_twice() {
        let cache = BlockCache::new(CACHED_BYTES_MAX);
        let get = |id| cache.with_rows(id, <[u8]>::to_vec);
        cache.insert((1, 0), b"one");
        assert_eq!(get((1, 0)).as_deref(), Some(&b"one"[..]));
        cache.insert((1, 1), b"other");
        assert_eq!((get((1, 0)).is_some(), get((1, 1))), (true, None));
        cache.insert((1, 1), b"other");
        assert_eq!((get((1, 0)), get((1, 1)).as_deref()), (None, Some(&b"other"[..])));
    }

    #[test]
    fn neighbours_have_different_slots_and_large_blocks_are_not_cached() {
        let cache = BlockCache::new(100 * CACHED_BYTES_MAX);
        for block in 0..100 {
            cache.insert((7, block), &[1]);
        }
        assert!((0..100).all(|block| cache.with_rows((7, block), |_| ()).is_some()));
        let cache = BlockCache::new(0);
        cache.insert((1, 0), &vec![0; CACHED_BYTES_MAX + 1]);
        assert_eq!(cache.with_rows((1, 0), |_| ()), None);
    }
}
