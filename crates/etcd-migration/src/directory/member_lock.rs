//! Keeps a member of this server from running, without a change of its files.

use std::fs::{File, TryLockError};
use std::time::Duration;

use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use crate::database::wait_for_lock;
use crate::{DataPaths, Error, check_format, files};

/// The name of the lock files of the log and of the state.
pub(crate) const LOCK: &str = "LOCK";

/// The locks of a member's log and state. The process loses that of the state if it opens and closes
/// the lock file elsewhere.
pub(crate) struct MemberLock {
    _files: Vec<File>,
}

impl MemberLock {
    /// Waits up to `timeout` for the member to stop, or forever with `None`.
    pub(crate) fn take(paths: &DataPaths, timeout: Option<Duration>) -> Result<MemberLock, Error> {
        if !files::exists(&paths.state())? {
            return Err(Error::data(&paths.state(), "it holds no data of etcd-rust"));
        }
        check_format(&paths.member())?;
        wait_for_lock(&paths.state(), timeout, || MemberLock::try_take(paths))
    }

    /// Returns `None` if the member runs.
    pub(crate) fn try_take(paths: &DataPaths) -> Result<Option<MemberLock>, Error> {
        let mut held = Vec::from_iter(File::open(paths.log().join(LOCK)));
        if held.iter().any(|log| matches!(log.try_lock(), Err(TryLockError::WouldBlock))) {
            return Ok(None);
        }
        // This finds a member whose log is in a `--wal-dir` that was not given.
        for generation in files::names(&paths.state())? {
            let Ok(file) = File::open(paths.state().join(generation).join(LOCK)) else { continue };
            match fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
                Err(Errno::AGAIN | Errno::ACCESS) => return Ok(None),
                _ => held.push(file),
            }
        }
        Ok(Some(MemberLock { _files: held }))
    }
}

/// Whether another process uses the data: a member of this server or of etcd, an import, or `etcdutl`.
/// Files that cannot be opened count as unlocked. The caller must not have the data open.
pub fn is_locked(paths: &DataPaths) -> bool {
    let is_held = |path| {
        File::open(path).is_ok_and(|it| matches!(it.try_lock(), Err(TryLockError::WouldBlock)))
    };
    is_held(paths.member())
        || is_held(paths.etcd_database())
        || matches!(MemberLock::try_take(paths), Ok(None))
}
