//! Defragments the database of a stopped member.

use std::path::PathBuf;
use std::time::Duration;

use etcd_storage::Storage;

use crate::database::{Database, Lock};
use crate::tools::replace::replace;
use crate::tools::rewrite::{Edits, Rewrite};
use crate::tools::source::State;
use crate::{DataPaths, Error};

/// The database of a stopped member of etcd or of this server, opened for defragmentation.
pub struct Defragmentation {
    /// The etcd database file, or the directory of this server's state.
    pub path: PathBuf,
    /// The size before the defragmentation.
    pub size: DatabaseSize,
    backend: Backend,
}

/// The size of a database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DatabaseSize {
    /// The total size.
    pub bytes: u64,
    /// The size that the database would have after a defragmentation.
    pub bytes_in_use: u64,
}

enum Backend {
    Etcd(Rewrite),
    State(State),
}

impl Defragmentation {
    /// Opens the database. Waits up to `lock_timeout` for a running member to release its lock, or
    /// forever with `None`.
    ///
    /// # Errors
    /// The data are missing, corrupt, or still locked.
    pub fn open(
        paths: &DataPaths,
        lock_timeout: Option<Duration>,
    ) -> Result<Defragmentation, Error> {
        if paths.state().is_dir() {
            let state = State::open(paths, lock_timeout)?;
            let (path, size) = (paths.state(), DatabaseSize::of(&state.storage));
            return Ok(Defragmentation { path, size, backend: Backend::State(state) });
        }
        let path = paths.etcd_database();
        let database = Database::open_with_timeout(&path, Lock::Exclusive, lock_timeout)?;
        let bytes = database.byte_size();
        let rewrite = Rewrite::new(database, Edits::default());
        let size = DatabaseSize { bytes, bytes_in_use: rewrite.measure()? };
        Ok(Defragmentation { path, size, backend: Backend::Etcd(rewrite) })
    }

    /// Rewrites the database. The new one replaces the old one atomically once it is complete.
    ///
    /// # Errors
    /// The disk has no space for both, or another I/O error occurs. The old database remains.
    pub fn run(self) -> Result<DatabaseSize, Error> {
        match self.backend {
            Backend::Etcd(rewrite) => {
                let bytes = self.size.bytes_in_use;
                replace(rewrite)?;
                Ok(DatabaseSize { bytes, bytes_in_use: bytes })
            }
            Backend::State(State { storage, .. }) => {
                storage.compact()?;
                Ok(DatabaseSize::of(&storage))
            }
        }
    }
}

impl DatabaseSize {
    fn of(storage: &Storage) -> DatabaseSize {
        let sizes = storage.sizes();
        DatabaseSize { bytes: sizes.total, bytes_in_use: sizes.in_use }
    }
}
