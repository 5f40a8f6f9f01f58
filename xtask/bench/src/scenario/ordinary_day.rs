//! The `ordinary-day` scenario: three members that are idle, and then get puts at low rates.

use std::time::Instant;

use anyhow::Result;
use indicatif::ProgressBar;

use crate::figures::Figures;
use crate::load::LoadConfig;
use crate::load::keys::{Keys, Order};
use crate::load::workloads::Puts;
use crate::outcome::Outcome;
use crate::program::Program;
use crate::run_config::RunConfig;
use crate::scenario::scenario_run::{Effect, ScenarioRun};

pub(crate) const IDLE: &str = "idle cluster";
pub(crate) const SLOW_PUTS: &str = "put, 300/s";
pub(crate) const FAST_PUTS: &str = "put, 2000/s";
pub(crate) const LOADS: [&str; 3] = [IDLE, SLOW_PUTS, FAST_PUTS];

/// The idle cluster is measured for so many durations, since CPU time is counted in steps of 10 ms.
pub(crate) const IDLE_DURATIONS: u32 = 4;
const CLIENTS: usize = 30;
/// One for each member.
const CONNECTIONS: usize = 3;

/// Runs the scenario once.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Outcome> {
    let mut run = ScenarioRun::start(program, 3, config, progress).await?;
    if config.selects(IDLE) {
        run.set_message(IDLE);
        tokio::time::sleep(config.warm_up).await;
        let (before, begin) = (run.cluster.usage()?, Instant::now());
        tokio::time::sleep(config.duration * IDLE_DURATIONS).await;
        let used = (run.cluster.usage()? - before).cpu_seconds;
        let mut figures = Figures::default();
        figures.set("CPU ms/s", used * 1000.0 / begin.elapsed().as_secs_f64());
        run.record(IDLE, figures);
    }
    for (name, rate) in [(SLOW_PUTS, 300.0), (FAST_PUTS, 2000.0)] {
        let load = LoadConfig {
            rate: Some(rate),
            connections: CONNECTIONS,
            ..config.load_config(CLIENTS)
        };
        let keys = Keys { count: 1 << 40, order: Order::Sequential };
        let puts = Puts { keys, clients: CLIENTS as u64, value_bytes: config.value_bytes };
        run.load(name, Effect::Writes, load, puts).await?;
    }
    Ok(run.finish())
}
