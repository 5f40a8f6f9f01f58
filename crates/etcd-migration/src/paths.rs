//! The paths of a member's data, in this server's layout and in etcd's.

use std::path::{Path, PathBuf};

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
}

pub(crate) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut path = path.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}
