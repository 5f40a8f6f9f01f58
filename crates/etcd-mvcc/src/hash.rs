//! Hashes the records of the store up to a revision, so that members can compare their data (etcd's
//! `HashKV`).
//!
//! The hash is a CRC-32C over the name of the table and the rows up to the revision. A row up to
//! the compact revision is hashed only if it is still the newest of its key at the hash's revision.
//! Compactions remove the others, and not all members do so at the same time.

use std::ops::ControlFlow;

use etcd_storage::{RowSummary, Table};

use crate::index::{Index, KeyHistory};
use crate::read::cursor::STEP_KEYS;
use crate::record::Record;
use crate::revision::{Kind, RecordKey};
use crate::store::Store;
use crate::store::hash_cache::KeyValueHash;
use crate::{Error, KeyRange, Revision};

/// The name of etcd's bucket, with which the hash starts.
const TABLE_NAME: &[u8] = b"key";

/// Hashes rows in revision order, and skips those that a compaction removes.
pub(crate) struct Hasher {
    crc: u32,
    compacted: i64,
    revision: i64,
    keep: Keep,
}

/// Which rows up to the compact revision are hashed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Keep {
    /// The newest rows of the keys that are live at the hash's revision.
    LiveKeys,
    /// All rows that a compaction at the compact revision keeps. This applies if no key is live at
    /// the hash's revision: etcd does not distinguish an empty set of revisions to keep from a
    /// missing one.
    Everything,
}

impl Hasher {
    /// A hash up to `revision` for a client. `compacted` is the current compact revision, which
    /// must not be greater than `revision`.
    pub(crate) fn for_client(store: &Store, compacted: i64, revision: i64) -> Hasher {
        let is_kept = |history: &KeyHistory| history.kept_at(revision).is_some();
        Hasher::new(compacted, revision, keep_if_any(store, is_kept))
    }

    /// The hash that a compaction at `revision` computes, after one at `compacted`. In etcd a
    /// compaction also keeps the tombstones at its own revision, and not only live keys.
    pub(crate) fn for_compaction(store: &Store, compacted: i64, revision: i64) -> Hasher {
        let is_kept = |history: &KeyHistory| history.keeps_any(revision);
        Hasher::new(compacted, revision, keep_if_any(store, is_kept))
    }

    fn new(compacted: i64, revision: i64, keep: Keep) -> Hasher {
        Hasher { crc: crc32c::crc32c(TABLE_NAME), compacted, revision, keep }
    }

    /// Adds the next row, which must not be newer than the hash's revision.
    pub(crate) fn add_row(&mut self, index: &Index, stored: RowSummary<'_>) -> Result<(), Error> {
        let key = stored.key;
        let damaged = |reason| Error::damaged(key, reason);
        let row = RecordKey::decode(key).ok_or_else(|| damaged("its key is not a revision"))?;
        let main = row.revision.main;
        if main <= self.compacted {
            let record = Record::parse(stored.summary).map_err(damaged)?;
            let keeps = |history: &KeyHistory| match self.keep {
                Keep::LiveKeys => history
                    .kept_at(self.revision)
                    .is_some_and(|state| state.revision == row.revision),
                Keep::Everything => history.keeps(self.compacted, row.revision),
            };
            if !index.get(record.key).is_some_and(keeps) {
                return Ok(());
            }
        }
        if main == self.compacted && row.kind == Kind::Tombstone {
            return Ok(());
        }
        self.crc = stored.append_to_crc(self.crc);
        Ok(())
    }

    pub(crate) fn finish(self) -> KeyValueHash {
        let Hasher { crc: hash, compacted: compact_revision, revision: hash_revision, .. } = self;
        KeyValueHash { hash, compact_revision, hash_revision }
    }
}

/// Hashes the store up to a revision; zero is the current one. Prefers the hash of a compaction at
/// that revision.
pub(crate) fn hash_kv(store: &Store, requested: i64) -> Result<KeyValueHash, Error> {
    let cached = store.hashes.lock().get(requested);
    cached.map_or_else(|| compute(store, requested), Ok)
}

/// Hashes the store up to a revision from its records; zero is the current one.
pub(crate) fn compute(store: &Store, requested: i64) -> Result<KeyValueHash, Error> {
    let replacements = store.replacements();
    let ((current, storage), compacted) = (store.current(), store.compacted());
    let revision = if requested == 0 { current } else { requested };
    if revision > current {
        return Err(Error::FutureRevision);
    }
    if revision < 0 {
        // etcd accepts a negative revision, and hashes no record.
        let hash = crc32c::crc32c(TABLE_NAME);
        return Ok(KeyValueHash { hash, compact_revision: compacted, hash_revision: revision });
    }
    store.check_readable(revision)?;
    let mut hasher = Hasher::for_client(store, compacted, revision);
    let mut outcome = Ok(());
    let end = Revision::first_of(revision + 1).put_key();
    storage.scan(Table::Key, &[]..&end, |key, value| {
        outcome = hasher.add_row(&store.index.read(), RowSummary::whole(key, value));
        if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    })?;
    outcome?;
    // Meanwhile a compaction may have removed rows that had to be hashed, or a snapshot may have
    // replaced all rows.
    if store.compacted() != compacted || store.replacements() != replacements {
        store.check_readable(revision)?;
        return compute(store, revision);
    }
    Ok(hasher.finish())
}

/// `LiveKeys` if `is_kept` is true for any key.
fn keep_if_any(store: &Store, is_kept: impl Fn(&KeyHistory) -> bool) -> Keep {
    let everything = KeyRange::everything();
    let mut from = Some(Vec::new());
    while let Some(start) = from.take() {
        let (mut visited, mut found) = (0, false);
        store.index.read().walk(&everything, &start, |key, history| {
            if visited == STEP_KEYS {
                from = Some(key.to_vec());
            }
            visited += 1;
            found |= is_kept(history);
            if found || from.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        if found {
            return Keep::LiveKeys;
        }
    }
    Keep::Everything
}
