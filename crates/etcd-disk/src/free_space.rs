//! Checks that the disk has room for a write.

use std::path::Path;

use crate::Error;
use crate::disk::Disk;
use crate::reserve_file::ReserveFile;
use crate::spare_inodes::{self, SpareInodes};

/// Bytes that must stay free beside a write, for the small files of RocksDB.
pub const FREE_BYTES_MIN: u64 = 4 << 20;
/// With less free space, files that are no longer needed are removed at once, and rewrites begin sooner.
pub const SHORT_BYTES: u64 = 192 << 20;

/// How much of the disk a write must leave free.
#[derive(Debug, Clone, Copy)]
pub enum Reserve {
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

/// The disk of a generation or a checkpoint. The reserve file counts as free.
pub fn disk(directory: &Path) -> Result<Disk, Error> {
    ReserveFile::beside(directory).disk(directory)
}

/// Whether an optional write fits without using the reserve file or spare inodes.
pub fn has_spare(directory: &Path, bytes: u64) -> Result<bool, Error> {
    Ok(Disk::measure(directory)?.free >= bytes + FREE_BYTES_MIN
        && !spare_inodes::are_short(directory))
}

/// Fails with `NoSpace` unless the disk of `directory` has room for `bytes` and the reserve. Takes the
/// bytes from the reserve file if need be. Only a write without a reserve gets spare inodes.
pub fn check(directory: &Path, bytes: u64, reserve: Reserve) -> Result<(), Error> {
    let no_space = || Error::NoSpace { path: directory.display().to_string() };
    match reserve {
        Reserve::None => SpareInodes::beside(directory).make_room(directory),
        Reserve::Small | Reserve::Large if spare_inodes::are_short(directory) => {
            return Err(no_space());
        }
        Reserve::Small | Reserve::Large => {}
    }
    let Disk { free, size } = Disk::measure(directory)?;
    let needed = bytes + reserve.bytes(size);
    let fits = free >= needed
        || disk(directory)?.free >= needed
            && ReserveFile::beside(directory).make_room(directory, bytes);
    if fits { Ok(()) } else { Err(no_space()) }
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
