//! Opens the input of an `etcdutl` command: a database file, or a data directory of either server.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcd_apply::{Applier, Views};
use etcd_raft::Applied;
use etcd_storage::{Log, LogOptions, Storage, StorageOptions, Table};
use tempfile::TempDir;

use crate::database::{Database, Lock, wait_for_lock};
use crate::directory::member_lock::MemberLock;
use crate::export::etcd_member::write_database;
use crate::export::working_copy;
use crate::{DataPaths, Error, files};

/// An etcd database, or this server's state.
pub(crate) enum Source {
    Etcd(Database),
    State(State),
}

/// The state of a stopped member of this server.
pub(crate) struct State {
    pub(crate) views: Views,
    pub(crate) storage: Storage,
    path: PathBuf,
    // These are dropped last, when the files are closed.
    _owner: Option<OwnerGuard>,
    _lock: Option<MemberLock>,
    _copy: Option<TempDir>,
}

/// A guard that gives all files in a directory the directory's owner when it is dropped.
///
/// Writing to a state creates files in it. Without this guard, a member that runs as another user
/// could not open its state after root has changed it.
struct OwnerGuard {
    directory: PathBuf,
}

impl Source {
    /// Opens a snapshot, an etcd database, or the data directory of a stopped member.
    ///
    /// # Errors
    /// The path is none of these, is corrupt, or is still locked after `lock_timeout`.
    pub(crate) fn open(path: &Path, lock_timeout: Option<Duration>) -> Result<Source, Error> {
        let metadata = fs::metadata(path).map_err(Error::io(path))?;
        if !metadata.is_dir() {
            return Database::open_with_timeout(path, Lock::Shared, lock_timeout).map(Source::Etcd);
        }
        let paths = DataPaths { data_dir: path.to_owned(), wal_dir: None };
        if paths.state().is_dir() {
            return State::open_to_read(&paths, lock_timeout).map(Source::State);
        }
        let database = paths.etcd_database();
        if !paths.has_etcd_database()? {
            let reason = "it is neither a snapshot nor the data directory of a member";
            return Err(Error::data(path, reason));
        }
        Database::open_with_timeout(&database, Lock::Shared, lock_timeout).map(Source::Etcd)
    }

    /// Returns the data as an etcd database. This server's state is converted.
    ///
    /// # Errors
    /// The state cannot be read, or its disk has no space for a copy.
    pub(crate) fn into_database(self) -> Result<Database, Error> {
        match self {
            Source::Etcd(database) => Ok(database),
            Source::State(state) => state.to_database(),
        }
    }
}

impl State {
    /// Opens this server's state as soon as no running member uses it.
    pub(crate) fn open(paths: &DataPaths, lock_timeout: Option<Duration>) -> Result<State, Error> {
        crate::check_format(&paths.member())?;
        let path = paths.state();
        let storage = wait_for_lock(&path, lock_timeout, || {
            match Storage::open(&path, StorageOptions::default()) {
                Err(etcd_storage::Error::InUse { .. }) => Ok(None),
                opened => Ok(Some(opened?)),
            }
        })?;
        let owner = OwnerGuard { directory: path.clone() };
        let (_, views) = Applier::open(storage.clone()).map_err(Error::state(&path))?;
        Ok(State { views, storage, path, _owner: Some(owner), _lock: None, _copy: None })
    }

    /// Like [`State::open`], but changes no file, and has the changes that are only in the log. For those it makes a
    /// temporary copy of the state.
    fn open_to_read(paths: &DataPaths, lock_timeout: Option<Duration>) -> Result<State, Error> {
        let (path, lock) = (paths.state(), MemberLock::take(paths, lock_timeout)?);
        let storage = Storage::open_to_read(&path, StorageOptions::default())?;
        let mut storage = storage.ok_or_else(|| Error::data(&path, "it holds no data"))?;
        let copy = TempDir::new().map_err(Error::io(&std::env::temp_dir()))?;
        let [state_copy, log_copy] = ["state", "log"].map(|name| copy.path().join(name));
        working_copy::copy_log(paths, &log_copy)?;
        let log = Log::open(&log_copy, &LogOptions { sync: false }).map_err(|error| {
            let text = error.to_string();
            Error::data(&paths.log(), text.replace(&*log_copy.to_string_lossy(), "the log"))
        })?;
        let is_behind = log.indexes().end > Applied::load(&storage)?.position.index;
        // The applier writes this row if it is missing, as in a state that was never flushed.
        if is_behind || storage.get(Table::Auth, b"authRevision")?.is_none() {
            working_copy::copy(&path, &state_copy)?;
            storage = Storage::open(&state_copy, StorageOptions::default())?;
        }
        let (mut applier, views) = Applier::open(storage.clone()).map_err(Error::state(&path))?;
        if is_behind {
            etcd_raft::replay_committed(&log, &mut applier)?;
            // The only voter commits its whole log at its start.
            if Applied::load(&storage)?.membership.voters().count() <= 1 {
                etcd_raft::replay(&log, &mut applier)?;
            }
        }
        Ok(State { views, storage, path, _owner: None, _lock: Some(lock), _copy: Some(copy) })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Writes the state to an anonymous temporary file, on the same disk if that is writable.
    fn to_database(&self) -> Result<Database, Error> {
        let path = self.path();
        let file = tempfile::tempfile_in(path).or_else(|_| tempfile::tempfile());
        let file = file.map_err(Error::io(path))?;
        write_database(&self.views, &file, path)?;
        Database::of(path, file)
    }
}

impl Drop for OwnerGuard {
    fn drop(&mut self) {
        // The member reports a file that it cannot open.
        let _ = files::copy_owner(&self.directory, &self.directory);
    }
}
