//! The `watch` scenario: measures the throughput and latency of events sent to many watchers.

use anyhow::{Context, Result};
use bytes::Bytes;
use indicatif::ProgressBar;
use tonic::Status;

use crate::client::kv_requests;
use crate::client::request_headers::Method;
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::load::watchers::{Epoch, Watchers, watcher};
use crate::load::{LoadConfig, Phase, RequestContext, Workload, measure_with_phase};
use crate::outcome::Measured;
use crate::program::Program;
use crate::run_config::RunConfig;

/// Each stream has its own connection.
pub(super) const STREAMS: usize = 100;
pub(super) const WATCHERS_PER_STREAM: usize = 10;
/// Enough writers that the servers, and not the disk syncs, limit the event rate.
pub(super) const WRITERS: usize = 16;
const KEY: &[u8] = b"watched";

/// Runs the scenario once.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Measured> {
    let cluster = Cluster::start(program, 3, &config.scratch).await?;
    progress.set_message("watch");
    let (epoch, phase) = (Epoch::now(), Phase::new());
    let plans = vec![vec![watcher(KEY, b""); WATCHERS_PER_STREAM]; STREAMS];
    let watchers = Watchers::open(&cluster.addresses(), plans, epoch, phase.clone()).await?;
    let puts = TimestampedPuts { epoch, key: Bytes::from_static(KEY) };
    Ok(vec![("watch", measure(&cluster, config, watchers, phase, puts).await?)])
}

/// Runs the puts whose events the watchers get. The costs are those of 1,000 events.
pub(super) async fn measure(
    cluster: &Cluster,
    config: &RunConfig,
    watchers: Watchers,
    phase: Phase,
    puts: impl Workload,
) -> Result<Figures> {
    let load_config = LoadConfig { connections: WRITERS, ..config.load_config(WRITERS) };
    let puts = measure_with_phase(cluster, load_config, phase, puts).await?;
    let stats = watchers.close()?;
    let events = stats.events as f64 / load_config.duration.as_secs_f64();
    let rate = puts.get("requests/s").context("the measurement has no rate")?;
    let mut figures = Figures::default();
    figures.set("events/s", events);
    figures.set_percentile("p50 ms", &stats.microseconds, 0.5);
    figures.set_percentile("p99 ms", &stats.microseconds, 0.99);
    // Converts the cost per 1000 puts to the cost per 1000 events.
    for name in ["server CPU s/1000", "client CPU s/1000"] {
        let cost = puts.get(name).context("the measurement has no CPU time")?;
        figures.set(name, cost * rate / events);
    }
    figures.set("requests/s", rate);
    figures.set("resident MiB", puts.get("resident MiB").context("the measurement has no RSS")?);
    Ok(figures)
}

/// Puts whose value is the time at which they were sent.
#[derive(Clone)]
pub(super) struct TimestampedPuts {
    pub(super) epoch: Epoch,
    pub(super) key: Bytes,
}

impl Workload for TimestampedPuts {
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let value = Bytes::copy_from_slice(&self.epoch.timestamp());
        context.connection.unary(Method::Put, &kv_requests::put(self.key.clone(), value)).await?;
        Ok(1)
    }
}
