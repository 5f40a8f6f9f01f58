//! Locks and manages the output directory.

use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use etcd_migration::Bootstrap;

use crate::Error;

/// The subdirectory of an incomplete copy.
const UNFINISHED: &str = "follow.tmp";
/// The subdirectory of the checkpoint that is verified after the cut-over.
const CHECKPOINT: &str = "verify.tmp";
/// A temporary file in the directory of an unfinished copy.
const SCRATCH: &str = "scratch";

/// The output directory. It stays locked until this is dropped.
#[derive(Debug)]
pub(crate) struct OutputDir {
    path: PathBuf,
    wal_dir: Option<PathBuf>,
    _lock: File,
}

impl OutputDir {
    /// Creates the directory, or takes one that holds nothing but what an interrupted copy left.
    /// The same must hold for `wal_dir`, which is not created.
    pub(crate) fn lock(path: &Path, wal_dir: Option<&Path>) -> Result<OutputDir, Error> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
        created.map_err(Error::io(path))?;
        let lock = File::open(path).map_err(Error::io(path))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                let reason = "another process copies to it: give another --data-dir";
                return Err(Error::Options(format!("{}: {reason}", path.display())));
            }
            Err(TryLockError::Error(error)) => return Err(Error::io(path)(error)),
        }
        for entry in fs::read_dir(path).map_err(Error::io(path))? {
            let name = entry.map_err(Error::io(path))?.file_name();
            if name != UNFINISHED && name != CHECKPOINT && !is_reserved(&path.join(&name)) {
                let found = path.join(name);
                let reason = "it is in the way: give an empty --data-dir";
                return Err(Error::Options(format!("{}: {reason}", found.display())));
            }
        }
        let output_dir =
            OutputDir { path: path.to_owned(), wal_dir: wal_dir.map(Path::to_owned), _lock: lock };
        output_dir.clear()?;
        wal_dir.map_or(Ok(()), check_wal_dir)?;
        Ok(output_dir)
    }

    /// The directory in which the copy is built.
    pub(crate) fn unfinished(&self) -> PathBuf {
        self.path.join(UNFINISHED)
    }

    /// Empties the directory of the copy, and returns the path for a temporary file in it.
    pub(crate) fn prepare_scratch_file(&self) -> Result<PathBuf, Error> {
        self.clear()?;
        let directory = self.unfinished();
        let created = DirBuilder::new().mode(0o700).create(&directory);
        created.map_err(Error::io(&directory))?;
        Ok(directory.join(SCRATCH))
    }

    /// The directory of the checkpoint that is verified after the cut-over.
    pub(crate) fn checkpoint_dir(&self) -> PathBuf {
        self.path.join(CHECKPOINT)
    }

    /// Removes the incomplete copy, its log and the checkpoint.
    pub(crate) fn clear(&self) -> Result<(), Error> {
        if let Some(wal_dir) = &self.wal_dir
            && self.path.join("member").is_file()
        {
            Bootstrap::take_log_back(&self.unfinished(), wal_dir)?;
        }
        for directory in [self.unfinished(), self.checkpoint_dir()] {
            match fs::remove_dir_all(&directory) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(Error::io(&directory)(error));
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Whether an entry belongs to a data directory that was reserved and never completed, or is one.
fn is_reserved(path: &Path) -> bool {
    let is_own = path.ends_with("member") || path.ends_with("member.tmp");
    if is_own { path.with_file_name("member") } else { path.join("member") }.is_file()
}

/// Fails unless the log can go there.
fn check_wal_dir(path: &Path) -> Result<(), Error> {
    let entries = match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(Error::io(path))?,
    };
    match entries.flatten().all(|entry| entry.file_name() == "lost+found") {
        true => Ok(()),
        false => Err(Error::Options(format!("{}: give an empty --wal-dir", path.display()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_leftovers_of_an_interrupted_copy_are_removed() {
        let temp_dir = tempfile::tempdir().expect("a temporary directory");
        let path = temp_dir.path().join("new");
        let output_dir = OutputDir::lock(&path, None).expect("a new directory");
        assert!(OutputDir::lock(&path, None).is_err(), "it is locked");
        fs::create_dir(output_dir.unfinished()).expect("a directory");
        drop(output_dir);
        let output_dir = OutputDir::lock(&path, None).expect("only a copy was begun there");
        assert!(!output_dir.unfinished().exists());
        drop(output_dir);
        fs::create_dir(path.join("member")).expect("a directory");
        let error = OutputDir::lock(&path, None).expect_err("there are data").to_string();
        assert!(error.contains("new/member: it is in the way"), "{error}");
        assert!(path.join("member").exists());
    }
}
