//! The pace of the clients: they hurry in bursts, and dawdle between them.
//!
//! A simulated request costs processor time, and a simulated pause does not. So the requests come where a fault of the
//! server is most likely, when a fault of the machines begins or heals.

use std::ops::{Range, RangeInclusive};
use std::time::{Duration, Instant};

use rand::RngExt;
use rand::rngs::StdRng;
use tokio::sync::watch;
use tokio::time::{sleep, timeout_at};

/// Between bursts a pause is this many times as long, up to [`LONGEST_STRETCH`].
const STRETCH: u32 = 50;
const LONGEST_STRETCH: Duration = Duration::from_secs(5);
/// Longer than any run.
const FOR_GOOD: Duration = Duration::from_hours(365 * 24);

/// The bursts that have not ended. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Pace(watch::Sender<Vec<Range<Instant>>>);

impl Pace {
    /// Adds a burst, which may begin in the future.
    pub(super) fn burst(&self, burst: Range<Instant>) {
        let now = Instant::now();
        self.0.send_modify(|bursts| {
            bursts.retain(|earlier| earlier.end > now);
            bursts.push(burst);
        });
    }

    /// Begins a burst that never ends.
    pub(super) fn hurry(&self) {
        let now = Instant::now();
        self.burst(now..now + FOR_GOOD);
    }

    /// Sleeps for `shortest`. Between bursts it sleeps longer, but wakes when one begins.
    pub(super) async fn pause(&self, shortest: Duration) {
        let latest = Instant::now() + (shortest * STRETCH).min(LONGEST_STRETCH);
        sleep(shortest).await;
        let mut bursts = self.0.subscribe();
        loop {
            let now = Instant::now();
            let end = end_of_pause(&bursts.borrow_and_update(), now, latest);
            if end <= now || timeout_at(end.into(), bursts.changed()).await.is_err() {
                return;
            }
        }
    }
}

fn end_of_pause(bursts: &[Range<Instant>], now: Instant, latest: Instant) -> Instant {
    let pending = bursts.iter().filter(|burst| burst.end > now);
    pending.map(|burst| burst.start).fold(latest, Instant::min)
}

/// Draws a positive number, so that each order of magnitude is equally likely.
pub(super) fn log_uniform(random: &mut StdRng, range: RangeInclusive<u64>) -> u64 {
    let least = *range.start() as f64;
    let ratio = *range.end() as f64 / least;
    (least * ratio.powf(random.random())).round() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_ends_with_the_first_burst_that_is_not_over() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let bursts = [at(6)..at(7), at(1)..at(3)];
        assert_eq!(end_of_pause(&bursts, at(2), at(9)), at(1), "during a burst");
        assert_eq!(end_of_pause(&bursts, at(4), at(9)), at(6), "between two");
        assert_eq!(end_of_pause(&bursts, at(4), at(5)), at(5), "long before one");
        assert_eq!(end_of_pause(&bursts, at(7), at(9)), at(9), "after all");
    }
}
