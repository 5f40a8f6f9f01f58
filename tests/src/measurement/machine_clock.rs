//! The machine's monotonic clock, for comparing timestamps across processes.

use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant};

/// The maximum calibration error. It is much less than the latency of a request.
const MAX_ERROR: Duration = Duration::from_micros(20);

/// Converts readings of `CLOCK_MONOTONIC` to [`Instant`]s.
#[derive(Debug, Clone, Copy)]
pub struct MachineClock {
    reading: Duration,
    moment: Instant,
}

impl MachineClock {
    /// Calibrates by reading the clock in both ways. Retries if the thread was interrupted.
    #[expect(clippy::new_without_default, reason = "it reads the clock")]
    pub fn new() -> MachineClock {
        loop {
            let (reading, moment) = (read(), Instant::now());
            if read() - reading < MAX_ERROR {
                return MachineClock { reading, moment };
            }
        }
    }

    /// Converts a reading in nanoseconds. Returns `None` if an [`Instant`] cannot represent it.
    pub fn to_instant(&self, nanoseconds: u64) -> Option<Instant> {
        let reading = Duration::from_nanos(nanoseconds);
        match reading.checked_sub(self.reading) {
            Some(later) => self.moment.checked_add(later),
            None => self.moment.checked_sub(self.reading - reading),
        }
    }
}

fn read() -> Duration {
    let time = clock_gettime(ClockId::Monotonic);
    Duration::try_from(time).expect("it counts from the machine's start")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_converts_to_the_instant_at_which_it_was_taken() {
        let clock = MachineClock::new();
        let before = Instant::now();
        let reading = u64::try_from(read().as_nanos()).expect("the uptime fits in 64 bits");
        let after = Instant::now();
        let moment = clock.to_instant(reading).expect("the reading is in range");
        assert!(before <= moment + MAX_ERROR && moment <= after + MAX_ERROR);
        assert!(clock.to_instant(reading - 1_000_000_000).is_some_and(|earlier| earlier < before));
    }
}
