//! Checks that the disk has room for a write.

use std::path::Path;

use crate::Error;

/// With less free space than this, a member must refuse writes that make its state grow. The rest is
/// for deletions, flushes and rewrites.
pub const WRITE_RESERVE_BYTES: u64 = 48 << 20;

/// How much of the disk a write must leave free.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Reserve {
    /// For a write that frees more than it takes.
    None,
    /// Enough that other writes do not fail.
    Small,
    /// Enough that a leader goes on accepting puts.
    Large,
}

impl Reserve {
    fn bytes(self, disk_bytes: u64) -> u64 {
        const SMALL: u64 = 64 << 20;
        match self {
            Reserve::None => 0,
            Reserve::Small => SMALL,
            Reserve::Large => (disk_bytes / 8).clamp(SMALL, 2 << 30),
        }
    }
}

/// The free bytes on the disk of `directory`; the maximum if its file system reports no size.
pub(crate) fn bytes(directory: &Path) -> Result<u64, Error> {
    measure(directory).map(|[free, _]| free)
}

fn measure(directory: &Path) -> Result<[u64; 2], Error> {
    let disk =
        rustix::fs::statvfs(directory).map_err(|error| Error::from_io(directory, &error.into()))?;
    let [free, size] = [disk.f_bavail, disk.f_blocks].map(|it| it.saturating_mul(disk.f_frsize));
    Ok([if size == 0 { u64::MAX } else { free }, size])
}

/// Fails with `NoSpace` unless the disk of `directory` has room for `bytes` and the reserve.
pub(crate) fn check(directory: &Path, bytes: u64, reserve: Reserve) -> Result<(), Error> {
    let [free, size] = measure(directory)?;
    if free < bytes + reserve.bytes(size) {
        return Err(Error::NoSpace { path: directory.display().to_string() });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_large_reserve_grows_with_the_disk_within_bounds() {
        let reserves = [160 << 20, 8 << 30, 1 << 40].map(|disk| Reserve::Large.bytes(disk));
        assert_eq!(reserves, [64 << 20, 1 << 30, 2 << 30]);
    }
}
