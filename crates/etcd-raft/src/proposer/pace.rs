//! Spaces the batches of a busy member, so that more commands share a round.
//!
//! A *round* takes one batch from its sending to its commit. Its syncs and messages cost about ten times as much as a
//! small command in it, so a member that starts rounds whenever it can fills its processors at any rate of requests.

use std::time::Duration;

use tokio::time::Instant;

/// The interval is at most this many times the latency of a round. A command then waits for less than one round on
/// average, as it does in etcd for the round before, which takes longer than ours.
const LATENCY_FACTOR: f64 = 1.5;
/// It is also at most this many times the work of the thread of the consensus during a round. So a member that waits for
/// its disk or the network, and has little else to do, is hardly paced.
const BUSY_FACTOR: u32 = 8;
const MAX_INTERVAL: Duration = Duration::from_millis(10);
/// If rounds wait this long, a few clients cannot start enough of them to fill even a slow processor.
const LONG_WAIT: Duration = Duration::from_millis(40);
/// A forwarded batch saves only a message, and waits again at the leader.
const FORWARDED_DIVISOR: u32 = 3;
/// A moving average gives the last round the weight 1 / `SMOOTHING`.
const SMOOTHING: u32 = 8;
/// The number of rounds whose concurrency is remembered.
const ROUNDS: usize = 4;
/// A batch with this many commands or bytes costs more than its round, so it does not wait.
const ENOUGH_COMMANDS: usize = 32;
const ENOUGH_BYTES: usize = 256 << 10;
/// Tokio's timers are this late on average, on an idle thread.
const TIMER_DELAY: Duration = Duration::from_millis(1);

/// The commands that wait for a batch.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Waiting {
    pub(crate) commands: usize,
    pub(crate) bytes: usize,
}

/// A round that has ended.
pub(crate) struct Round {
    pub(crate) latency: Duration,
    /// How long the thread of the consensus has worked meanwhile, on anything.
    pub(crate) busy: Duration,
    /// The commands that were in flight or waiting at its end, its own included.
    pub(crate) concurrency: usize,
    pub(crate) is_forwarded: bool,
}

/// What the last rounds say about the next one.
#[derive(Default)]
pub(crate) struct Pace {
    /// From the start of one round to that of the next.
    interval: Duration,
    concurrency: [usize; ROUNDS],
    /// The moving averages of the same fields of [`Round`].
    latency: Duration,
    busy: Duration,
}

impl Pace {
    pub(crate) fn record(&mut self, round: &Round) {
        let longest = round.latency.mul_f64(LATENCY_FACTOR).min(MAX_INTERVAL);
        let divisor = if round.is_forwarded { FORWARDED_DIVISOR } else { 1 };
        let interval = longest.min(round.busy * BUSY_FACTOR) / divisor;
        // It falls at once when rounds become quick.
        self.interval = smooth(self.interval, interval).min(longest);
        self.latency = smooth(self.latency, round.latency);
        self.busy = smooth(self.busy, round.busy);
        if round.concurrency <= 1 {
            // The other clients are gone, or were only occasional.
            self.concurrency.fill(0);
        }
        self.concurrency.rotate_left(1);
        self.concurrency[ROUNDS - 1] = round.concurrency;
    }

    /// Whether the member has spent its last rounds waiting for disks or the network: nearly all of the time, or for long.
    pub(crate) fn is_idle(&self) -> bool {
        self.busy * BUSY_FACTOR < self.latency || self.busy + LONG_WAIT < self.latency
    }

    /// When the round after one that began at `previous` may begin.
    ///
    /// Clients that wait for their responses have no further commands. So nothing waits once as many commands are there
    /// as were pending at once before, and a lone sequential client is never delayed.
    pub(crate) fn next_round(
        &self,
        previous: Instant,
        has_ended: bool,
        waiting: Waiting,
    ) -> Instant {
        let expected = self.concurrency.into_iter().max().unwrap_or(0).min(ENOUGH_COMMANDS);
        if waiting.commands >= expected || waiting.bytes >= ENOUGH_BYTES {
            return previous;
        }
        // While a round is in flight, its end wakes the batcher before the timer does.
        let margin = if has_ended { TIMER_DELAY } else { Duration::ZERO };
        previous + self.interval.saturating_sub(margin)
    }
}

fn smooth(average: Duration, last: Duration) -> Duration {
    (average * (SMOOTHING - 1) + last) / SMOOTHING
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: Waiting = Waiting { commands: 1, bytes: 100 };

    fn round(latency_micros: u64, busy_micros: u64, concurrency: usize) -> Round {
        let [latency, busy] = [latency_micros, busy_micros].map(Duration::from_micros);
        Round { latency, busy, concurrency, is_forwarded: false }
    }

    fn steady(round: &Round) -> Pace {
        let mut pace = Pace::default();
        (0..200).for_each(|_| pace.record(round));
        pace
    }

    /// The time from the start of a round to that of the next, to the nearest microsecond.
    fn micros(pace: &Pace, has_ended: bool, waiting: Waiting) -> u128 {
        let now = Instant::now();
        ((pace.next_round(now, has_ended, waiting) - now).as_nanos() + 500) / 1000
    }

    #[test]
    fn the_interval_follows_the_work_of_a_round_and_not_its_waits() {
        let interval = |round| micros(&steady(&round), false, ONE);
        assert_eq!(interval(round(4_000, 2_000, 5)), 6_000);
        assert_eq!(interval(round(50_000, 100, 5)), 800, "a slow disk, or distant members");
        assert_eq!(interval(round(50_000, 40_000, 5)), 10_000);
        assert_eq!(interval(Round { is_forwarded: true, ..round(4_000, 2_000, 5) }), 2_000);
    }

    #[test]
    fn distant_members_are_idle_even_on_slow_processors() {
        let rounds = [round(4_000, 1_000, 8), round(10_000, 500, 8), round(100_000, 30_000, 8)];
        assert_eq!(rounds.map(|round| steady(&round).is_idle()), [false, true, true]);
    }

    #[test]
    fn slow_rounds_do_not_delay_later_quick_ones() {
        let mut pace = steady(&round(50_000, 40_000, 5));
        pace.record(&round(400, 200, 2));
        assert_eq!(micros(&pace, false, ONE), 600);
    }

    #[test]
    fn a_fast_member_waits_only_for_the_round_in_flight() {
        let pace = steady(&round(400, 200, 5));
        assert_eq!([micros(&pace, false, ONE), micros(&pace, true, ONE)], [600, 0]);
    }

    #[test]
    fn nothing_waits_for_commands_that_no_client_has() {
        let commands = |commands| Waiting { commands, ..ONE };
        let mut pace = steady(&round(4_000, 2_000, 5));
        assert_eq!([4, 5].map(|count| micros(&pace, true, commands(count))), [5_000, 0]);
        pace.record(&round(4_000, 2_000, 1));
        assert_eq!([false, true].map(|has_ended| micros(&pace, has_ended, ONE)), [0, 0]);
    }

    #[test]
    fn many_or_large_commands_do_not_wait() {
        let pace = steady(&round(4_000, 2_000, 1000));
        assert_eq!(micros(&pace, false, Waiting { commands: ENOUGH_COMMANDS, ..ONE }), 0);
        assert_eq!(micros(&pace, false, Waiting { bytes: ENOUGH_BYTES, ..ONE }), 0);
    }
}
