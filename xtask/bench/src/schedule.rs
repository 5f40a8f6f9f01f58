//! The order of the benchmark runs, and their estimated durations.

use std::collections::VecDeque;
use std::time::Duration;

use crate::run_config::{Purpose, RunConfig};
use crate::scenario::Scenario;

/// The maximum duration of a load in a run that only counts syncs or copies.
const MAX_COUNT_DURATION: Duration = Duration::from_secs(3);

/// One run of a scenario on one program.
#[derive(Debug, Clone)]
pub(crate) struct Step {
    pub(crate) scenario: Scenario,
    /// The index of the program.
    pub(crate) program: usize,
    /// The number of the run, starting at 1.
    pub(crate) run: usize,
    pub(crate) config: RunConfig,
    pub(crate) estimate: Duration,
}

/// The steps that are still to come.
#[derive(Debug, Default)]
pub(crate) struct Schedule(VecDeque<Step>);

impl Schedule {
    /// Adds `runs` runs of the scenario on each program. The order of the programs alternates.
    pub(crate) fn add(
        &mut self,
        scenario: Scenario,
        runs: usize,
        programs: usize,
        config: &RunConfig,
    ) {
        for run in 1..=runs {
            let order: Vec<usize> = match run % 2 {
                1 => (0..programs).collect(),
                _ => (0..programs).rev().collect(),
            };
            for program in order {
                let (config, estimate) = (config.clone(), scenario.estimate(config));
                self.0.push_back(Step { scenario, program, run, config, estimate });
            }
        }
    }

    /// Adds one short run on each program that counts syncs or copies.
    pub(crate) fn add_count_run(
        &mut self,
        purpose: Purpose,
        scenario: Scenario,
        programs: usize,
        config: &RunConfig,
    ) {
        let duration = config.duration.min(MAX_COUNT_DURATION);
        let config = RunConfig { duration, warm_up: duration / 5, purpose, ..config.clone() };
        self.add(scenario, 1, programs, &config);
    }

    /// Puts all first runs first, and so on. A passing disturbance then hits few pairs of one load.
    pub(crate) fn interleave(&mut self) {
        self.0.make_contiguous().sort_by_key(|step| step.run);
    }

    pub(crate) fn next(&mut self) -> Option<Step> {
        self.0.pop_front()
    }

    /// Returns the estimated duration of the remaining steps.
    pub(crate) fn remaining(&self) -> Duration {
        self.0.iter().map(|step| step.estimate).sum()
    }

    /// Uses the duration of a finished step as the estimate for its repetitions.
    pub(crate) fn update_estimates(&mut self, done: &Step, took: Duration) {
        let same = |step: &&mut Step| {
            step.scenario == done.scenario
                && step.program == done.program
                && step.config.purpose == done.config.purpose
                && step.config.loads == done.config.loads
        };
        self.0.iter_mut().filter(same).for_each(|step| step.estimate = took);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> RunConfig {
        RunConfig {
            duration: Duration::from_secs(10),
            warm_up: Duration::from_secs(2),
            clients: 1,
            connections: 1,
            rate: None,
            value_bytes: 1,
            keys: 1,
            earlier: None,
            etcd: None,
            pods: crate::load::pods::Pods { count: 1, bytes: 1 },
            nodes: Vec::new(),
            pods_per_node: 0,
            kubernetes: crate::load::cluster_traffic::Release::V1_34,
            go_client: false,
            kube_apiserver: std::path::PathBuf::new(),
            scratch: std::path::PathBuf::new(),
            loads: Vec::new(),
            purpose: Purpose::Measure,
        }
    }

    #[test]
    fn the_order_of_programs_alternates() {
        let mut schedule = Schedule::default();
        schedule.add(Scenario::Idle, 3, 2, &config());
        let order: Vec<_> =
            std::iter::from_fn(|| schedule.next()).map(|step| (step.run, step.program)).collect();
        assert_eq!(order, [(1, 0), (1, 1), (2, 1), (2, 0), (3, 0), (3, 1)]);
    }

    #[test]
    fn a_finished_run_updates_the_estimate_for_the_same_server() {
        let mut schedule = Schedule::default();
        schedule.add(Scenario::Idle, 2, 2, &config());
        let first = schedule.next().expect("there are four steps");
        schedule.update_estimates(&first, Duration::from_secs(1));
        let estimate = first.estimate;
        assert_eq!(schedule.remaining(), estimate * 2 + Duration::from_secs(1));
    }

    #[test]
    fn a_run_that_counts_syncs_is_short() {
        let mut schedule = Schedule::default();
        schedule.add_count_run(Purpose::CountSyncs, Scenario::Requests, 1, &config());
        let step = schedule.next().expect("there is one step");
        assert_eq!(
            (step.config.duration, step.config.purpose),
            (MAX_COUNT_DURATION, Purpose::CountSyncs)
        );
    }
}
