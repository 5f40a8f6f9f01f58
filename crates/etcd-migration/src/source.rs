//! Opens the input of an `etcdutl` command: a database file, or a data directory of either server.

use std::fs;
use std::io::{BufWriter, Write as _};
use std::os::unix::fs::{MetadataExt as _, lchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcd_apply::{Applier, Views};
use etcd_storage::{Storage, StorageOptions};

use crate::database::{Database, Lock, wait_for_lock};
use crate::{DataPaths, Error};

/// An etcd database, or this server's state.
pub(crate) enum Source {
    Etcd(Database),
    State(State),
}

/// The state of a stopped member of this server. It lacks changes that are only in the log.
pub(crate) struct State {
    pub(crate) views: Views,
    pub(crate) storage: Storage,
    // Dropped last, when the files are closed.
    owner: OwnerGuard,
}

/// A guard that gives all files in a directory the directory's owner when it is dropped.
///
/// Opening a state creates files in it. Without this guard, a member that runs as another user
/// could not open its state after root has inspected it.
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
            return State::open(&paths, lock_timeout).map(Source::State);
        }
        let database = paths.etcd_snap().join("db");
        if !database.exists() {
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
        let path = paths.state();
        let storage = wait_for_lock(&path, lock_timeout, || {
            match Storage::open(&path, StorageOptions::default()) {
                Err(etcd_storage::Error::InUse { .. }) => Ok(None),
                opened => Ok(Some(opened?)),
            }
        })?;
        let owner = OwnerGuard { directory: path };
        let (_, views) = Applier::open(storage.clone()).map_err(Error::state(&owner.directory))?;
        Ok(State { views, storage, owner })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.owner.directory
    }

    /// Writes the state to an anonymous temporary file on the same disk.
    fn to_database(&self) -> Result<Database, Error> {
        let path = self.path();
        let file = tempfile::tempfile_in(path).map_err(Error::io(path))?;
        let mut sink = BufWriter::with_capacity(1 << 20, file);
        self.views
            .buckets(|buckets| buckets.write(buckets.measure()?, &mut sink))
            .map_err(Error::state(path))?;
        sink.flush().map_err(Error::io(path))?;
        let file = sink.into_inner().expect("it was flushed");
        Database::of(path, file)
    }
}

impl Drop for OwnerGuard {
    fn drop(&mut self) {
        if let Ok(directory) = fs::metadata(&self.directory) {
            // Only root can change the owner, and only root needs to.
            let _ = chown_all(&self.directory, (directory.uid(), directory.gid()));
        }
    }
}

fn chown_all(directory: &Path, owner: (u32, u32)) -> std::io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        if (metadata.uid(), metadata.gid()) != owner {
            lchown(entry.path(), Some(owner.0), Some(owner.1))?;
        }
        if metadata.is_dir() {
            chown_all(&entry.path(), owner)?;
        }
    }
    Ok(())
}
