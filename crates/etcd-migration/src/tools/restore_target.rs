//! The data directory that a restore writes to.
//!
//! A failed restore removes its unfinished files, but no directory that another restore may be about
//! to use. Its guard stays too, since a server would found an empty cluster without it.

use std::fs::{DirBuilder, File, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use crate::Error;
use crate::directory::guard::{self, UNFINISHED};
use crate::files::{self, parent, sync};

/// A data directory that is locked against other restores. Dropping it removes the unfinished files.
#[derive(Debug)]
pub(super) struct RestoreTarget {
    data_dir: PathBuf,
    /// The directories that were missing, each after its parent.
    created: Vec<PathBuf>,
    /// The owner of this path gets the new files.
    model: Option<PathBuf>,
    _lock: File,
}

impl RestoreTarget {
    /// Creates, locks and guards a data directory, and removes what an interrupted restore left.
    pub(super) fn lock(data_dir: &Path, model: Option<PathBuf>) -> Result<RestoreTarget, Error> {
        let created = create_missing(data_dir)?;
        let lock = File::open(data_dir).map_err(Error::io(data_dir))?;
        // On a file system without locks, a concurrent restore cannot be detected.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(Error::data(data_dir, "another process restores to it"));
        }
        let target = RestoreTarget { data_dir: data_dir.to_owned(), created, model, _lock: lock };
        files::remove(&target.unfinished())?;
        guard::reserve(data_dir)?;
        Ok(target)
    }

    /// The directory that becomes `member`.
    pub(super) fn unfinished(&self) -> PathBuf {
        self.data_dir.join(UNFINISHED)
    }

    /// Returns where to write the WAL, and creates the parent of that.
    pub(super) fn prepare_wal_dir(&mut self, wal_dir: &Path) -> Result<PathBuf, Error> {
        let member = self.data_dir.join("member");
        let member = member.canonicalize().map_err(Error::io(&member))?;
        let prefix = wal_dir.ancestors().find(|it| it.canonicalize().is_ok_and(|it| it == member));
        let wal = match prefix.and_then(|member| wal_dir.strip_prefix(member).ok()) {
            Some(name) => self.unfinished().join(name),
            None => wal_dir.to_owned(),
        };
        self.created.extend(create_missing(parent(&wal))?);
        // Strip a trailing slash: the writer derives the name of a sibling directory from it.
        Ok(wal.components().collect())
    }

    /// Makes the `member` directory appear.
    pub(super) fn commit(mut self, wal: &Path) -> Result<(), Error> {
        let unfinished = self.unfinished();
        if let Some(model) = &self.model {
            files::copy_owner(model, wal)?;
            files::copy_owner(model, &unfinished)?;
        }
        self.chown_created_directories()?;
        sync(&unfinished.join("snap"))?;
        sync(&unfinished)?;
        guard::replace(&self.data_dir.join("member"), &unfinished)?;
        sync(&self.data_dir)
    }

    /// Gives the created directories to their owner, each after its contents.
    fn chown_created_directories(&mut self) -> Result<(), Error> {
        let Some(model) = &self.model else { return Ok(()) };
        self.created
            .drain(..)
            .rev()
            .try_for_each(|it| files::copy_owner_without_contents(model, &it))
    }
}

impl Drop for RestoreTarget {
    /// The cleanup is best effort: the original error is reported.
    fn drop(&mut self) {
        // The next restore will not know that these directories are new.
        let _ = self.chown_created_directories();
        let _ = files::remove(&self.unfinished());
    }
}

/// Creates a directory and its missing parents durably, and returns those that this call has made.
fn create_missing(directory: &Path) -> Result<Vec<PathBuf>, Error> {
    let missing = directory.ancestors().take_while(|it| !it.as_os_str().is_empty() && !it.exists());
    let mut created = Vec::new();
    for directory in missing.collect::<Vec<_>>().into_iter().rev() {
        match DirBuilder::new().mode(0o700).create(directory) {
            Ok(()) => created.push(directory.to_owned()),
            Err(error) if error.kind() == ErrorKind::AlreadyExists && directory.is_dir() => {}
            Err(error) => return Err(Error::io(directory)(error)),
        }
        sync(parent(directory))?;
    }
    Ok(created)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_restore_removes_only_its_unfinished_files() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        let target = RestoreTarget::lock(&path("new/main"), None).unwrap();
        files::create(&target.unfinished().join("snap")).unwrap();
        files::create(&path("new/events")).unwrap();
        drop(target);
        assert_eq!(files::names(&path("new")).unwrap(), ["events", "main"]);
        assert_eq!(files::names(&path("new/main")).unwrap(), ["member"]);
    }

    #[test]
    fn a_second_restore_disturbs_neither_a_running_one_nor_its_result() {
        let root = tempfile::tempdir().unwrap();
        let data_dir = root.path().join("new");
        let first = RestoreTarget::lock(&data_dir, None).unwrap();
        files::create(&first.unfinished().join("snap")).unwrap();
        RestoreTarget::lock(&data_dir, None).unwrap_err();
        first.commit(&data_dir.join("wal")).unwrap();
        RestoreTarget::lock(&data_dir, None).unwrap_err();
        assert!(data_dir.join("member/snap").is_dir());
    }

    /// `..` stands in for another process that creates a directory after it was found missing.
    #[test]
    fn a_directory_may_appear_meanwhile() {
        let root = tempfile::tempdir().unwrap();
        create_missing(&root.path().join("new/../new/main")).unwrap();
        assert!(root.path().join("new/main").is_dir());
    }
}
