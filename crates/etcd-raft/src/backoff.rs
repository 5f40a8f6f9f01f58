//! The pause between attempts to reach a member that is down.

use std::time::Duration;

const MIN_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(2);

/// The pause after attempts have failed for `downtime`. It prolongs a long outage by at most a
/// fiftieth.
pub(crate) fn pause_after(downtime: Duration) -> Duration {
    (downtime / 50).clamp(MIN_PAUSE, MAX_PAUSE)
}
