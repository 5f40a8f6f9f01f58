//! Puts at a fixed rate to the leader of three members that are far apart.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::stage::Stage;
use crate::client::admin_client::AdminClient;
use crate::cluster::Setup;
use crate::figures::Figures;
use crate::load::keys::{Keys, Order};
use crate::load::workloads::Puts;
use crate::load::{LoadConfig, Phase, measure_at};

const ROUND_TRIP: Duration = Duration::from_millis(300);
/// One and ten round trips.
const FLAGS: [&str; 2] = ["--heartbeat-interval=300", "--election-timeout=3000"];
const RATE: f64 = 130.0;
/// Enough that no put waits for an idle client.
const CLIENTS: usize = 1000;

pub(super) async fn run(stage: Stage<'_>) -> Result<Figures> {
    let (config, flags) = (stage.config, FLAGS.map(str::to_owned).into());
    let setup = Setup { flags, round_trip: Some(ROUND_TRIP), ..Setup::default() };
    let cluster = stage.start(3, setup).await?;
    let leader = cluster.leader_address().await?;
    let load = LoadConfig {
        rate: config.rate.or(Some(RATE)),
        warm_up: config.warm_up.max(4 * ROUND_TRIP),
        ..config.load_config(CLIENTS)
    };
    let keys = Keys { count: 1 << 40, order: Order::Sequential };
    let puts = Puts { keys, clients: CLIENTS as u64, value_bytes: config.value_bytes };
    let figures = measure_at(&cluster, &[leader], load, Phase::new(), puts).await?;

    ensure!(cluster.leader_address().await? == leader, "the leader has changed");
    let rate = figures.get("requests/s").context("the measurement has no rate")?;
    let revision = AdminClient::new(leader)?.revision().await?;
    ensure!(revision as f64 > rate * load.duration.as_secs_f64(), "puts are missing");
    let wait = figures.get("p50 ms").or(figures.get("max ms"));
    ensure!(wait >= Some(ROUND_TRIP.as_millis() as f64), "puts took less than a round trip");
    Ok(figures)
}
