//! The directories of the state's generations, and the pointer file that names the current one.
//!
//! A snapshot is installed as a new generation. Replacing the pointer file swaps the state
//! atomically.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use etcd_disk::{RESERVE_FILE, SPARE_INODES};

use crate::Error;

/// The pointer file. It is replaced by a rename, so it is never half-written.
const POINTER: &str = "generation";

/// The numbered directories of one state.
#[derive(Debug, Clone)]
pub(crate) struct Generations {
    root: PathBuf,
}

impl Generations {
    /// Opens `root`, or creates it if it is missing.
    pub(crate) fn open(root: &Path) -> Result<Generations, Error> {
        fs::create_dir_all(root).map_err(|error| Error::from_io(root, &error))?;
        Ok(Generations { root: root.to_owned() })
    }

    /// The number of the current generation; `None` if there is no state yet.
    ///
    /// # Errors
    /// `Foreign` if the directory has other contents and no pointer file, `Damaged` if the pointer
    /// file holds no number or names a missing directory.
    pub(crate) fn current(&self) -> Result<Option<u64>, Error> {
        let pointer = self.root.join(POINTER);
        match fs::read_to_string(&pointer) {
            Ok(text) => {
                let number = text.trim().parse().map_err(|_| {
                    Error::damaged(
                        &pointer,
                        format!("{:?} is not a generation number", text.trim()),
                    )
                })?;
                if !self.path(number).is_dir() {
                    let reason = format!("it names generation {number}, which is missing");
                    return Err(Error::damaged(&pointer, reason));
                }
                Ok(Some(number))
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                self.reject_foreign_files()?;
                Ok(None)
            }
            Err(error) => Err(Error::from_io(&pointer, &error)),
        }
    }

    /// The directory of the state.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The directory of a generation.
    pub(crate) fn path(&self, number: u64) -> PathBuf {
        self.root.join(format!("{number:08}"))
    }

    /// Makes `number` the current generation, durably.
    pub(crate) fn point_to(&self, number: u64) -> Result<(), Error> {
        let next = self.root.join("generation.next");
        let write = || -> std::io::Result<()> {
            let mut file = fs::File::create(&next)?;
            writeln!(file, "{number}")?;
            file.sync_all()?;
            fs::rename(&next, self.root.join(POINTER))?;
            fs::File::open(&self.root)?.sync_all()
        };
        write().map_err(|error| Error::from_io(&next, &error))
    }

    /// Removes every generation but `number`. An interrupted install leaves others behind.
    pub(crate) fn remove_others(&self, number: u64) {
        let keep = self.path(number);
        for entry in fs::read_dir(&self.root).into_iter().flatten().flatten() {
            let path = entry.path();
            if path.is_dir() && path != keep && entry.file_name() != SPARE_INODES {
                let removed = fs::remove_dir_all(&path);
                tracing::info!(path = %path.display(), ok = removed.is_ok(), "removed old state");
            }
        }
    }

    /// Fails if the directory holds anything but the first generation. An interrupted first start
    /// leaves that generation without a pointer file.
    fn reject_foreign_files(&self) -> Result<(), Error> {
        let first = self.path(1);
        let entries =
            fs::read_dir(&self.root).map_err(|error| Error::from_io(&self.root, &error))?;
        for entry in entries.flatten() {
            let is_own =
                ["generation.next", RESERVE_FILE, SPARE_INODES].map(|it| entry.file_name() == it);
            if entry.path() != first && !is_own.contains(&true) {
                let reason = format!("found {:?}", entry.file_name());
                return Err(Error::foreign(&self.root, reason));
            }
        }
        Ok(())
    }
}
