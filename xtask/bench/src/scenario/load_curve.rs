//! The `load-curve` scenario: measures latency against offered load in an open loop, up to the
//! throughput that a closed loop reached.

use anyhow::{Context, Result};
use indicatif::ProgressBar;

use crate::client::kv_requests::Consistency;
use crate::load::keys::{Keys, Order};
use crate::load::workloads::{Gets, Puts};
use crate::load::{LoadConfig, Workload};
use crate::outcome::{Chart, Outcome, Point};
use crate::program::Program;
use crate::run_config::RunConfig;
use crate::scenario::scenario_run::{Effect, ScenarioRun};

/// The offered rates, in percent of the closed-loop throughput.
pub(crate) const PERCENT: [u32; 7] = [10, 25, 50, 70, 80, 90, 100];
pub(crate) const LOADS: [&str; 2] = ["put", "get"];
/// Keys that gets choose from.
const READ_KEYS: u64 = 10_000;

/// Runs the scenario once, on three members.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Outcome> {
    let mut run = ScenarioRun::start(program, 3, config, progress).await?;
    let clients = config.clients as u64;
    let keys = Keys { count: 1 << 40, order: Order::Sequential };
    let puts = Puts { keys, clients, value_bytes: config.value_bytes };
    curve(&mut run, "put", Effect::Writes, puts).await?;
    run.fill(READ_KEYS, config.value_bytes).await?;
    let keys = Keys { count: READ_KEYS, order: Order::Random };
    let gets = Gets { keys, clients, consistency: Consistency::Linearizable };
    curve(&mut run, "get", Effect::Reads, gets).await?;
    Ok(run.finish())
}

async fn curve<S: Workload>(
    run: &mut ScenarioRun<'_>,
    name: &str,
    effect: Effect,
    workload: S,
) -> Result<()> {
    let load_config = run.config.load_config(run.config.clients);
    if !run.config.selects(name) {
        return Ok(());
    }
    let Some(peak) = run.measure(name, effect, load_config, workload.clone()).await? else {
        return Ok(());
    };
    let peak = peak.get("requests/s").context("the measurement has no rate")?;
    for percent in PERCENT {
        let rate = peak * f64::from(percent) / 100.0;
        let load_config = LoadConfig { rate: Some(rate), ..load_config };
        let point_name = format!("{name} at {percent} %");
        if let Some(figures) =
            run.measure(&point_name, effect, load_config, workload.clone()).await?
        {
            let point = Point { chart: Chart::Offered, curve: name.to_owned() };
            run.record_point(point_name, point, figures);
        }
    }
    Ok(())
}
