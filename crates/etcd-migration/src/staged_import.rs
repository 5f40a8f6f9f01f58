//! An import between its conversion and its commit.

use etcd_membership::Members;

use crate::directory::etcd_version::ORIGIN;
use crate::directory::paths::BACKUP_SUFFIX;
use crate::directory::staging::Staging;
use crate::import::cluster::Cluster;
use crate::import::quota::Usage;
use crate::{Error, EtcdDirectory, EtcdVersion};

/// A converted copy beside the unchanged files of an etcd. Dropping it removes the copy.
#[derive(Debug)]
pub struct StagedImport {
    staging: Staging,
    /// Keeps the database locked, so that no etcd starts on the old files.
    directory: EtcdDirectory,
    /// The cluster at the end of the log.
    cluster: Cluster,
    usage: Usage,
}

impl EtcdDirectory {
    /// Converts the data to this server's format. The original files are renamed and kept.
    ///
    /// # Errors
    /// As [`EtcdDirectory::stage`] and [`StagedImport::commit`].
    pub fn import(self) -> Result<(), Error> {
        self.stage()?.commit()
    }

    /// Makes a converted copy of the data.
    ///
    /// # Errors
    /// The data are corrupt, a directory is not writable, the disk is full, or the log ends with a txn that only etcd
    /// can apply. Nothing was changed.
    pub fn stage(self) -> Result<StagedImport, Error> {
        self.log_start();
        let cluster = self.last_cluster()?;
        let staging = Staging::begin(&self.paths)?;
        let used_bytes = self.convert(&staging.state(), &staging.log())?;
        let usage = Usage::new(&self.database, used_bytes)?;
        Ok(StagedImport { staging, directory: self, cluster, usage })
    }
}

impl StagedImport {
    /// The members at the end of the log.
    pub fn members(&self) -> &Members {
        &self.cluster.members
    }

    /// Checks that the converted data leave room under `--quota-backend-bytes`; a value below 1 is not checked.
    /// Data with a `NOSPACE` alarm pass, since etcd took no writes either.
    ///
    /// # Errors
    /// `Data` if the first write would raise that alarm.
    pub fn check_quota(&self, quota_bytes: i64) -> Result<(), Error> {
        self.usage.check(quota_bytes)
    }

    /// Puts the copy in the place of etcd's files, which are renamed and kept.
    ///
    /// # Errors
    /// A file operation fails. The next [`EtcdDirectory::find`] finishes or discards the import.
    pub fn commit(self) -> Result<(), Error> {
        let paths = &self.directory.paths;
        // A restore in place writes etcd's format too, and has noted the origin of what it replaced.
        let is_restored = self.cluster.members.iter().all(|it| it.client_urls.is_empty());
        if !(is_restored && paths.member().join(ORIGIN).exists()) {
            EtcdVersion::note_origin(&paths.member(), self.cluster.version.as_deref())?;
        }
        self.staging.commit()?;
        tracing::info!(
            snap = %paths.etcd_snap().display(), wal = %paths.etcd_wal().display(),
            "the data of the etcd are imported; its own files are kept with the suffix \
             {BACKUP_SUFFIX}: remove them when no rollback is needed");
        Ok(())
    }
}
