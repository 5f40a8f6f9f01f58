//! Chooses how far a restore raises the revision.

use etcd_backup::{Origin, TimelineEnd};

pub(super) const STEP: u64 = 1_000_000_000;

/// Returns the smallest bump, in whole billions, that puts the revision at least half a billion
/// ahead of `used` and of every timeline of the archive.
///
/// Hosts that were restored first may already write a timeline as `cluster`. That timeline is
/// ignored, so that all hosts get the same revision.
pub(super) fn beyond(ends: &[TimelineEnd], origin: Origin, cluster: Option<u64>, used: i64) -> u64 {
    let is_same_restore = |it: &TimelineEnd| {
        it.id != origin.timeline
            && Some(it.cluster_id) == cluster
            && it.origin.is_none_or(|other| other == origin)
            && it.is_live()
    };
    let others = ends.iter().filter(|it| !is_same_restore(it));
    let highest = others.map(|it| it.moment.revision).fold(origin.revision.max(used), i64::max);
    (highest.abs_diff(origin.revision) + STEP / 2).div_ceil(STEP) * STEP
}
