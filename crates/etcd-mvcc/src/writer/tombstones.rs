//! The rows of a large delete, made from the keys in the index.
//!
//! A delete is atomic, so all its tombstones are in one batch. If that batch had their bytes, the keys would be in
//! memory twice.

use std::ops::ControlFlow;
use std::sync::Arc;

use etcd_storage::{Batch, Table};

use crate::read::cursor::STEP_KEYS;
use crate::revision::{Kind, RecordKey};
use crate::store::Store;
use crate::{KeyRange, Revision, record};

/// A delete has about this many bytes of its keys in memory at a time.
pub(super) const PART_BYTES: usize = 256 << 10;

/// Yields the tombstones of consecutive changes in parts. The index keeps them until they are published, since no
/// compaction can reach them before.
///
/// Invariant: their keys ascend with their revisions.
#[derive(Clone)]
pub(super) struct Tombstones {
    store: Arc<Store>,
    /// No key of a further tombstone is less than this.
    from: Vec<u8>,
    /// The revision of the next tombstone.
    next: Revision,
    /// The number of further tombstones.
    pub(super) count: usize,
}

impl Tombstones {
    /// Begins with the tombstone that `key` gets at `revision`. The count is still zero.
    pub(super) fn starting_with(store: Arc<Store>, key: &[u8], revision: Revision) -> Tombstones {
        Tombstones { store, from: key.to_vec(), next: revision, count: 0 }
    }
}

impl Iterator for Tombstones {
    type Item = Batch;

    /// Locks the index for one step. A part may be empty although more follow.
    fn next(&mut self) -> Option<Batch> {
        if self.count == 0 {
            return None;
        }
        let mut part = Batch::new();
        let mut visited = 0;
        let mut rest = None;
        let main = self.next.main;
        let index = self.store.index.read();
        index.walk_changed(&KeyRange::everything(), &self.from, main, |key, history| {
            if self.count == 0 || visited == STEP_KEYS || part.byte_size() >= PART_BYTES {
                rest = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            visited += 1;
            // One transaction may change a key before it deletes it, and again afterwards.
            if history.revisions_from(main).any(|revision| revision == self.next) {
                put_tombstone(&mut part, self.next, &record::tombstone(key));
                self.next.sub += 1;
                self.count -= 1;
            }
            ControlFlow::Continue(())
        });
        assert!(rest.is_some() || self.count == 0, "the index has every unpublished tombstone");
        self.from = rest.unwrap_or_default();
        Some(part)
    }
}

pub(super) fn put_tombstone(batch: &mut Batch, revision: Revision, record: &[u8]) {
    batch.put(Table::Key, &RecordKey { revision, kind: Kind::Tombstone }.encode(), record);
}
