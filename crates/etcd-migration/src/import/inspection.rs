//! Tells whether the directory of an etcd can be imported, while that etcd may run.

use crate::database::Database;
use crate::directory::guard;
use crate::directory::staging;
use crate::{DataPaths, Error, EtcdDirectory};

/// A read that overlaps a write of etcd can look like damage, so it is repeated.
const ATTEMPTS: usize = 5;

/// What an import would find.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Inspection {
    /// Such as "3.5.0".
    pub cluster_version: Option<String>,
    /// The number of members of the cluster.
    pub members: usize,
    /// The size of the database, which bounds that of the new state.
    pub database_bytes: u64,
    /// The size of the entries that go into the new log.
    pub log_bytes: u64,
}

impl Inspection {
    /// Reads the WAL, the snapshot files and the membership, but not the keys. It takes no lock, and
    /// changes nothing.
    ///
    /// # Errors
    /// There are no data of an etcd, or the import would refuse them.
    pub fn of(paths: &DataPaths, max_learners: usize) -> Result<Inspection, Error> {
        guard::ensure_complete(paths)?;
        if !paths.has_etcd_database()? {
            let reason = match paths.state().exists() {
                true => "it has this server's format already",
                false => {
                    "it has no data of an etcd, so this server would start empty: check --data-dir"
                }
            };
            return Err(Error::data(&paths.data_dir, reason));
        }
        let attempt = || {
            let database = Database::inspect(&paths.etcd_database())?;
            let database_bytes = database.byte_size();
            let wal = etcd_wal::Wal::inspect(&paths.etcd_wal())?;
            let etcd = EtcdDirectory::read(paths, max_learners, database, wal)?;
            staging::ensure_names_are_free(paths)?;
            Ok(Inspection {
                cluster_version: etcd.cluster_version().map(str::to_owned),
                members: etcd.members().len(),
                database_bytes,
                log_bytes: etcd.check_entries()?,
            })
        };
        (1..ATTEMPTS).fold(attempt(), |outcome, _| outcome.or_else(|_| attempt()))
    }
}
