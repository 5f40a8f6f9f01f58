//! Reads and migrates the storage version of an etcd database.

use std::path::PathBuf;
use std::time::Duration;

use etcd_apply::Version;
use etcd_storage::Table;
use etcd_wal::Wal;

use crate::database::{Database, Lock, STORAGE_VERSION};
use crate::tools::replace::replace;
use crate::tools::rewrite::{Edits, Rewrite};
use crate::{DataPaths, Error};

/// The last version of etcd that does not store a storage version.
const LAST_UNVERSIONED: Version = Version { major: 3, minor: 5 };
/// The versions that have a migration step, even an empty one.
const KNOWN: [Version; 2] = [Version { major: 3, minor: 6 }, Version { major: 3, minor: 7 }];

/// An etcd's database whose storage version can be changed.
#[derive(Debug)]
pub struct VersionedStorage {
    database: Database,
    wal: PathBuf,
    /// The current storage version; `None` for a database of 3.4 or older.
    pub version: Option<Version>,
}

impl VersionedStorage {
    /// Opens the data directory of a stopped etcd. Waits up to `lock_timeout` for a running member
    /// to release its lock, or forever with `None`.
    ///
    /// # Errors
    /// The data are missing, corrupt, or still locked.
    pub fn open(
        paths: &DataPaths,
        lock_timeout: Option<Duration>,
    ) -> Result<VersionedStorage, Error> {
        let path = paths.etcd_database();
        let database = Database::open_with_timeout(&path, Lock::Exclusive, lock_timeout)?;
        let stored = database.storage_version()?;
        let stored = stored.and_then(|version| Version::parse(&version));
        let has_term = database.term()?.is_some_and(|term| term > 0);
        let version = stored.or(has_term.then_some(LAST_UNVERSIONED));
        Ok(VersionedStorage { database, wal: paths.etcd_wal(), version })
    }

    /// Checks that the WAL is readable, since its entries must be compatible with the version.
    ///
    /// # Errors
    /// The WAL is missing or corrupt.
    pub fn check_log(&self) -> Result<(), Error> {
        Wal::open(&self.wal)?;
        Ok(())
    }

    /// Sets the storage version.
    ///
    /// # Errors
    /// An I/O error occurs. The storage is then unchanged.
    pub fn write(self, version: Version) -> Result<(), Error> {
        let mut edits = Edits::default();
        if version > LAST_UNVERSIONED {
            edits.put(Table::Meta, STORAGE_VERSION, version.to_string().into_bytes());
        } else {
            edits.remove(Table::Meta, STORAGE_VERSION);
        }
        replace(Rewrite::new(self.database, edits))
    }
}

/// Returns the version after each step of a migration, including `to`.
///
/// # Errors
/// The migration is not supported. The error is etcd's text.
pub fn storage_versions_between(from: Version, to: Version) -> Result<Vec<Version>, String> {
    if from.major != to.major {
        return Err("changing major storage version is not supported".to_owned());
    }
    let mut steps = Vec::new();
    let mut at = from;
    while at != to {
        let next = if at < to { at.minor + 1 } else { at.minor - 1 };
        let next = Version { minor: next, ..at };
        // A version's changes are applied on an upgrade to it, and reverted on a downgrade from it.
        let changed = at.max(next);
        if !KNOWN.contains(&changed) {
            return Err(format!("version \"{changed}\" is not supported"));
        }
        steps.push(next);
        at = next;
    }
    Ok(steps)
}
