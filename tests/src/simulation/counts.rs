//! What runs have done and reached.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use clap::ValueEnum as _;

use super::options::name;
use crate::torture::Rare;

/// The counts of one run or of many. The library and the driver each write theirs to a file, as lines such as
/// `faults 7` and `reached snapshot-installed 2`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) simulated: Duration,
    /// Of all processes.
    pub(super) processor: Duration,
    /// Puts, deletes, txns and ranges whose responses were checked.
    pub(super) requests: u64,
    pub(super) faults: u64,
    pub(super) reached: BTreeMap<Rare, u64>,
}

impl Counts {
    /// Adds the lines of such a file. Lines with other counts are left out.
    pub(super) fn add_text(&mut self, text: &str) -> Result<()> {
        for line in text.lines() {
            let number = |word: &str| word.parse::<u64>().with_context(|| format!("in `{line}`"));
            match Vec::from_iter(line.split(' '))[..] {
                ["nanos", count] => self.simulated += Duration::from_nanos(number(count)?),
                ["cpu_nanos", count] => self.processor += Duration::from_nanos(number(count)?),
                ["requests", count] => self.requests += number(count)?,
                ["faults", count] => self.faults += number(count)?,
                ["reached", state, count] => {
                    let state = Rare::from_str(state, false)
                        .map_err(|_| anyhow!("the library counts `{state}`, which is no `Rare`"))?;
                    self.reach(state, number(count)?);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// The text of such a file.
    pub(super) fn text(&self) -> String {
        let mut text = format!(
            "nanos {}\ncpu_nanos {}\nrequests {}\nfaults {}\n",
            self.simulated.as_nanos(),
            self.processor.as_nanos(),
            self.requests,
            self.faults
        );
        for (state, count) in &self.reached {
            writeln!(text, "reached {} {count}", name(state)).expect("a string takes all");
        }
        text
    }

    pub(super) fn reach(&mut self, state: Rare, count: u64) {
        if count > 0 {
            *self.reached.entry(state).or_default() += count;
        }
    }

    pub(super) fn add(&mut self, other: &Counts) {
        self.simulated += other.simulated;
        self.processor += other.processor;
        self.requests += other.requests;
        self.faults += other.faults;
        other.reached.iter().for_each(|(state, count)| self.reach(*state, *count));
    }

    /// The names of the rare states that were never reached.
    pub(super) fn missed(&self) -> Vec<String> {
        let all = Rare::value_variants().iter();
        all.filter(|state| !self.reached.contains_key(state)).map(name).collect()
    }

    /// The amounts of time, requests and faults.
    pub(super) fn amounts(&self) -> String {
        format!(
            "{:.0} simulated seconds, {} requests and {} faults in {:.1} CPU seconds",
            self.simulated.as_secs_f64(),
            self.requests,
            self.faults,
            self.processor.as_secs_f64()
        )
    }

    /// The same for each second of a processor.
    pub(super) fn rates(&self) -> String {
        let rate = |amount: f64| amount / self.processor.as_secs_f64();
        format!(
            "{:.1} simulated seconds, {:.0} requests and {:.2} faults for each CPU second",
            rate(self.simulated.as_secs_f64()),
            rate(self.requests as f64),
            rate(self.faults as f64)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_the_library_and_the_driver_add_up() {
        let mut counts = Counts::default();
        let library =
            "hash 1f\nnanos 60000000000\ncpu_nanos 4000000000\nreached snapshot-installed 2";
        counts.add_text(library).unwrap();
        let mut driver = Counts { requests: 1000, faults: 6, ..Counts::default() };
        driver.reach(Rare::SnapshotInstalled, 1);
        counts.add_text(&driver.text()).unwrap();
        assert_eq!(counts.reached, BTreeMap::from([(Rare::SnapshotInstalled, 3)]));
        assert_eq!(
            counts.rates(),
            "15.0 simulated seconds, 250 requests and 1.50 faults for each CPU second"
        );
    }

    #[test]
    fn a_state_is_missed_until_it_is_counted() {
        let is_missed = |counts: &Counts| counts.missed().contains(&"snapshot-installed".into());
        let mut counts = Counts::default();
        counts.add_text("reached snapshot-installed 0").unwrap();
        assert!(is_missed(&counts));
        counts.add_text("reached snapshot-installed 1").unwrap();
        assert!(!is_missed(&counts));
        assert!(counts.add_text("reached a-typing-error 1").is_err());
    }
}
