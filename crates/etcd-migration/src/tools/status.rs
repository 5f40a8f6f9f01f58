//! Computes the hash, revision, key count and size for `etcdutl snapshot status`.

use std::collections::HashSet;
use std::path::Path;
use std::time::Duration;

use etcd_apply::Version;
use etcd_storage::Table;

use crate::Error;
use crate::tools::history::Change;
use crate::tools::source::Source;

/// The summary of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotStatus {
    /// The CRC-32C over the names of all buckets with their keys and values.
    pub hash: u32,
    /// The last revision; 0 if no key was ever changed.
    pub revision: i64,
    /// How many keys exist at that revision.
    pub keys: usize,
    /// The size of the database, without the digest.
    pub byte_size: u64,
    /// The storage version, such as "3.7.0", which etcd stores since 3.6.
    pub version: Option<String>,
}

impl SnapshotStatus {
    /// Scans a snapshot, an etcd database, or a data directory of etcd or of this server. Waits up
    /// to `lock_timeout` for a running member to release its lock, or forever with `None`.
    ///
    /// # Errors
    /// The data are missing, corrupt, or still locked.
    pub fn read(path: &Path, lock_timeout: Option<Duration>) -> Result<SnapshotStatus, Error> {
        let database = Source::open(path, lock_timeout)?.into_database()?;
        let (mut hash, mut revision, mut live) = (0, 0, HashSet::<Box<[u8]>>::new());
        for (name, bucket) in database.buckets() {
            hash = crc32c::crc32c_append(hash, name);
            for pair in database.pairs(bucket) {
                let (key, value) = pair?;
                hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, &key), &value);
                if name != Table::Key.name() {
                    continue;
                }
                let change = Change::decode(&key, &value);
                let change = change.map_err(|reason| Error::data(database.path(), reason))?;
                revision = change.revision.0;
                if change.is_deletion {
                    live.remove(&*change.key);
                } else if !live.contains(&*change.key) {
                    live.insert(Box::from(&*change.key));
                }
            }
        }
        let version = database.storage_version()?;
        let version = version.filter(|version| Version::parse(version).is_some());
        let byte_size = database.byte_size();
        Ok(SnapshotStatus { hash, revision, keys: live.len(), byte_size, version })
    }
}
