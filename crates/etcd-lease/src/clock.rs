//! The clock by which leases expire: that of the machine, or a manual one for tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// A monotonic clock. All clones show the same time.
#[derive(Debug, Clone)]
pub struct Clock {
    source: Source,
}

#[derive(Debug, Clone)]
enum Source {
    /// Time since this instant.
    Machine(Instant),
    /// Nanoseconds since the start.
    Manual(Arc<AtomicU64>),
}

impl Clock {
    /// The machine's monotonic clock. Changes of the wall clock do not affect it.
    pub fn machine() -> Clock {
        Clock { source: Source::Machine(Instant::now()) }
    }

    /// A clock that moves only when [`advance`](Clock::advance) is called, for simulations and
    /// tests.
    pub fn manual() -> Clock {
        Clock { source: Source::Manual(Arc::default()) }
    }

    /// Advances a manual clock. Has no effect on others.
    pub fn advance(&self, by: Duration) {
        if let Source::Manual(nanoseconds) = &self.source {
            nanoseconds.fetch_add(Timestamp::ZERO.after(by).0, Ordering::AcqRel);
        }
    }

    /// The current time.
    pub(crate) fn now(&self) -> Timestamp {
        match &self.source {
            Source::Machine(start) => Timestamp::ZERO.after(start.elapsed()),
            Source::Manual(nanoseconds) => Timestamp(nanoseconds.load(Ordering::Acquire)),
        }
    }
}

/// A time in nanoseconds since the start of the clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Timestamp(u64);

impl Timestamp {
    pub(crate) const ZERO: Timestamp = Timestamp(0);

    /// A time that is never reached: it is centuries ahead.
    pub(crate) const NEVER: Timestamp = Timestamp(u64::MAX);

    pub(crate) fn after(self, time: Duration) -> Timestamp {
        let nanoseconds = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        Timestamp(self.0.saturating_add(nanoseconds))
    }

    /// Seconds from `now` until this time, rounded towards zero. Negative if it is past.
    pub(crate) fn seconds_from(self, now: Timestamp) -> i64 {
        let nanoseconds = i128::from(self.0) - i128::from(now.0);
        i64::try_from(nanoseconds / 1_000_000_000).expect("the seconds fit an i64")
    }

    /// Seconds from `now` until this time, rounded up. Zero if it is past.
    pub(crate) fn seconds_from_rounded_up(self, now: Timestamp) -> i64 {
        let left = self.0.saturating_sub(now.0).div_ceil(1_000_000_000);
        i64::try_from(left).expect("the seconds fit an i64")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_are_rounded_towards_zero_or_up() {
        let at = |milliseconds| Timestamp::ZERO.after(Duration::from_millis(milliseconds));
        for (time, now, cut, up) in
            [(2000, 0, 2, 2), (2000, 1, 1, 2), (1, 0, 0, 1), (0, 999, 0, 0), (0, 1000, -1, 0)]
        {
            assert_eq!(at(time).seconds_from(at(now)), cut, "{time} from {now}");
            assert_eq!(at(time).seconds_from_rounded_up(at(now)), up, "{time} from {now}");
        }
    }

    #[test]
    fn a_manual_clock_moves_only_when_it_is_advanced() {
        let clock = Clock::manual();
        let other = clock.clone();
        assert_eq!(clock.now(), Timestamp::ZERO);
        other.advance(Duration::from_secs(3));
        assert_eq!(clock.now().seconds_from(Timestamp::ZERO), 3);
    }
}
