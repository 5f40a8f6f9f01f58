//! What the nemesis does to the disk of a member.

use std::path::Path;
use std::time::Duration;

use crate::VolatileDisk;

/// What only a simulated disk can be made to do.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Trouble<'t> {
    /// Another program takes all space but this.
    Full { free_bytes: u64 },
    /// Some calls fail.
    Failing(Failures),
    /// No sync ends, once so many files have been created, renamed or removed.
    Hanging { after_changes: u32 },
    /// The page with this byte cannot be read until it is written.
    BadPage { file: &'t Path, offset: u64 },
}

/// How many of a thousand calls fail.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Failures {
    pub(crate) reads: u32,
    /// Also the calls that change a directory.
    pub(crate) writes: u32,
    pub(crate) syncs: u32,
    /// `EIO` or `ENOSPC`, for writes and syncs. A thin volume or NFS may run out of space at any of them.
    pub(crate) error: &'static str,
    /// Only the files whose path has this part fail.
    pub(crate) files: &'static str,
}

impl Failures {
    pub(crate) const ALL: u32 = 1000;
    pub(crate) const NONE: Failures =
        Failures { reads: 0, writes: 0, syncs: 0, error: "EIO", files: "/" };
}

/// The disk of one member, real or simulated.
pub(crate) trait Disk {
    /// Takes all free space for `duration`. A simulated disk gets [`Trouble::Full`] instead.
    fn fill_for(&self, _duration: Duration) {
        unreachable!("only a real disk is filled with a file");
    }

    /// Blocks all writes for `duration`.
    fn freeze_for(&self, duration: Duration);

    /// Lets every later write or sync fail. The member must be dead or paused.
    fn cut_power(&self);

    /// Discards what was not synced, and lets the disk work again.
    fn restore_power(&self);

    /// Begins a trouble. Only the faults of the simulation call this.
    fn begin(&self, trouble: Trouble<'_>) {
        unreachable!("a real disk cannot be made {trouble:?}");
    }

    /// Ends all troubles but a bad page.
    fn repair(&self) {}
}

impl Disk for VolatileDisk {
    fn fill_for(&self, duration: Duration) {
        VolatileDisk::fill_for(self, duration);
    }

    fn freeze_for(&self, duration: Duration) {
        VolatileDisk::freeze_for(self, duration);
    }

    fn cut_power(&self) {
        VolatileDisk::cut_power(self);
    }

    fn restore_power(&self) {
        VolatileDisk::restore_power(self);
    }
}
