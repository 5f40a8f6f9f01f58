//! The hashes that compactions have computed.

use std::collections::VecDeque;

/// The number of hashes that are remembered, as in etcd.
const CAPACITY: usize = 10;

/// A hash of the store, and what it covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyValueHash {
    /// The CRC-32C.
    pub hash: u32,
    /// The compact revision at which the hash was computed; -1 if there was no compaction.
    pub compact_revision: i64,
    /// The last main revision that the hash covers.
    pub hash_revision: i64,
}

/// The hashes that compactions of this process have computed, the newest last.
#[derive(Debug, Default)]
pub(crate) struct HashCache {
    hashes: VecDeque<KeyValueHash>,
}

impl HashCache {
    pub(crate) fn newest_first(&self) -> Vec<KeyValueHash> {
        self.hashes.iter().rev().copied().collect()
    }

    pub(crate) fn get(&self, revision: i64) -> Option<KeyValueHash> {
        self.hashes.iter().find(|hash| hash.hash_revision == revision).copied()
    }

    pub(crate) fn insert(&mut self, hash: KeyValueHash) {
        if self.hashes.len() == CAPACITY {
            self.hashes.pop_front();
        }
        self.hashes.push_back(hash);
    }

    pub(crate) fn clear(&mut self) {
        self.hashes.clear();
    }
}
