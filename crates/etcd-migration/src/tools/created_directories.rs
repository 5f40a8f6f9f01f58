//! The directories that a restore has created, and removes again if it fails.

use std::fs::{self, DirBuilder};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use crate::Error;
use crate::files::{self, parent, sync};

/// Dropping it removes the directories.
#[derive(Debug, Default)]
pub(super) struct CreatedDirectories {
    /// Each comes after its parent. Other processes may put files there, such as the restore of another member.
    created: Vec<PathBuf>,
    /// All in these is this restore's.
    owned: Vec<PathBuf>,
}

impl CreatedDirectories {
    /// Creates a directory and its missing parents. They are removed only if they are empty.
    pub(super) fn create(&mut self, directory: &Path) -> Result<(), Error> {
        let missing =
            directory.ancestors().take_while(|it| !it.as_os_str().is_empty() && !it.exists());
        for directory in missing.collect::<Vec<_>>().into_iter().rev() {
            match DirBuilder::new().mode(0o700).create(directory) {
                Ok(()) => self.created.push(directory.to_owned()),
                Err(error) if error.kind() == ErrorKind::AlreadyExists && directory.is_dir() => {}
                Err(error) => return Err(Error::io(directory)(error)),
            }
            sync(parent(directory))?;
        }
        Ok(())
    }

    /// Adds a directory that is removed with its contents.
    pub(super) fn own(&mut self, directory: PathBuf) {
        self.owned.push(directory);
    }

    /// Gives the directories the owner of `model`, each after its contents.
    pub(super) fn copy_owner(&self, model: &Path) -> Result<(), Error> {
        self.owned.iter().rev().try_for_each(|it| files::copy_owner(model, it))?;
        let is_owned = |path: &Path| self.owned.iter().any(|it| path.starts_with(it));
        let mut others = self.created.iter().rev().filter(|it| !is_owned(it));
        others.try_for_each(|it| files::copy_owner_without_contents(model, it))
    }

    /// Removes nothing from now on.
    pub(super) fn keep(&mut self) {
        self.created.clear();
        self.owned.clear();
    }
}

impl Drop for CreatedDirectories {
    /// The cleanup is best effort: the original error is reported.
    fn drop(&mut self) {
        for directory in &self.owned {
            let _ = fs::remove_dir_all(directory);
        }
        for directory in self.created.iter().rev() {
            let _ = fs::remove_dir(directory);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_restore_removes_only_what_it_has_written() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        let mut directories = CreatedDirectories::default();
        directories.own(path("new/main/unfinished"));
        directories.create(&path("new/main/unfinished/snap")).unwrap();
        fs::write(path("new/main/unfinished/snap/db"), "").unwrap();
        fs::create_dir(path("new/events")).unwrap();
        drop(directories);
        assert_eq!(["new/main", "new/events"].map(|name| path(name).exists()), [false, true]);
    }

    /// `..` stands in for another process that creates a directory after it was found missing.
    #[test]
    fn a_directory_may_appear_meanwhile() {
        let root = tempfile::tempdir().unwrap();
        let mut directories = CreatedDirectories::default();
        directories.create(&root.path().join("new/../new/main")).unwrap();
        assert!(root.path().join("new/main").is_dir());
    }
}
