//! The free space of a disk, and the limits that follow from its size.

use std::path::Path;

use crate::Error;
use crate::reserved_blocks::free_blocks;

/// The free space and the size of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Disk {
    /// The bytes that this process can still write.
    pub free: u64,
    /// Its size in bytes.
    pub size: u64,
}

impl Disk {
    /// Stands in for a file system that reports no size.
    const UNLIMITED: Disk = Disk { free: u64::MAX / 2, size: u64::MAX / 2 };

    /// A disk with these bytes.
    pub fn new(free: u64, size: u64) -> Disk {
        Disk { free, size }
    }

    /// Measures the disk of `directory`. Blocks that the file system reserves count as free if this
    /// process may use them. May block.
    ///
    /// # Errors
    /// `Io` if the file system does not answer.
    pub fn measure(directory: &Path) -> Result<Disk, Error> {
        let stats = rustix::fs::statvfs(directory);
        let stats = stats.map_err(|error| Error::from_io(directory, &error.into()))?;
        let bytes = |blocks: u64| blocks.saturating_mul(stats.f_frsize).min(Disk::UNLIMITED.size);
        let disk = Disk::new(bytes(free_blocks(directory, &stats)), bytes(stats.f_blocks));
        Ok(if disk.size == 0 { Disk::UNLIMITED } else { disk })
    }

    /// With fewer free bytes, a member must refuse writes that make its state grow. The rest is for
    /// deletions, flushes and the rewrite of one file.
    pub fn low_bytes(self) -> u64 {
        ((20 << 20) + u64::from(self.file_bytes())).clamp(24 << 20, 48 << 20)
    }

    /// With fewer free bytes, the next segment of the raft log and a flush may not fit.
    pub fn full_bytes(self) -> u64 {
        (self.low_bytes() / 2).max(18 << 20)
    }

    /// The length at which a revision file is closed. A rewrite needs as much room, so the files on a
    /// small disk are small.
    pub fn file_bytes(self) -> u32 {
        (self.size / 32).clamp(2 << 20, 32 << 20) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limits_shrink_only_on_small_disks() {
        for (size_mib, limits_mib) in
            [(50, [24, 18, 2]), (512, [36, 18, 16]), (1024, [48, 24, 32]), (1 << 20, [48, 24, 32])]
        {
            let disk = Disk::new(0, size_mib << 20);
            let limits = [disk.low_bytes(), disk.full_bytes(), disk.file_bytes().into()];
            assert_eq!(limits.map(|bytes| bytes >> 20), limits_mib, "{size_mib} MiB");
        }
    }
}
