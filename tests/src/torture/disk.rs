//! What the nemesis does to the disk of a member.

use std::time::Duration;

use crate::VolatileDisk;

/// The disk of one member, real or simulated.
pub(crate) trait Disk {
    /// Takes all free space for `duration`.
    fn fill_for(&self, duration: Duration);

    /// Blocks all writes for `duration`.
    fn freeze_for(&self, duration: Duration);

    /// Lets every later write or sync fail. The member must be dead or paused.
    fn cut_power(&self);

    /// Discards what was not synced, and lets the disk work again.
    fn restore_power(&self);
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
