//! Computes the `HashKV` hash of the key history, by which members are compared.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use etcd_storage::Table;

use crate::Error;
use crate::database::Database;
use crate::tools::history::{INITIAL_REVISION, Revision, changes, compact_revision};
use crate::tools::source::{Source, State};

/// The compact revision of a store without any compaction.
const NO_COMPACTION: i64 = -1;

/// The uncompacted key history of a snapshot or of a stopped member.
pub struct KeyHistory {
    keys: Keys,
    /// The last revision.
    pub revision: i64,
    /// The oldest readable revision; -1 if there was no compaction.
    pub compact_revision: i64,
}

enum Keys {
    Etcd(Database, LiveKeys),
    State(Box<State>),
}

/// The keys that exist at a revision, each with the revision of its last change. Empty if there was
/// no compaction, because the hash does not need them then.
type LiveKeys = HashMap<Box<[u8]>, Revision>;

impl KeyHistory {
    /// Opens a snapshot, an etcd database, or a data directory of etcd or of this server. Waits up
    /// to `lock_timeout` for a running member to release its lock, or forever with `None`.
    ///
    /// # Errors
    /// The data are missing, corrupt, or still locked.
    pub fn open(path: &Path, lock_timeout: Option<Duration>) -> Result<KeyHistory, Error> {
        let database = match Source::open(path, lock_timeout)? {
            Source::Etcd(database) => database,
            Source::State(state) => {
                let mvcc = &state.views.mvcc;
                let (revision, compact_revision) = (mvcc.revision(), mvcc.compact_revision());
                let keys = Keys::State(Box::new(state));
                return Ok(KeyHistory { keys, revision, compact_revision });
            }
        };
        let compact_revision = compact_revision(&database)?.unwrap_or(NO_COMPACTION);
        let (live, last) = live_keys(&database, compact_revision, i64::MAX)?;
        let revision = last.max(compact_revision);
        Ok(KeyHistory { keys: Keys::Etcd(database, live), revision, compact_revision })
    }

    /// Returns the CRC-32C of all changes up to `revision` that survive the last compaction.
    /// `revision` must be between the compact revision and the last revision.
    ///
    /// # Errors
    /// The data are damaged.
    pub fn hash(&self, revision: i64) -> Result<u32, Error> {
        let (database, live) = match &self.keys {
            Keys::Etcd(database, live) => (database, live),
            Keys::State(state) => {
                let hash = state.views.mvcc.hash_kv(revision).map_err(etcd_apply::Error::from);
                return Ok(hash.map_err(Error::state(state.path()))?.hash);
            }
        };
        if revision == self.revision {
            return hash(database, live, self.compact_revision, revision);
        }
        let (live, _) = live_keys(database, self.compact_revision, revision)?;
        hash(database, &live, self.compact_revision, revision)
    }
}

fn hash(database: &Database, live: &LiveKeys, compacted: i64, revision: i64) -> Result<u32, Error> {
    let mut crc = crc32c::crc32c(Table::Key.name().as_bytes());
    for change in changes(database) {
        let change = change?;
        let main = change.revision.0;
        if main > revision {
            break;
        }
        // If no key is live, etcd hashes all rows.
        let is_replaced = main <= compacted
            && !live.is_empty()
            && live.get(&*change.key) != Some(&change.revision);
        // Some versions of etcd keep a deletion at the compact revision, others do not.
        if is_replaced || (main == compacted && change.is_deletion) {
            continue;
        }
        let (key, value) = &change.row;
        crc = crc32c::crc32c_append(crc32c::crc32c_append(crc, key), value);
    }
    Ok(crc)
}

/// Returns the live keys at `revision`, and the revision of the last change up to it.
fn live_keys(database: &Database, compacted: i64, revision: i64) -> Result<(LiveKeys, i64), Error> {
    let (mut live, mut last) = (HashMap::new(), INITIAL_REVISION);
    for change in changes(database) {
        let change = change?;
        if change.revision.0 > revision {
            break;
        }
        last = change.revision.0;
        if compacted <= 0 {
            continue;
        }
        if change.is_deletion {
            live.remove(&*change.key);
        } else {
            live.insert(Box::from(&*change.key), change.revision);
        }
    }
    Ok((live, last))
}
