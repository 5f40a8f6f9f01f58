//! The `soak` scenario: runs full load for a long time, and measures memory, disk usage, leader
//! changes and the longest stall.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use indicatif::ProgressBar;
use tokio::task::JoinSet;

use crate::client::admin_client::{AdminClient, Wait};
use crate::cluster::Cluster;
use crate::load::keys::{Keys, Order};
use crate::load::measure;
use crate::load::stall_tracker::{StallTracker, Tracked};
use crate::load::workloads::Puts;
use crate::outcome::{Measurement, Outcome, Timeline};
use crate::program::Program;
use crate::run_config::RunConfig;
use crate::scenario::sampler::{SAMPLE_INTERVAL, Sampler, summarize};

/// The load overwrites at most this many keys, so the store reaches its final size early.
const MAX_KEYS: u64 = 100_000;
const COMPACTION_INTERVAL: Duration = Duration::from_secs(30);
/// The number of revisions that a compaction retains.
const KEPT_REVISIONS: i64 = 50_000;

/// Runs the scenario once, on three members.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Outcome> {
    let cluster = Cluster::start(program, 3, &config.scratch).await?;
    progress.set_message("soak");
    let tracker = StallTracker::new();
    let puts = Puts {
        keys: Keys { count: config.keys.min(MAX_KEYS), order: Order::Random },
        clients: config.clients as u64,
        value_bytes: config.value_bytes,
    };
    let tracked = Tracked { load: puts, tracker: tracker.clone() };
    let load = measure(&cluster, config.load_config(config.clients), tracked);
    let monitor = monitor(&cluster, &tracker, config.load_duration(), progress);
    let (figures, timeline) = tokio::join!(load, monitor);
    let timeline = timeline?;
    let mut figures = figures?;
    summarize(&timeline, &mut figures);
    figures.set("longest stall ms", tracker.longest_stall().as_secs_f64() * 1000.0);
    let measurement = Measurement { load: "soak".to_owned(), point: None, figures };
    Ok(Outcome { measurements: vec![measurement], timeline: Some(timeline) })
}

/// Samples the members for `duration`, and compacts periodically.
async fn monitor(
    cluster: &Cluster,
    tracker: &StallTracker,
    duration: Duration,
    progress: &ProgressBar,
) -> Result<Timeline> {
    let mut sampler = Sampler::start(cluster)?;
    let mut compactions = JoinSet::new();
    let begin = Instant::now();
    let mut next_compaction = begin + COMPACTION_INTERVAL;
    progress.set_length(duration.as_secs());
    progress.set_position(0);
    while begin.elapsed() + SAMPLE_INTERVAL <= duration {
        sampler.sample(cluster, || tracker.responses()).await?;
        progress.inc(1);
        if Instant::now() >= next_compaction {
            next_compaction += COMPACTION_INTERVAL;
            compactions.spawn(compact(sampler.admin().clone()));
        }
        while let Some(compaction) = compactions.try_join_next() {
            compaction?.context("compacting")?;
        }
    }
    while let Some(compaction) = compactions.join_next().await {
        compaction?.context("compacting")?;
    }
    Ok(sampler.finish())
}

async fn compact(admin: AdminClient) -> Result<()> {
    let revision = admin.revision().await? - KEPT_REVISIONS;
    if revision > 0 {
        admin.compact(revision, Wait::UntilCommitted).await?;
    }
    Ok(())
}
