//! Chooses how far a restore raises the revision.

use etcd_backup::{Origin, TimelineEnd};
use etcd_migration::UsedRevisions;

/// Returns the bump that passes `used` and every timeline of the archive.
///
/// Hosts that were restored first may already write a timeline as `cluster`. That timeline is
/// ignored, so that all hosts get the same revision.
pub(super) fn beyond(
    ends: &[TimelineEnd],
    origin: Origin,
    cluster: Option<u64>,
    used: UsedRevisions,
) -> u64 {
    let is_same_restore = |it: &TimelineEnd| {
        it.id != origin.timeline
            && Some(it.cluster_id) == cluster
            && it.origin.is_none_or(|other| other == origin)
            && it.is_live()
    };
    let others = ends.iter().filter(|it| !is_same_restore(it));
    let highest = others.map(|it| it.moment.revision).fold(used.highest, i64::max);
    UsedRevisions { highest, ..used }.bump(origin.revision)
}
