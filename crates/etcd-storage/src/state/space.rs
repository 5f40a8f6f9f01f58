//! The disk space that a state has, and keeps in reserve.

use std::path::Path;
use std::sync::atomic::Ordering;

use etcd_disk::ReserveFile;

use crate::{Disk, Error, Storage, StorageInternals};

/// For [`Log::use_reserve_of`](crate::Log::use_reserve_of).
impl From<&Storage> for ReserveFile {
    fn from(storage: &Storage) -> ReserveFile {
        ReserveFile::beside(&storage.generation().path)
    }
}

impl StorageInternals<'_> {
    /// The disk of `directory`. What the [reserve](StorageInternals::adjust_reserve) holds of it counts as free.
    /// May block.
    ///
    /// # Errors
    /// `Io` if the file system does not answer.
    pub fn disk(&self, directory: &Path) -> Result<Disk, Error> {
        ReserveFile::from(self.0).disk(directory)
    }

    /// Resizes the reserve file. On a disk that is filling up, it holds up to 96 MiB for the state,
    /// so that other programs cannot take them. Call this whenever you measure the free space. May
    /// block.
    pub fn adjust_reserve(&self) {
        let generation = self.generation();
        // The reserve must not take back the space that a running flush has freed for itself.
        if generation.is_writable
            && !generation.is_flushing()
            && let Err(error) = ReserveFile::from(self.0).adjust()
        {
            tracing::debug!(%error, "could not adjust the reserve of disk space");
        }
    }

    /// Sets whether the member refuses puts for lack of space. Then rewrites leave no room for them.
    pub fn set_refuses_puts(&self, refuses_puts: bool) {
        self.generation().refuses_puts.store(refuses_puts, Ordering::Relaxed);
    }

    /// The disk space that rewrites use temporarily: the file that is being written, and replaced
    /// files that are still read. May block.
    pub fn borrowed_bytes(&self) -> u64 {
        self.generation().borrowed_bytes()
    }
}
