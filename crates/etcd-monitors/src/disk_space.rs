//! Monitors the free disk space. A member with a nearly full disk keeps running, but refuses writes.

use std::path::{Path, PathBuf};
use std::time::Duration;

use etcd_apply::Reply;
use etcd_bootstrap::blocking;
use etcd_logging::REMINDER_INTERVAL;
use etcd_raft::{DiskSpace, RaftInternals};
use etcd_storage::{Disk, Inodes, Storage};
use futures_util::future::BoxFuture;
use tokio::time::Instant;

/// The shortest pause between two checks. Up to `POLL_INTERVAL`, a pause lasts as long as the
/// fastest writes would take to fill the disk.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout of a transfer of leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two transfers.
const TRANSFER_PAUSE: Duration = Duration::from_secs(10);

const FASTEST_BYTES_PER_MILLISECOND: u64 = 1 << 20;

/// Monitors the disks of some directories: that of the state, and that of the log. Runs until it is dropped.
pub fn monitor(
    raft: RaftInternals<Reply>,
    storage: Storage,
    directories: Vec<PathBuf>,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut pause = Duration::ZERO;
        let mut space = DiskSpace::Enough;
        let mut next_transfer_at = Instant::now();
        let mut logged_at = Instant::now();
        let mut inodes = Inodes::Enough;
        loop {
            tokio::time::sleep(std::mem::replace(&mut pause, POLL_INTERVAL)).await;
            let (paths, state) = (directories.clone(), storage.clone());
            let Measurement { disks, borrowed, fewest_inodes } =
                blocking(move || measure(&state, &paths)).await;
            if let Some((current, path)) = fewest_inodes.filter(|(current, _)| *current != inodes) {
                log_inodes(current, &path);
                inodes = current;
            }
            let states = directories.iter().zip(disks).filter_map(|(path, disk)| {
                let disk = disk?;
                // A rewrite soon gives its space back, so it is no reason to refuse puts.
                let repaid = classify(Disk::new(disk.free + borrowed, disk.size), space).min(space);
                let current = classify(disk, space);
                Some((
                    if current == DiskSpace::Full { current } else { current.max(repaid) },
                    disk,
                    path,
                ))
            });
            let Some((current, disk, path)) =
                states.min_by_key(|(space, disk, _)| (*space, disk.free))
            else {
                continue;
            };
            storage.internals().set_refuses_puts(current != DiskSpace::Enough);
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
    })
}

struct Measurement {
    /// The disk of each directory, if it has answered.
    disks: Vec<Option<Disk>>,
    /// The bytes that rewrites use temporarily.
    borrowed: u64,
    fewest_inodes: Option<(Inodes, PathBuf)>,
}

/// Adjusts the reserves, and measures the disks. Blocks.
fn measure(storage: &Storage, directories: &[PathBuf]) -> Measurement {
    storage.internals().adjust_reserve();
    let inodes: Vec<_> = directories.iter().map(|path| Inodes::measure_and_reserve(path)).collect();
    let before = storage.internals().borrowed_bytes();
    let disks = directories.iter().zip(&inodes).map(|(path, inodes)| {
        let disk = storage.internals().disk(path).ok()?;
        // Without new files, a disk is full whatever bytes it has.
        let usable = if *inodes == Inodes::Exhausted { disk.full_bytes() / 2 } else { disk.free };
        Some(Disk::new(disk.free.min(usable), disk.size))
    });
    let disks = disks.collect();
    let borrowed = before.max(storage.internals().borrowed_bytes());
    let fewest_inodes = inodes.into_iter().zip(directories.iter().cloned()).min();
    Measurement { disks, borrowed, fewest_inodes }
}

fn log_inodes(inodes: Inodes, path: &Path) {
    let path = path.display();
    match inodes {
        Inodes::Enough => tracing::info!(%path, "the disk has free inodes again"),
        Inodes::Exhausted => tracing::error!(
            %path, "the disk has no free inodes, and counts as full: remove files from it"
        ),
        _ => tracing::warn!(
            %path, "the disk is short of inodes, so this member uses its spare ones: remove files from it"
        ),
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

/// A better state than `before` needs an extra margin (hysteresis), so that the state does not flap.
fn classify(disk: Disk, before: DiskSpace) -> DiskSpace {
    let at_least = |bytes: u64, space: DiskSpace| {
        let margin = if before < space { bytes / 4 } else { 0 };
        disk.free >= bytes + margin
    };
    if at_least(disk.low_bytes(), DiskSpace::Enough) {
        DiskSpace::Enough
    } else if at_least(disk.full_bytes(), DiskSpace::Low) {
        DiskSpace::Low
    } else {
        DiskSpace::Full
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limits_of_free_space_are_lower_on_small_disks() {
        for (size_mib, free_mib, space) in [
            (1 << 20, 48, DiskSpace::Enough),
            (1000, 47, DiskSpace::Low),
            (1000, 24, DiskSpace::Low),
            (1000, 23, DiskSpace::Full),
            (100, 24, DiskSpace::Enough),
            (100, 18, DiskSpace::Low),
            (100, 17, DiskSpace::Full),
        ] {
            let disk = Disk::new(free_mib << 20, size_mib << 20);
            assert_eq!(classify(disk, DiskSpace::Enough), space, "{free_mib} of {size_mib} MiB");
        }
    }

    #[test]
    fn returning_to_a_better_state_needs_a_margin() {
        let space = |free_mib: u64, before| classify(Disk::new(free_mib << 20, 1 << 30), before);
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
}
