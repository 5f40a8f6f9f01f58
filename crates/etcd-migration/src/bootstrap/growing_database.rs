//! An etcd database that follows a state, so that a cut-over writes only the last changes.

use std::fs::File;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use etcd_apply::Buckets;
use etcd_bolt::GrowingFile;
use etcd_storage::{Storage, Table};

use crate::Error;

/// The database of a state to whose revisions rows are only appended.
#[derive(Debug)]
pub(super) struct GrowingDatabase {
    path: PathBuf,
    file: GrowingFile,
    /// The first key that the file may lack.
    next_key: Vec<u8>,
}

impl GrowingDatabase {
    pub(super) fn create(path: &Path) -> Result<GrowingDatabase, Error> {
        let file = File::create_new(path).map_err(Error::io(path))?;
        let file = GrowingFile::new(file, Table::Key.name().as_bytes());
        let (file, path) = (file.map_err(Error::bolt(path))?, path.to_owned());
        Ok(GrowingDatabase { path, file, next_key: Vec::new() })
    }

    /// Appends the new revisions of the state, and syncs them.
    pub(super) fn catch_up(&mut self, storage: &Storage) -> Result<(), Error> {
        self.append(storage)?;
        self.file.sync().map_err(Error::bolt(&self.path))
    }

    /// Adds the rest of the state, and returns the path of the synced file.
    pub(super) fn finish(mut self, storage: &Storage) -> Result<PathBuf, Error> {
        self.append(storage)?;
        let GrowingDatabase { path, file, .. } = self;
        let written = storage.with_view(|it| file.finish(|to| Buckets::write_without_keys(it, to)));
        written.map_err(Error::state(&path))?;
        Ok(path)
    }

    fn append(&mut self, storage: &Storage) -> Result<(), Error> {
        let (first, mut result) = (self.next_key.clone(), Ok(()));
        storage.scan(Table::Key, &first[..]..&[], |key, value| {
            key.clone_into(&mut self.next_key);
            self.next_key.push(0);
            result = self.file.pair(key, value);
            if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        result.map_err(Error::bolt(&self.path))
    }
}
