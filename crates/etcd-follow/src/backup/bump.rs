//! Chooses how far a restore raises the revision.

use etcd_backup::{Origin, Timeline};

const STEP: u64 = 1_000_000_000;

/// Returns the smallest bump, in whole billions, that puts the revision at least half a billion
/// ahead of `used` and of every timeline of the archive.
///
/// Hosts that were restored first may already write a timeline as `cluster`. That timeline is
/// ignored, so that all hosts get the same revision.
pub(super) fn beyond(
    timelines: &[Timeline],
    origin: Origin,
    cluster: Option<u64>,
    used: i64,
) -> u64 {
    let is_same_restore = |it: &Timeline| {
        it.id != origin.timeline
            && Some(it.cluster_id) == cluster
            && it.origin.is_none_or(|other| other == origin)
            && it.is_live()
    };
    let ranges = timelines.iter().filter(|it| !is_same_restore(it)).flat_map(|it| &it.ranges);
    let highest = ranges.map(|(_, end)| end.revision).fold(origin.revision.max(used), i64::max);
    (highest.abs_diff(origin.revision) + STEP / 2).div_ceil(STEP) * STEP
}
