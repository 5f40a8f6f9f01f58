//! The pauses between attempts to reach a member, or to send it a snapshot.

use std::time::Duration;

use etcd_leadership::MIN_PAUSE;

const MAX_PAUSE: Duration = Duration::from_secs(2);
const MAX_SNAPSHOT_PAUSE: Duration = Duration::from_secs(30);

/// The pause after attempts have failed for `downtime`. It prolongs a long outage by at most a
/// fiftieth.
pub(crate) fn pause_after(downtime: Duration) -> Duration {
    (downtime / 50).clamp(MIN_PAUSE, MAX_PAUSE)
}

/// The pause after a snapshot that has failed after `took`: nine times that, up to `longest`. It grows
/// beyond that with the time for which snapshots have failed, as a disk may be full for hours.
pub(crate) fn snapshot_pause(took: Duration, longest: Duration, failing_for: Duration) -> Duration {
    (took * 9).min(longest).max(failing_for / 10).min(MAX_SNAPSHOT_PAUSE)
}
