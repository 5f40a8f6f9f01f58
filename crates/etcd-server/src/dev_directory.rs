//! The temporary directory of `--dev`.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use tempfile::NamedTempFile;

const PREFIX: &str = "etcd-dev-";

/// A private directory that is removed when it is dropped, or by the next run if this one is killed.
pub(crate) struct DevDirectory {
    path: PathBuf,
    /// Invariant: it is locked.
    _lock: File,
}

impl DevDirectory {
    /// Removes the directories that killed runs have left in `parent`, and creates a new one there.
    pub(crate) fn create(parent: &Path) -> io::Result<DevDirectory> {
        let entries = fs::read_dir(parent).into_iter().flatten().flatten();
        entries.filter_map(|entry| DevDirectory::abandoned(&entry)).for_each(drop);
        let directory = tempfile::Builder::new()
            .prefix(PREFIX)
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)?;
        // The file gets its name once it is locked, so that no other run finds it free.
        let lock = NamedTempFile::new_in(&directory)?;
        lock.as_file().lock()?;
        let lock = lock.persist(lock_file(directory.path()))?;
        Ok(DevDirectory { path: directory.keep(), _lock: lock })
    }

    pub(crate) fn data_dir(&self) -> PathBuf {
        self.path.join("data")
    }

    /// Takes over an entry if it is a directory of this user, with a free lock.
    fn abandoned(entry: &fs::DirEntry) -> Option<DevDirectory> {
        entry.file_name().to_str()?.strip_prefix(PREFIX)?;
        // This follows no link.
        entry.metadata().ok().filter(|it| it.is_dir() && it.uid() == geteuid().as_raw())?;
        let lock = File::options().write(true).open(lock_file(&entry.path())).ok()?;
        lock.try_lock().ok()?;
        Some(DevDirectory { path: entry.path(), _lock: lock })
    }
}

impl Drop for DevDirectory {
    fn drop(&mut self) {
        // The lock file goes last, so that the next run finishes a removal that fails or is cut short.
        let data = self.data_dir();
        if fs::remove_dir_all(&data).is_ok() || !data.exists() {
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// It has the name of its directory, so that a copy or a renamed directory is kept.
fn lock_file(directory: &Path) -> PathBuf {
    directory.join(directory.file_name().unwrap_or_default()).with_added_extension("lock")
}
