//! The paths of a member's data, in this server's layout and in etcd's.

use std::path::PathBuf;

use crate::Error;
use crate::files::{self, with_suffix};

/// The suffix that etcd's files and directories get after the import.
pub(crate) const BACKUP_SUFFIX: &str = ".etcd";

/// The name of etcd's database in `member/snap`.
pub(crate) const DATABASE: &str = "db";

/// The directories of one member, as `--data-dir` and `--wal-dir` name them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataPaths {
    /// `--data-dir`.
    pub data_dir: PathBuf,
    /// `--wal-dir`, if the log is outside the data directory.
    pub wal_dir: Option<PathBuf>,
}

impl DataPaths {
    /// The `member` directory, which holds everything except a log in `--wal-dir`.
    pub fn member(&self) -> PathBuf {
        self.data_dir.join("member")
    }

    /// This server's state.
    pub fn state(&self) -> PathBuf {
        self.member().join("state")
    }

    /// This server's raft log.
    pub fn log(&self) -> PathBuf {
        self.wal_dir.clone().unwrap_or_else(|| self.member().join("log"))
    }

    /// etcd's database and snapshot files.
    pub fn etcd_snap(&self) -> PathBuf {
        self.member().join("snap")
    }

    /// etcd's write-ahead log.
    pub fn etcd_wal(&self) -> PathBuf {
        self.wal_dir.clone().unwrap_or_else(|| self.member().join("wal"))
    }

    pub(crate) fn etcd_database(&self) -> PathBuf {
        self.etcd_snap().join(DATABASE)
    }

    /// Whether etcd's database exists. A directory of that name is this server's guard.
    pub(crate) fn has_etcd_database(&self) -> Result<bool, Error> {
        let path = self.etcd_database();
        Ok(files::exists(&path)? && !path.is_dir())
    }

    /// etcd's database from before the import, if it was kept.
    pub(crate) fn original_database(&self) -> Option<PathBuf> {
        let in_mount_point = with_suffix(&self.etcd_database(), BACKUP_SUFFIX);
        let usual = with_suffix(&self.etcd_snap(), BACKUP_SUFFIX).join(DATABASE);
        [usual, in_mount_point].into_iter().find(|path| path.is_file())
    }

    /// The names of the files of this server's log. A `--wal-dir` has others too.
    pub(crate) fn log_files(&self) -> Result<Vec<String>, Error> {
        let mut names = files::names(&self.log())?;
        let endings = ["LOCK", "newest-frame", ".segment", ".spare"];
        names.retain(|name| endings.iter().any(|ending| name.ends_with(ending)));
        Ok(names)
    }
}
