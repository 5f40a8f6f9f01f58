//! Measures how much other programs slow a test down, for tests that check limits of real time.

use std::fs;

/// The processor time over which one measurement averages, in hundredths of a second.
const WINDOW_TICKS: u64 = 200;
/// A limit stays a limit, however busy the machine is.
const MAX_FACTOR: u64 = 20;

/// Compares the processor time of this process and its children with that of the whole machine.
pub struct Slowdown {
    window_start: Ticks,
    factor: u32,
}

#[derive(Clone, Copy, Default)]
struct Ticks {
    all: u64,
    idle: u64,
    own: u64,
}

impl Slowdown {
    /// Begins the first measurement.
    pub fn start() -> Slowdown {
        Slowdown { window_start: Ticks::now(), factor: 1 }
    }

    /// Computes for one measurement, so that a test can choose its load by the result.
    pub fn probe() -> Slowdown {
        let slowdown = Slowdown::start();
        while Ticks::now().all < slowdown.window_start.all + WINDOW_TICKS {}
        slowdown
    }

    /// The greatest slowdown between any calls so far. It is 1 unless the processors were saturated,
    /// and at least half of their time went to other programs.
    pub fn factor(&mut self) -> u32 {
        let now = Ticks::now();
        if now.all >= self.window_start.all + WINDOW_TICKS {
            self.factor = self.factor.max(now.slowdown_since(self.window_start));
            self.window_start = now;
        }
        self.factor
    }
}

impl Ticks {
    fn now() -> Ticks {
        let machine = fs::read_to_string("/proc/stat").expect("Linux has this file");
        let threads = fs::read_dir("/proc/self/task").expect("Linux lists threads").flatten();
        // A thread or a child may have ended.
        let children: String =
            threads.flat_map(|it| fs::read_to_string(it.path().join("children"))).collect();
        let own = children.split_whitespace().chain(["self"]).filter_map(|process| {
            let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
            Some(sum(stat.rsplit_once(')')?.1, 11, 4))
        });
        Ticks { all: sum(&machine, 1, 8), idle: sum(&machine, 4, 2), own: own.sum() }
    }

    fn slowdown_since(self, start: Ticks) -> u32 {
        let (all, idle) = (self.all - start.all, self.idle.saturating_sub(start.idle));
        let own = self.own.saturating_sub(start.own).max(1);
        if idle * 4 > all { 1 } else { ((all - idle) / own).clamp(1, MAX_FACTOR) as u32 }
    }
}

fn sum(fields: &str, first: usize, count: usize) -> u64 {
    fields.split_whitespace().skip(first).take(count).flat_map(str::parse::<u64>).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_other_programs_on_a_saturated_machine_slow_a_test_down() {
        for (idle, own, factor) in [(0, 190, 1), (150, 5, 1), (0, 40, 5), (0, 0, 20)] {
            assert_eq!(Ticks { all: 200, idle, own }.slowdown_since(Ticks::default()), factor);
        }
    }
}
