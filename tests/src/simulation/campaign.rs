//! Runs one seed or many, and reports what they have done.

use std::num::NonZero;
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::counts::Counts;
use super::launcher::{Launcher, Outcome, Trace};
use super::options::{Options, Scenario, name};

/// So many seeds must reach every rare state. Otherwise a change of the server or of the draws has closed a way to it.
const SEEDS_FOR_ALL_STATES: u64 = 200;

struct Campaign<'c> {
    options: &'c Options,
    launcher: Launcher,
    print: &'c (dyn Fn(String) + Sync),
    /// How many seeds run at most.
    seeds: u64,
    /// No seed starts later.
    end: Option<Instant>,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    started: u64,
    passed: u64,
    failed: u64,
    /// One job could not start a run. The others stop too, so that its error is reported at once.
    cannot_launch: bool,
    /// Of the seeds that have passed.
    counts: Counts,
}

/// Runs the seeds of `options`. `print` gets a line for each seed, and a report. With a single seed it also gets the plan
/// and each fault.
///
/// # Errors
///
/// When a seed has failed, many seeds have missed a rare state, or a run cannot be started.
pub fn run(options: &Options, print: impl Fn(String) + Sync) -> Result<()> {
    options.scenario.check()?;
    let trace = if options.trace { Trace::Kept } else { Trace::OnlyHashed };
    let launcher = Launcher::prepare(&options.scenario, trace)?;
    let end = options.minutes.map(|minutes| Instant::now() + Duration::from_mins(minutes));
    let seeds = options.seeds.unwrap_or(if end.is_some() { u64::MAX } else { 1 });
    let campaign =
        Campaign { options, launcher, print: &print, seeds, end, progress: Mutex::default() };
    let processors = thread::available_parallelism().map_or(1, NonZero::get);
    // Launchers that run side by side begin at different processors.
    let first = std::process::id() as usize % processors;
    thread::scope(|scope| {
        let campaign = &campaign;
        let start = |job| scope.spawn(move || campaign.work(first + job));
        let jobs = Vec::from_iter((0..options.jobs.unwrap_or(processors)).map(start));
        jobs.into_iter().try_for_each(|job| job.join().expect("no job panics"))
    })?;
    let progress = campaign.progress();
    progress.report().into_iter().for_each(&print);
    progress.judge(&options.scenario)
}

impl Campaign<'_> {
    /// Runs one seed after the other.
    fn work(&self, processor: usize) -> Result<()> {
        while let Some(scenario) = self.next_scenario() {
            let print_if_alone = |line| {
                if self.seeds == 1 {
                    (self.print)(line);
                }
            };
            let outcome = self.launcher.launch(&scenario, processor, print_if_alone);
            let outcome = outcome.inspect_err(|_| self.progress().cannot_launch = true)?;
            self.record(&scenario, outcome);
        }
        Ok(())
    }

    fn next_scenario(&self) -> Option<Scenario> {
        let mut progress = self.progress();
        let is_over = progress.started == self.seeds
            || progress.cannot_launch
            || progress.failed >= self.options.failures
            || self.end.is_some_and(|end| Instant::now() >= end);
        if is_over {
            return None;
        }
        let first = &self.options.scenario;
        let seed = first.seed.wrapping_add(progress.started);
        progress.started += 1;
        Some(Scenario { seed, ..first.clone() })
    }

    fn record(&self, scenario: &Scenario, outcome: Outcome) {
        let Outcome { failure, hash, counts, kept } = outcome;
        let seed = scenario.seed;
        // The lock also keeps the lines of one seed together.
        let mut progress = self.progress();
        if let Some(failure) = failure {
            progress.failed += 1;
            (self.print)(format!("seed {seed} has failed, with trace {hash}: {failure}"));
            (self.print)(format!("  repeat it with: {}", self.launcher.command_line(scenario)));
        } else {
            progress.passed += 1;
            progress.counts.add(&counts);
            (self.print)(format!(
                "seed {seed} has passed, with trace {hash}: {}",
                counts.amounts()
            ));
        }
        if let Some(kept) = kept {
            (self.print)(format!("  its logs are in {}", kept.display()));
        }
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().expect("no job panics")
    }
}

impl Progress {
    fn report(&self) -> Vec<String> {
        if self.passed == 0 {
            return Vec::new();
        }
        let mut lines = vec![
            format!(
                "\n{} of {} seeds have passed: {}",
                self.passed,
                self.started,
                self.counts.amounts()
            ),
            self.counts.rates(),
        ];
        let reached = self.counts.reached.iter();
        lines.extend(reached.map(|(state, count)| format!("{count:>9} {}", name(state))));
        let missed = self.counts.missed();
        if !missed.is_empty() {
            lines.push(format!("never reached: {}", missed.join(", ")));
        }
        lines
    }

    fn judge(&self, scenario: &Scenario) -> Result<()> {
        ensure!(self.failed == 0, "{} of {} seeds have failed", self.failed, self.started);
        let missed = self.counts.missed();
        let may_miss = self.passed < SEEDS_FOR_ALL_STATES || scenario.is_narrowed();
        ensure!(may_miss || missed.is_empty(), "no seed has reached {}", missed.join(", "));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::{Parser as _, ValueEnum as _};

    use super::*;
    use crate::torture::Rare;

    #[test]
    fn many_free_seeds_fail_if_they_miss_a_rare_state() {
        let free = Options::parse_from(["simulate"]).scenario;
        let narrowed = Options::parse_from(["simulate", "--faults=kill"]).scenario;
        let mut progress = Progress { passed: SEEDS_FOR_ALL_STATES - 1, ..Progress::default() };
        let others = Rare::value_variants().iter().filter(|it| **it != Rare::SnapshotInstalled);
        others.for_each(|state| progress.counts.reach(*state, 1));
        assert!(progress.judge(&free).is_ok());
        progress.passed += 1;
        let error = progress.judge(&free).unwrap_err();
        assert_eq!(error.to_string(), "no seed has reached snapshot-installed");
        assert!(progress.judge(&narrowed).is_ok());
        progress.counts.reach(Rare::SnapshotInstalled, 1);
        assert!(progress.judge(&free).is_ok());
    }
}
