//! Keeps inodes from other programs, so that a member goes on writing on a disk that has none left.
//!
//! Each spare inode is an empty file, which is removed when the member needs a new file.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use crate::unnamed_file::unnamed_file;

/// The directory of the empty files.
pub const SPARE_INODES: &str = "spare-inodes";

/// The most spare inodes in one directory. They last for more writes than fit into the files that
/// etcd has allocated in advance.
const SPARES_MAX: u64 = 64;
/// One directory takes at most one in this many inodes of its disk.
const INODES_PER_SPARE: u64 = 8;
/// Spare inodes are taken only while fewer than this are free. Using up so many takes seconds.
const AMPLE: u64 = 100_000;
/// With fewer free inodes, no optional file is written.
const SHORT: u64 = 32;
/// The most files that RocksDB creates for a flush or a start.
const FLUSH_FILES: u64 = 8;

/// Whether a disk has inodes for new files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Inodes {
    /// The spare inodes are nearly used up too. A member must refuse writes that make its state grow.
    Exhausted,
    /// Only necessary files are written, with spare inodes if need be.
    Short,
    /// There are no restrictions.
    Enough,
}

impl Inodes {
    /// Measures the disk of `directory`, which is that of a state or of a log. While the disk runs out
    /// of inodes, this sets some aside there. Call it whenever you measure the free space. May block.
    pub fn measure_and_reserve(directory: &Path) -> Inodes {
        let free = free_inodes(directory);
        if free >= AMPLE {
            return Inodes::Enough;
        }
        let spares = SpareInodes::within(directory);
        // The spare inodes must not cause the shortage themselves.
        let total = rustix::fs::statvfs(directory).map_or(0, |stats| stats.f_files);
        let wanted = (total / INODES_PER_SPARE).min(SPARES_MAX);
        let missing = wanted.saturating_sub(spares.files().count() as u64);
        if let Err(error) = spares.add(missing.min(free.saturating_sub(2 * SHORT))) {
            tracing::debug!(%error, "could not set inodes aside");
        }
        if free >= SHORT {
            Inodes::Enough
        } else if free + spares.files().count() as u64 >= 2 * FLUSH_FILES {
            Inodes::Short
        } else {
            Inodes::Exhausted
        }
    }
}

/// The spare inodes of one state or log.
#[derive(Debug)]
pub struct SpareInodes {
    path: PathBuf,
}

impl SpareInodes {
    /// Those of the state or the log in `directory`.
    pub fn within(directory: &Path) -> SpareInodes {
        SpareInodes { path: directory.join(SPARE_INODES) }
    }

    /// Those for a generation or a checkpoint.
    pub fn beside(directory: &Path) -> SpareInodes {
        SpareInodes { path: directory.with_file_name(SPARE_INODES) }
    }

    /// Calls `create`, and again with a spare inode for as long as it finds no room.
    pub fn create<T>(&self, mut create: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match create() {
                Err(error) if is_no_room(&error) && self.release(1) => {}
                created => return created,
            }
        }
    }

    /// Frees inodes for the files of RocksDB, which cannot try again.
    pub(crate) fn make_room(&self, directory: &Path) {
        let missing = FLUSH_FILES.saturating_sub(free_inodes(directory));
        if missing > 0 {
            self.release(missing);
        }
    }

    /// Frees up to `count` inodes. Returns whether it has freed any.
    fn release(&self, count: u64) -> bool {
        let removed = self.files().filter(|file| fs::remove_file(file).is_ok());
        removed.take(count as usize).count() > 0
    }

    /// Takes up to `count` more inodes.
    fn add(&self, count: u64) -> io::Result<()> {
        if count == 0 {
            return Ok(());
        }
        if !self.path.is_dir() {
            DirBuilder::new().mode(0o700).create(&self.path)?;
        }
        let paths = (0..SPARES_MAX).map(|number| self.path.join(number.to_string()));
        for path in paths.filter(|path| !path.exists()).take(count as usize) {
            File::options().write(true).create_new(true).mode(0o600).open(path)?;
        }
        Ok(())
    }

    fn files(&self) -> impl Iterator<Item = PathBuf> {
        fs::read_dir(&self.path).into_iter().flatten().flatten().map(|entry| entry.path())
    }
}

/// Whether the disk of `directory` has too few inodes for an optional file.
pub(crate) fn are_short(directory: &Path) -> bool {
    free_inodes(directory) < SHORT
}

/// Some file systems have no limit, or do not report it. So "none" counts only if no file can be created.
fn free_inodes(directory: &Path) -> u64 {
    let stats = rustix::fs::statvfs(directory).ok().filter(|stats| stats.f_files > 0);
    match stats.map(|stats| stats.f_favail) {
        Some(0) if unnamed_file(directory).is_err_and(|error| is_no_room(&error)) => 0,
        Some(0) | None => u64::MAX,
        Some(free) => free,
    }
}

fn is_no_room(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
