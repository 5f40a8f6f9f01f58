//! The `overload` scenario: offers more load than the members can serve, from many connections. It
//! checks the errors of rejected requests, and measures leader changes, memory and recovery time.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use indicatif::ProgressBar;

use crate::client::admin_client::AdminClient;
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::load::keys::{Keys, Order};
use crate::load::workloads::Puts;
use crate::load::{LoadConfig, RunningLoad};
use crate::outcome::{Measurement, Outcome, Timeline};
use crate::program::Program;
use crate::run_config::RunConfig;
use crate::scenario::sampler::{SAMPLE_INTERVAL, Sampler, leader_changes};

const DEFAULT_RATE: f64 = 100_000.0;
const CONNECTIONS: usize = 10_000;
/// Each client waits for its response, so this bounds the requests in flight.
const CLIENTS: usize = 40_000;
/// The errors that an overloaded member may return. etcd returns the same ones.
const OVERLOAD_ERRORS: [&str; 3] = [
    "Unknown: etcdserver: too many requests",
    "Unavailable: etcdserver: request timed out",
    "DeadlineExceeded: etcdserver: request timed out",
];
/// The cluster has recovered when a put succeeds within this time.
const RECOVERED_LATENCY: Duration = Duration::from_millis(100);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the scenario once, on three members.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Outcome> {
    let cluster = Cluster::start(program, 3, &config.scratch).await?;
    progress.set_message("connect");
    let rate = config.rate.unwrap_or(DEFAULT_RATE);
    let load_config = LoadConfig {
        connections: CONNECTIONS,
        clients: CLIENTS,
        rate: Some(rate),
        ..config.load_config(CLIENTS)
    };
    let puts = Puts {
        keys: Keys { count: 1 << 40, order: Order::Sequential },
        clients: CLIENTS as u64,
        value_bytes: config.value_bytes,
    };
    let running = RunningLoad::start(&cluster.addresses(), load_config, puts).await?;
    progress.set_message("overload");
    running.start_counting();
    let begin = Instant::now();
    let mut sampler = Sampler::start(&cluster)?;
    while begin.elapsed() + SAMPLE_INTERVAL <= config.load_duration() {
        sampler.sample(&cluster, || 0).await?;
        progress.inc(1);
    }
    let (stats, seconds) = (running.finish().await?, begin.elapsed().as_secs_f64());
    let recovery = recovery(sampler.admin()).await?;
    check(stats.failures())?;

    let mut figures = stats.figures_ignoring_failures(seconds, &[]);
    let timeline = sampler.finish();
    summarize(&timeline, &mut figures);
    figures.set("rate", rate);
    figures.set("recovery ms", recovery.as_secs_f64() * 1000.0);
    let measurement = Measurement { load: "overload".to_owned(), point: None, figures };
    Ok(Outcome { measurements: vec![measurement], timeline: Some(timeline) })
}

/// Returns the time until a put succeeds within [`RECOVERED_LATENCY`].
async fn recovery(admin: &AdminClient) -> Result<Duration> {
    let begin = Instant::now();
    loop {
        let put = tokio::time::timeout(RECOVERED_LATENCY, admin.put("overload", "over")).await;
        if let Ok(Ok(())) = put {
            return Ok(begin.elapsed());
        }
        ensure!(
            begin.elapsed() < RECOVERY_TIMEOUT,
            "no put succeeded within {RECOVERED_LATENCY:?}: {put:?}"
        );
    }
}

/// Fails if any request got an error that is not in [`OVERLOAD_ERRORS`].
fn check(failures: &BTreeMap<String, u64>) -> Result<()> {
    let is_overload =
        |status: &&String| OVERLOAD_ERRORS.iter().any(|known| status.starts_with(known));
    let other = failures.keys().find(|status| !is_overload(status));
    other.map_or(Ok(()), |status| {
        Err(anyhow::anyhow!("{status}")).context("a request failed for another reason than load")
    })
}

fn summarize(timeline: &Timeline, figures: &mut Figures) {
    let peak = timeline.samples.iter().flat_map(|sample| &sample.resident_bytes).max();
    figures.set("resident MiB", peak.map_or(0.0, |bytes| *bytes as f64 / f64::from(1 << 20)));
    figures.set("leader changes", leader_changes(timeline) as f64);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_overload_errors_are_accepted() {
        let failed = |status: &str| check(&BTreeMap::from([(status.to_owned(), 1)]));
        assert!(check(&BTreeMap::new()).is_ok());
        assert!(failed("Unknown: etcdserver: too many requests").is_ok());
        let lost = failed("Unavailable: the connection is lost: reading").expect_err("a fault");
        assert!(format!("{lost:#}").contains("the connection is lost"));
    }
}
