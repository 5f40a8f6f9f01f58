//! Limits the rate of a connection's SETTINGS frames.
//!
//! A frame that changes the initial window makes h2 visit every stream, so a few bytes can cost
//! milliseconds. gRPC's libraries send one whenever their estimate of the bandwidth changes, which
//! stays far below this limit.

use std::time::{Duration, Instant};

/// A connection may send one frame in each interval.
const INTERVAL: Duration = Duration::from_millis(50);
/// The connection may be this many frames ahead of that rate.
const BURST: u32 = 200;

/// A leaky bucket of frames.
#[derive(Debug, Default)]
pub(crate) struct SettingsLimit {
    empty_at: Option<Instant>,
    is_exceeded: bool,
}

impl SettingsLimit {
    pub(crate) fn count(&mut self, now: Instant) {
        let empty_at = self.empty_at.map_or(now, |at| at.max(now)) + INTERVAL;
        self.empty_at = Some(empty_at);
        self.is_exceeded |= empty_at > now + INTERVAL * BURST;
    }

    pub(crate) fn is_exceeded(&self) -> bool {
        self.is_exceeded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_and_the_steady_rate_pass_and_one_more_frame_does_not() {
        let (mut limit, start) = (SettingsLimit::default(), Instant::now());
        (0..BURST).for_each(|_| limit.count(start));
        (1..=1000).for_each(|step| limit.count(start + INTERVAL * step));
        assert!(!limit.is_exceeded());
        limit.count(start + INTERVAL * 1000);
        assert!(limit.is_exceeded());
    }
}
