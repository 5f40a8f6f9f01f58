//! Keeps disk space from other programs, so that a member can clean up on a disk that they have filled.
//!
//! The file is allocated and never written. Where the file system cannot do that, there is no reserve.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate};

use crate::Error;
use crate::disk::Disk;

/// The name of the reserve file in the directory of a state. It holds no data.
pub const RESERVE_FILE: &str = "etcd-reserve";

/// The maximum size of the reserve file. Even with one segment of the raft log, this is less than
/// etcd preallocates for its WAL.
const HELD_BYTES_MAX: u64 = 96 << 20;
/// The reserve file grows only while the disk has less free space than this. Filling this much
/// takes seconds, which leaves time to react.
const AMPLE_BYTES: u64 = 2 << 30;
/// The minimum change of the reserve file's size. When the file shrinks for a write, at least this
/// much more is freed for other small writes.
const STEP_BYTES: u64 = 2 << 20;

/// The reserve of one state. Its space counts as free for the member's own writes.
#[derive(Debug, Clone)]
pub struct ReserveFile {
    path: PathBuf,
}

impl ReserveFile {
    /// The reserve for a generation or a checkpoint.
    pub fn beside(directory: &Path) -> ReserveFile {
        ReserveFile { path: directory.with_file_name(RESERVE_FILE) }
    }

    /// The disk of `directory`, with the reserve as free space if it is on that disk.
    pub fn disk(&self, directory: &Path) -> Result<Disk, Error> {
        let Some(file) = self.lock_on_disk_of(directory) else { return Disk::measure(directory) };
        let disk = Disk::measure(directory)?;
        Ok(Disk { free: disk.free + held_bytes(&file), ..disk })
    }

    /// Shrinks the reserve file so that a write of `bytes` in `directory` fits, if the reserve is
    /// large enough for that. Returns whether the write fits.
    pub fn make_room(&self, directory: &Path, bytes: u64) -> bool {
        let file = self.lock_on_disk_of(directory);
        let Ok(Disk { free, .. }) = Disk::measure(directory) else { return false };
        let held = file.as_ref().map_or(0, held_bytes);
        let fits = bytes <= free + held;
        if let Some(file) = file
            && fits
            && free < bytes + STEP_BYTES
        {
            let _ = file.set_len((free + held).saturating_sub(bytes + 2 * STEP_BYTES));
        }
        fits
    }

    /// Grows while there is room, and shrinks so that the disk does not fill up while puts are accepted.
    /// The last part is kept for [`ReserveFile::make_room`].
    pub fn adjust(&self) -> io::Result<()> {
        let directory = self.path.parent().unwrap_or(&self.path);
        if Disk::measure(directory)?.free >= AMPLE_BYTES {
            return Ok(());
        }
        let file = File::options().write(true).create(true).truncate(false).open(&self.path)?;
        file.lock()?;
        let held = held_bytes(&file);
        match wanted_bytes(Disk::measure(directory)?, held) {
            wanted if wanted.abs_diff(held) < STEP_BYTES => Ok(()),
            wanted => resize(&file, wanted),
        }
    }

    /// Opens and locks the file, if it is on the disk of `directory`. The lock keeps its size
    /// consistent with a measurement of the free space.
    fn lock_on_disk_of(&self, directory: &Path) -> Option<File> {
        let file = File::options().write(true).open(&self.path).ok()?;
        let is_on_disk = file.metadata().ok()?.dev() == directory.metadata().ok()?.dev();
        (is_on_disk && file.lock().is_ok()).then_some(file)
    }
}

fn wanted_bytes(disk: Disk, held: u64) -> u64 {
    let leaving = |bytes: u64| (disk.free + held).saturating_sub(bytes);
    let most = leaving(disk.low_bytes()).max(disk.full_bytes());
    held.min(most).max(leaving(2 * disk.low_bytes()).min(HELD_BYTES_MAX))
}

fn held_bytes(file: &File) -> u64 {
    file.metadata().map_or(0, |metadata| metadata.len().min(metadata.blocks() * 512))
}

fn resize(file: &File, bytes: u64) -> io::Result<()> {
    if bytes <= held_bytes(file) {
        return file.set_len(bytes);
    }
    Ok(rustix::io::retry_on_intr(|| fallocate(file, FallocateFlags::empty(), 0, bytes))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_grows_with_ample_room_and_keeps_its_last_part() {
        for (free_mib, held_mib, wanted_mib) in
            [(500, 0, 96), (100, 0, 4), (60, 50, 50), (0, 96, 48), (0, 48, 24), (0, 10, 10)]
        {
            let wanted = wanted_bytes(Disk::new(free_mib << 20, 1 << 40), held_mib << 20);
            assert_eq!(wanted >> 20, wanted_mib, "{free_mib} MiB free, {held_mib} held");
        }
    }
}
