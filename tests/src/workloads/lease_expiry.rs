//! The latest time at which a lease must expire once it is no longer renewed.

use std::time::{Duration, Instant};

/// A new leader resets every lease to its full TTL plus this extension: the election timeout,
/// during which no client could renew.
pub const EXTENSION: Duration = Duration::from_secs(1);

/// The observed period of one leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leadership {
    /// When the leader was first observed. It was elected earlier.
    pub first_seen: Instant,
    /// When the leader was last observed.
    pub last_seen: Instant,
}

/// Returns the time by which a lease must be gone that was last renewed at `renewed`, given all
/// `leaderships`. Each leader change before the expiry restarts the TTL. A leader detects an
/// expired lease within `check_interval`.
pub fn expiry_deadline(
    renewed: Instant,
    ttl: Duration,
    check_interval: Duration,
    leaderships: &[Leadership],
) -> Instant {
    let mut end = renewed + ttl + check_interval;
    for change in leaderships.windows(2) {
        if change[0].last_seen > end {
            break;
        }
        end = end.max(change[1].first_seen + EXTENSION + ttl + check_interval);
    }
    end
}
