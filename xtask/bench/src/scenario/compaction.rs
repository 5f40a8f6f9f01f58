//! The `compaction` scenario: compares puts before and during a large compaction.

use std::time::Instant;

use anyhow::{Context, Result};
use indicatif::ProgressBar;

use crate::client::admin_client::{AdminClient, Wait};
use crate::cluster::Cluster;
use crate::load::fill::fill;
use crate::load::keys::{Keys, Order};
use crate::load::workloads::Puts;
use crate::load::{LoadConfig, measure};
use crate::outcome::Measured;
use crate::program::Program;
use crate::run_config::RunConfig;

const CLIENTS: usize = 64;

/// Runs the scenario once. Every key is put twice, so the compaction removes half of the records.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Measured> {
    let cluster = Cluster::start(program, 1, &config.scratch).await?;
    progress.set_message("fill");
    for _ in 0..2 {
        fill(
            &cluster.addresses(),
            config.keys / 2,
            Order::Sequential,
            config.value_bytes,
            progress,
        )
        .await?;
    }
    let load_config = LoadConfig {
        connections: config.connections.min(CLIENTS),
        clients: CLIENTS,
        warm_up: config.warm_up,
        duration: config.duration,
        rate: None,
    };
    let puts = Puts {
        keys: Keys { count: config.keys / 2, order: Order::Random },
        clients: CLIENTS as u64,
        value_bytes: config.value_bytes,
    };
    progress.set_message("put before the compaction");
    let before = measure(&cluster, load_config, puts.clone()).await?;
    progress.set_message("put during the compaction");
    let compaction = tokio::spawn(compact(AdminClient::new(cluster.addresses()[0])?));
    let mut during = measure(&cluster, load_config, puts).await?;
    during.set("compaction s", compaction.await??);
    let rates = before.get("requests/s").zip(during.get("requests/s"));
    let (rate_before, rate_during) = rates.context("the measurement has no rate")?;
    during.set("of before", rate_during / rate_before);
    Ok(vec![("put before compaction", before), ("put during compaction", during)])
}

/// Runs a physical compaction up to the current revision. Returns its duration in seconds.
async fn compact(admin: AdminClient) -> Result<f64> {
    let revision = admin.revision().await?;
    let begin = Instant::now();
    admin.compact(revision, Wait::UntilPhysical).await?;
    Ok(begin.elapsed().as_secs_f64())
}
