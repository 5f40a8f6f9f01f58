//! Waits for conditions, and measures time in a way that a busy or paused machine does not upset.

use std::sync::{Mutex, Once, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// The limit of every wait for something that must happen. Only a failing test reaches it.
pub const PATIENCE: Duration = Duration::from_secs(180);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Polls `probe` until it returns a value.
///
/// # Panics
///
/// When it returns none within [`PATIENCE`].
#[track_caller]
pub fn eventually<T>(what: &str, probe: impl FnMut() -> Option<T>) -> T {
    within(PATIENCE, what, probe)
}

/// Like [`eventually`], for a limit that the server must meet. A [`Stopwatch`] measures it.
///
/// # Panics
///
/// When `probe` returns no value within `limit`.
#[track_caller]
pub fn within<T>(limit: Duration, what: &str, mut probe: impl FnMut() -> Option<T>) -> T {
    let stopwatch = Stopwatch::start();
    loop {
        let is_last_try = stopwatch.running_time() >= limit;
        if let Some(value) = probe() {
            return value;
        }
        assert!(!is_last_try, "{what}: not within {limit:?}");
        thread::sleep(POLL_INTERVAL);
    }
}

/// Measures a time in two ways: one for lower bounds, and one for upper bounds.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch {
    started: Instant,
    stalled_before: Duration,
}

impl Stopwatch {
    /// Starts a measurement.
    pub fn start() -> Stopwatch {
        static TICKER: Once = Once::new();
        TICKER.call_once(|| {
            thread::spawn(|| {
                loop {
                    tick();
                    thread::sleep(POLL_INTERVAL);
                }
            });
        });
        let (started, stalled_before) = tick();
        Stopwatch { started, stalled_before }
    }

    /// The real time since the start. Use it for lower bounds.
    pub fn real_time(&self) -> Duration {
        self.started.elapsed()
    }

    /// The real time without the stalls, in which the machine did not run this process. Use it for
    /// upper bounds.
    pub fn running_time(&self) -> Duration {
        let (now, stalled) = tick();
        (now - self.started).saturating_sub(stalled - self.stalled_before)
    }
}

/// Finds stalls as gaps between the ticks of a thread.
struct Stalls {
    last_tick: Option<Instant>,
    total: Duration,
}

impl Stalls {
    /// Sleeps end a little late even on an idle machine.
    const USUAL_GAP: Duration = POLL_INTERVAL.saturating_mul(2);

    fn tick(&mut self, now: Instant) {
        let gap = now - self.last_tick.replace(now).unwrap_or(now);
        self.total += gap.saturating_sub(Stalls::USUAL_GAP);
    }
}

/// Returns the present, and the sum of this process's stalls until then.
fn tick() -> (Instant, Duration) {
    static STALLS: Mutex<Stalls> = Mutex::new(Stalls { last_tick: None, total: Duration::ZERO });
    let mut stalls = STALLS.lock().unwrap_or_else(PoisonError::into_inner);
    let now = Instant::now();
    stalls.tick(now);
    (now, stalls.total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_gaps_between_ticks_are_stalls() {
        let start = Instant::now();
        let mut stalls = Stalls { last_tick: None, total: Duration::ZERO };
        for milliseconds in [0, 20, 45, 2045, 2065] {
            stalls.tick(start + Duration::from_millis(milliseconds));
        }
        assert_eq!(stalls.total, Duration::from_secs(2) - Stalls::USUAL_GAP);
    }

    #[test]
    #[should_panic(expected = "the impossible: not within 100ms")]
    fn a_wait_ends_at_its_limit() {
        within(Duration::from_millis(100), "the impossible", || None::<()>);
    }
}
