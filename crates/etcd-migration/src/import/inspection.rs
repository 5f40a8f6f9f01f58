//! Tells whether the directory of an etcd can be imported, while that etcd may run.

use etcd_proto::CHECKSUM_ALARM_ID;
use etcd_storage::Table;
use rustix::fs::Access;

use crate::auth_tables::auth_state;
use crate::database::Database;
use crate::directory::guard;
use crate::directory::staging;
use crate::import::quota::Usage;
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
    /// The peer URLs at which the others dial this member. Empty if the data do not list it.
    pub peer_urls: Vec<String>,
    /// Whether the data have the alarm `CORRUPT` that this server raises when the members' checksums differ.
    pub has_checksum_alarm: bool,
    /// Whether the import may refuse an unapplied txn. A clean stop of etcd applies it.
    pub has_doubtful_txn: bool,
    /// Whether authentication is enabled in the database.
    pub has_authentication: bool,
    usage: Usage,
    paths: DataPaths,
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
                true => "it has etcd-rust's format already",
                false => {
                    "it has no data of an etcd, so etcd-rust would start empty: check --data-dir"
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
            // etcd 3.4 records no entry as applied until the first write.
            let cluster = etcd.last_cluster()?;
            let own = cluster.members.get(etcd.identity().member);
            let alarms = etcd.database.alarms()?;
            let auth = auth_state(|key| etcd.database.get(Table::Auth, key).ok()?, None);
            Ok(Inspection {
                cluster_version: cluster.version.clone(),
                members: cluster.members.len(),
                database_bytes,
                log_bytes: etcd.check_entries()?,
                peer_urls: own.map(|member| member.peer_urls.clone()).unwrap_or_default(),
                has_checksum_alarm: alarms.iter().any(|it| it.member_id == CHECKSUM_ALARM_ID),
                has_doubtful_txn: etcd.last_partly_checked_txn()?.is_some(),
                has_authentication: auth.is_enabled,
                usage: Usage::new(&etcd.database, database_bytes)?,
                paths: paths.clone(),
            })
        };
        (1..ATTEMPTS).fold(attempt(), |outcome, _| outcome.or_else(|_| attempt()))
    }

    /// Like [`StagedImport::check_quota`](crate::StagedImport::check_quota), but it counts the whole database, as
    /// etcd does. The import does not count free pages, so it may accept what this refuses.
    ///
    /// # Errors
    /// `Data` if the database has reached the quota without an alarm.
    pub fn check_quota(&self, quota_bytes: i64) -> Result<(), Error> {
        self.usage.check(quota_bytes)
    }

    /// Checks, without a write, that this process's user may lock and rename etcd's files.
    ///
    /// # Errors
    /// `Data` with the first path that is not writable.
    pub fn check_permissions(&self) -> Result<(), Error> {
        for path in staging::changed_directories(&self.paths).chain([self.paths.etcd_database()]) {
            rustix::fs::access(&path, Access::WRITE_OK).map_err(|error| {
                Error::data(&path, format!("the import must write there: {error}"))
            })?;
        }
        Ok(())
    }
}
