//! A temporary copy of a stopped member, to which its log can be applied.

use std::fs;
use std::path::Path;

use etcd_apply::{Applier, Views};
use etcd_raft::Identity;
use etcd_storage::{Log, LogOptions, Storage, StorageOptions};
use tempfile::TempDir;

use crate::directory::guard;
use crate::directory::member_lock::{LOCK, MemberLock};
use crate::{DataPaths, Error, EtcdDirectory, files};

/// Opening a log or a state for writes changes their files, so commands that read open this copy.
pub(crate) struct WorkingCopy {
    pub(crate) identity: Identity,
    pub(crate) log: Log,
    pub(crate) applier: Applier,
    pub(crate) views: Views,
    // Dropped last, when the files are closed.
    _directory: TempDir,
}

impl WorkingCopy {
    /// Copies a member of this server to a new directory in `scratch`.
    pub(crate) fn of(paths: &DataPaths, _: &MemberLock, scratch: &Path) -> Result<Self, Error> {
        guard::ensure_complete(paths)?;
        if paths.log_files()?.is_empty() {
            let reason = "there is no log: if the member was started with --wal-dir, give the same";
            return Err(Error::data(&paths.log(), reason));
        }
        WorkingCopy::build(scratch, &paths.data_dir, |state, log| {
            copy_log(paths, log)?;
            copy(&paths.state(), state)
        })
    }

    /// Converts a member of etcd in a new directory in `scratch`.
    pub(crate) fn of_etcd(etcd: &EtcdDirectory, scratch: &Path) -> Result<Self, Error> {
        WorkingCopy::build(scratch, scratch, |state, log| etcd.convert(state, log).map(drop))
    }

    fn build(
        scratch: &Path,
        source: &Path,
        fill: impl FnOnce(&Path, &Path) -> Result<(), Error>,
    ) -> Result<Self, Error> {
        let directory =
            TempDir::with_prefix_in("copy.tmp.", scratch).map_err(Error::io(scratch))?;
        let [state, log] = ["state", "log"].map(|name| directory.path().join(name));
        fill(&state, &log)?;
        let log = Log::open(&log, &LogOptions { sync: false })?;
        let no_member =
            || Error::data(source, "its log belongs to no member: give the --wal-dir that it had");
        let identity = Identity::load(&log)?.ok_or_else(no_member)?;
        let storage = Storage::open(&state, StorageOptions::default())?;
        let (applier, views) = Applier::open(storage).map_err(Error::state(source))?;
        etcd_raft::check_state(&log, views.applied())?;
        Ok(WorkingCopy { identity, log, applier, views, _directory: directory })
    }

    /// Applies the whole log, also entries that are not known to be committed.
    pub(crate) fn apply_all(&mut self) -> Result<(), Error> {
        etcd_raft::replay(&self.log, &mut self.applier)?;
        Ok(())
    }
}

/// Copies the files of a member's log to the new directory `to`.
pub(crate) fn copy_log(paths: &DataPaths, to: &Path) -> Result<(), Error> {
    files::create(to)?;
    paths.log_files()?.iter().try_for_each(|it| copy(&paths.log().join(it), &to.join(it)))
}

/// Copies recursively, without lock files and the reserve of disk space.
pub(crate) fn copy(from: &Path, to: &Path) -> Result<(), Error> {
    if from.is_dir() {
        files::create(to)?;
        files::names(from)?.iter().try_for_each(|name| copy(&from.join(name), &to.join(name)))
    } else if from.ends_with(LOCK) || from.ends_with(etcd_storage::RESERVE_FILE) {
        Ok(())
    } else {
        // The copy must be writable even if a backup is not.
        let mut source = fs::File::open(from).map_err(Error::io(from))?;
        let copied =
            fs::File::create_new(to).and_then(|mut it| std::io::copy(&mut source, &mut it));
        copied.map(drop).map_err(Error::io(to))
    }
}
