//! Follows the wall clock that dates the entries, and notices its jumps.

use std::sync::Arc;

use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};

/// Clocks that differ by no more than this count as the same.
const MAX_SKEW_MICROS: i64 = 2_000_000;
/// A comparison of two clocks that has taken longer is repeated, since the process was paused in it.
const MAX_READ_MICROS: i64 = 10_000;
const MAX_READS: usize = 8;

/// The leader's wall clock, as its distance from a clock of this machine that nobody sets. It is cheap to clone.
#[derive(Debug, Clone)]
pub struct LeaderClock {
    own_micros: fn() -> i64,
    /// `None` until this member has led, or has learned a leader's time.
    offset_micros: Arc<Mutex<Option<i64>>>,
}

/// The Unix time for an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stamp {
    /// Zero if there is no clock.
    pub time_micros: i64,
    /// After a jump, the same instant on the clock before it, which may be that of the previous leader.
    pub jumped_from_micros: Option<i64>,
}

impl LeaderClock {
    /// Takes this machine's Unix time in microseconds from `own_micros`; zero stands for none.
    pub fn new(own_micros: fn() -> i64) -> LeaderClock {
        LeaderClock { own_micros, offset_micros: Arc::default() }
    }

    /// Reads this machine's clock, and makes it the leader's. Each jump is returned once.
    pub fn stamp(&self) -> Stamp {
        let Some((time_micros, offset)) = self.read() else {
            return Stamp { time_micros: (self.own_micros)(), jumped_from_micros: None };
        };
        let jump = self.offset_micros.lock().replace(offset).map(|before| offset - before);
        let jump = jump.filter(|jump| jump.abs() > MAX_SKEW_MICROS);
        Stamp { time_micros, jumped_from_micros: jump.map(|jump| (time_micros - jump).max(1)) }
    }

    /// Notes how far the clock of another member that leads is ahead of this machine's.
    pub(crate) fn follow(&self, ahead_micros: i64) {
        if let Some((_, offset)) = self.read() {
            *self.offset_micros.lock() = Some(offset + ahead_micros);
        }
    }

    /// The leader's Unix time, or this machine's as long as that is unknown.
    pub(crate) fn now_micros(&self) -> i64 {
        let offset = *self.offset_micros.lock();
        offset.map_or_else(self.own_micros, |offset| boot_micros() + offset)
    }

    /// This machine's time, and its offset.
    fn read(&self) -> Option<(i64, i64)> {
        let attempt = |_| {
            let before = boot_micros();
            let time = (self.own_micros)();
            (boot_micros() - before <= MAX_READ_MICROS).then_some((time, time - before))
        };
        (0..MAX_READS).find_map(attempt).filter(|(time, _)| *time > 0)
    }
}

/// Unlike the monotonic clock it runs on while the machine is suspended, as the wall clock does.
fn boot_micros() -> i64 {
    let time = clock_gettime(ClockId::Boottime);
    time.tv_sec * 1_000_000 + time.tv_nsec / 1000
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicI64, Ordering};

    use super::*;

    const SECOND: i64 = 1_000_000;

    #[test]
    fn a_step_or_another_leaders_clock_is_one_jump_if_it_exceeds_the_skew() {
        static SECONDS: AtomicI64 = AtomicI64::new(1000);
        let clock = LeaderClock::new(|| boot_micros() + SECONDS.load(Ordering::Relaxed) * SECOND);
        let jump_after = |step| {
            SECONDS.fetch_add(step, Ordering::Relaxed);
            let Stamp { time_micros, jumped_from_micros } = clock.stamp();
            jumped_from_micros.map(|from| (time_micros - from + SECOND / 2).div_euclid(SECOND))
        };
        assert_eq!(
            [0, 1, -1, 3, 0, -9].map(jump_after),
            [None, None, None, Some(3), None, Some(-9)]
        );
        clock.follow(SECOND);
        assert_eq!(jump_after(0), None);
        clock.follow(-60 * SECOND);
        assert_eq!(jump_after(0), Some(60));
        // A follower's own correction is no jump of the leader's clock.
        clock.follow(60 * SECOND);
        assert_eq!(jump_after(60), None);
    }
}
