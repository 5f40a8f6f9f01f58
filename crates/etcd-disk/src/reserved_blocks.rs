//! The blocks that a file system keeps for privileged processes: 5 % of an ext4 disk by default.
//!
//! `statvfs` gives every caller the same numbers. Who may use the difference depends on mount
//! options, capabilities and user namespaces, so only an allocation tells for sure. But an
//! allocation that fails has taken all other free space for a moment, and would fail the writes of
//! others. So it is tried only once that space is gone, and until then only the usual case counts:
//! the host's root on ext4.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::LazyLock;

use parking_lot::Mutex;
use rustix::fs::{FallocateFlags, FsWord, StatVfs, fallocate, fstatvfs, statfs};
use rustix::io::Errno;

use crate::unnamed_file::unnamed_file;

/// The `f_type` of ext2 to ext4, and of overlayfs, which reports the numbers of its upper layer.
const EXT4_AND_OVERLAY: [FsWord; 2] = [0xef53, 0x794c_7630];
/// ext4 keeps 2 % of a disk even from root, up to this many blocks, and counts them as free.
const KERNEL_BLOCKS_MAX: u64 = 4096;
/// An allocation is tried while fewer bytes than this are free for everybody.
const TRIAL_BYTES: u64 = 1 << 20;

/// For each device on which it was tried, whether this process has got reserved blocks.
static TRIALS: Mutex<BTreeMap<u64, bool>> = Mutex::new(BTreeMap::new());

/// The blocks that this process can still write in `directory`, whose file system has these `stats`.
pub(crate) fn free_blocks(directory: &Path, stats: &StatVfs) -> u64 {
    let reserved = reserved_blocks(stats);
    let may_use =
        reserved > 0 && trial(directory, stats).unwrap_or_else(|| is_root_on_ext4(directory));
    stats.f_bavail + if may_use { reserved } else { 0 }
}

/// The free blocks that only privileged processes get.
fn reserved_blocks(stats: &StatVfs) -> u64 {
    let kernel_blocks = (stats.f_blocks / 50).min(KERNEL_BLOCKS_MAX);
    stats.f_bfree.saturating_sub(stats.f_bavail).saturating_sub(kernel_blocks)
}

fn is_root_on_ext4(directory: &Path) -> bool {
    static IS_HOSTS_ROOT: LazyLock<bool> = LazyLock::new(|| {
        std::fs::read_to_string("/proc/self/uid_map").ok().is_none_or(|map| maps_root_to_root(&map))
    });
    rustix::process::geteuid().is_root()
        && *IS_HOSTS_ROOT
        && statfs(directory).is_ok_and(|stats| EXT4_AND_OVERLAY.contains(&stats.f_type))
}

/// The root of a rootless container is an ordinary user of the host.
fn maps_root_to_root(uid_map: &str) -> bool {
    uid_map.lines().any(|line| line.split_whitespace().take(2).eq(["0", "0"]))
}

/// Whether this process has got reserved blocks of this disk, if it has tried, now or earlier.
fn trial(directory: &Path, stats: &StatVfs) -> Option<bool> {
    let device = directory.metadata().ok()?.dev();
    let mut trials = TRIALS.lock();
    if !trials.contains_key(&device)
        && stats.f_bavail.saturating_mul(stats.f_frsize) < TRIAL_BYTES
        && let Some(is_usable) = try_to_allocate(directory)
    {
        trials.insert(device, is_usable);
    }
    trials.get(&device).copied()
}

/// Whether an allocation gets reserved blocks. Returns `None` if it shows nothing: the file system
/// cannot allocate, the reserved blocks are used up too, or space was freed meanwhile.
fn try_to_allocate(directory: &Path) -> Option<bool> {
    let file = unnamed_file(directory).ok()?;
    let reserved = |stats: &StatVfs| reserved_blocks(stats).saturating_mul(stats.f_frsize);
    let before = reserved(&fstatvfs(&file).ok()?);
    let allocated = fallocate(&file, FallocateFlags::empty(), 0, 2 * TRIAL_BYTES);
    let after = fstatvfs(&file).ok()?;
    match allocated {
        Ok(()) if after.f_bavail == 0 && reserved(&after) + TRIAL_BYTES <= before => Some(true),
        Err(Errno::NOSPC) if reserved(&after) > 2 * TRIAL_BYTES => Some(false),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_root_of_a_rootless_container_is_not_the_hosts() {
        assert!(maps_root_to_root("         0          0 4294967295\n"));
        assert!(!maps_root_to_root("0 1000 1\n1 100000 65536\n"));
        assert!(!maps_root_to_root("1000 0 1\n"));
    }
}
