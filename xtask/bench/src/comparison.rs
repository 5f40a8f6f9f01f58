//! What `--compare` runs, and which figures it judges. Each further figure blunts the test of all.

use crate::run_config::RunConfig;
use crate::scenario::{Scenario, large_cluster, ordinary_day};
use crate::schedule::Schedule;

/// Even, so that each build goes first equally often.
pub(crate) const PAIRS: usize = 8;
const CPU: &str = "server CPU s/1000";

/// A load of the comparison, which runs on fresh members.
pub(crate) struct Part {
    scenario: Scenario,
    pub(crate) load: &'static str,
    /// Its share of `--duration`. The loads at a fixed rate need longer for a thousand samples.
    share: f64,
    figures: &'static [&'static str],
}

pub(crate) static PARTS: [Part; 5] = [
    Part { scenario: Scenario::Requests, load: "put", share: 0.3, figures: &["requests/s", CPU] },
    Part { scenario: Scenario::Requests, load: "get", share: 0.2, figures: &["requests/s", CPU] },
    Part { scenario: Scenario::Watch, load: "watch", share: 0.2, figures: &["events/s", "p99 ms"] },
    Part {
        scenario: Scenario::OrdinaryDay,
        load: ordinary_day::SLOW_PUTS,
        share: 0.4,
        figures: &["p50 ms", "p99 ms", CPU],
    },
    Part {
        scenario: Scenario::LargeCluster,
        load: large_cluster::LOADS[0],
        share: 0.4,
        figures: &["p50 ms", "write p99 ms", "event p99 ms"],
    },
];

impl Part {
    pub(crate) fn schedule(&self, schedule: &mut Schedule, pairs: usize, config: &RunConfig) {
        let config = RunConfig {
            duration: config.duration.mul_f64(self.share),
            warm_up: config.warm_up.mul_f64(self.share),
            ..config.with_only(self.load)
        };
        schedule.add(self.scenario, pairs, 2, &config);
    }

    /// The loads and figures to judge, named as in the results.
    pub(crate) fn judged(&self, config: &RunConfig) -> Vec<(String, &'static str)> {
        let sized = |nodes: &u64| large_cluster::load_name(self.load, *nodes, config);
        let loads = match self.scenario {
            Scenario::LargeCluster => config.nodes.iter().map(sized).collect(),
            _ => vec![self.load.to_owned()],
        };
        let figures = |load: String| self.figures.iter().map(move |figure| (load.clone(), *figure));
        loads.into_iter().flat_map(figures).collect()
    }
}
