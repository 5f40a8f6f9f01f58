//! Monitors the free disk space. A member with a nearly full disk keeps running, but refuses writes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use etcd_apply::Reply;
use etcd_bootstrap::blocking;
use etcd_logging::REMINDER_INTERVAL;
use etcd_raft::{DiskSpace, Raft};
use etcd_storage::{Storage, WRITE_RESERVE_BYTES};
use rustix::fs::statvfs;
use tokio::time::Instant;

/// The pause between two checks is as long as the fastest writes take to fill the disk, within these
/// bounds.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of a transfer of leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two transfers.
const TRANSFER_PAUSE: Duration = Duration::from_secs(10);

/// Bytes that must stay free for flushes, compactions and a new segment of the raft log.
const RESERVE: u64 = 24 << 20;
const FASTEST_BYTES_PER_MILLISECOND: u64 = 1 << 20;

/// The free space and the size of a disk, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Disk {
    free: u64,
    size: u64,
}

/// Monitors the disks of some directories. Runs until it is dropped.
pub async fn monitor(raft: Raft<Reply>, storage: Storage, directories: Vec<PathBuf>) {
    let mut pause = Duration::ZERO;
    let mut space = DiskSpace::Enough;
    let mut next_transfer_at = Instant::now();
    let mut logged_at = Instant::now();
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, POLL_INTERVAL)).await;
        let (paths, storage) = (directories.clone(), storage.clone());
        let (disks, borrowed) = blocking(move || {
            let before = storage.borrowed_bytes();
            let disks: Vec<_> = paths.iter().map(|path| measure(path)).collect();
            (disks, before.max(storage.borrowed_bytes()))
        })
        .await;
        let states = directories.iter().zip(disks).filter_map(|(path, disk)| {
            let disk = disk?;
            // A rewrite soon gives its space back, so it is no reason to refuse puts.
            let repaid = Disk { free: disk.free + borrowed, ..disk }.space(space).min(space);
            let current = disk.space(space);
            Some((
                if current == DiskSpace::Full { current } else { current.max(repaid) },
                disk,
                path,
            ))
        });
        let Some((current, disk, path)) = states.min_by_key(|(space, disk, _)| (*space, disk.free))
        else {
            continue;
        };
        if is_logged(space, current, logged_at.elapsed()) {
            log(current, disk, path);
            (space, logged_at) = (current, Instant::now());
        }
        // A member with more space can continue to accept writes.
        let now = Instant::now();
        if space != DiskSpace::Enough
            && now >= next_transfer_at
            && let Some(successor) = raft.successor_with_disk_space()
        {
            next_transfer_at = now + TRANSFER_PAUSE;
            let transferred = raft.step_down(successor, now + TRANSFER_TIMEOUT).await;
            tracing::info!(
                transferee = %successor, ok = transferred.is_ok(),
                "transferring leadership, since this member's disk is nearly full"
            );
        }
        raft.set_free_bytes(disk.free);
        raft.set_disk_space(space);
        pause = Duration::from_millis(disk.free / FASTEST_BYTES_PER_MILLISECOND)
            .clamp(MIN_POLL_INTERVAL, POLL_INTERVAL);
    }
}

fn is_logged(before: DiskSpace, current: DiskSpace, since_last_line: Duration) -> bool {
    current != before || current != DiskSpace::Enough && since_last_line >= REMINDER_INTERVAL
}

fn log(space: DiskSpace, disk: Disk, path: &Path) {
    let path = path.display();
    let (free, size) = (disk.free >> 20, disk.size >> 20);
    match space {
        DiskSpace::Enough => {
            tracing::info!(%path, free_mib = free, "the disk has free space again")
        }
        DiskSpace::Low => tracing::warn!(
            %path, free_mib = free, size_mib = size,
            "the disk is nearly full: while this member leads, clients can read and delete, but put \
             nothing more; free some space or give it a larger disk"
        ),
        DiskSpace::Full => tracing::error!(
            %path, free_mib = free, size_mib = size,
            "the disk is full: this member soon takes no entries from the leader until there is room"
        ),
    }
}

/// Measures the disk of a path; `None` if the file system does not report its size.
fn measure(path: &Path) -> Option<Disk> {
    let stats = statvfs(path).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(stats.f_frsize);
    let disk = Disk { free: bytes(stats.f_bavail), size: bytes(stats.f_blocks) };
    (disk.size > 0).then_some(disk)
}

impl Disk {
    /// Classifies the free space. A better state than `before` needs an extra margin (hysteresis),
    /// so that the state does not flap.
    fn space(self, before: DiskSpace) -> DiskSpace {
        let at_least = |bytes: u64, space: DiskSpace| {
            let margin = if before < space { bytes / 4 } else { 0 };
            self.free >= bytes + margin
        };
        if at_least(WRITE_RESERVE_BYTES, DiskSpace::Enough) {
            DiskSpace::Enough
        } else if at_least(RESERVE, DiskSpace::Low) {
            DiskSpace::Low
        } else {
            DiskSpace::Full
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_of_free_space_is_the_same_on_large_disks() {
        for (size_mib, free_mib, space) in [
            (1 << 20, 48, DiskSpace::Enough),
            (100, 48, DiskSpace::Enough),
            (100, 47, DiskSpace::Low),
            (100, 24, DiskSpace::Low),
            (100, 23, DiskSpace::Full),
            (100, 0, DiskSpace::Full),
        ] {
            let disk = Disk { free: free_mib << 20, size: size_mib << 20 };
            assert_eq!(disk.space(DiskSpace::Enough), space, "{free_mib} of {size_mib} MiB");
        }
    }

    #[test]
    fn returning_to_a_better_state_needs_a_margin() {
        let space =
            |free_mib: u64, before| Disk { free: free_mib << 20, size: 100 << 20 }.space(before);
        assert_eq!(space(59, DiskSpace::Low), DiskSpace::Low);
        assert_eq!(space(60, DiskSpace::Low), DiskSpace::Enough);
        assert_eq!(space(29, DiskSpace::Full), DiskSpace::Full);
        assert_eq!(space(30, DiskSpace::Full), DiskSpace::Low);
        assert_eq!(space(60, DiskSpace::Full), DiskSpace::Enough);
    }

    #[test]
    fn only_a_lack_of_space_is_logged_again() {
        assert!(is_logged(DiskSpace::Full, DiskSpace::Full, REMINDER_INTERVAL));
        assert!(!is_logged(DiskSpace::Full, DiskSpace::Full, POLL_INTERVAL));
        assert!(!is_logged(DiskSpace::Enough, DiskSpace::Enough, REMINDER_INTERVAL));
    }

    #[test]
    fn a_disk_is_measured() {
        let directory = tempfile::tempdir().expect("a directory");
        let disk = measure(directory.path()).expect("the file system reports its size");
        assert!(disk.free <= disk.size, "{disk:?}");
        assert_eq!(measure(&directory.path().join("missing")), None);
    }
}
