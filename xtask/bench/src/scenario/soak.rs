//! The `soak` scenario: runs full load for a long time, and measures memory, disk usage, leader
//! changes and the longest stall.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use indicatif::ProgressBar;
use tokio::task::JoinSet;

use crate::client::admin_client::{AdminClient, Wait};
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::load::keys::{Keys, Order};
use crate::load::measure;
use crate::load::stall_tracker::{StallTracker, Tracked};
use crate::load::workloads::Puts;
use crate::outcome::{Measurement, Outcome, Timeline};
use crate::program::Program;
use crate::run_config::RunConfig;
use crate::scenario::sampler::{SAMPLE_INTERVAL, Sampler, leader_changes};

/// The load overwrites at most this many keys, so the store reaches its final size early.
const MAX_KEYS: u64 = 100_000;
const COMPACTION_INTERVAL: Duration = Duration::from_secs(30);
/// The number of revisions that a compaction retains.
const KEPT_REVISIONS: i64 = 50_000;
/// The first memory figure is taken after this time, when the caches are full.
const CACHE_WARM_UP: Duration = Duration::from_secs(120);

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
        sampler.sample(|| tracker.responses()).await?;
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

/// Adds the highest memory and disk usage of any member at three moments, and the leader changes.
fn summarize(timeline: &Timeline, figures: &mut Figures) {
    let Some(end) = timeline.samples.last() else { return };
    let early = CACHE_WARM_UP.as_secs_f64().min(end.seconds / 4.0);
    let at = |seconds: f64| {
        let sample = timeline.samples.iter().find(|sample| sample.seconds >= seconds);
        sample.unwrap_or(end)
    };
    let moments = [
        ("resident MiB at first", "disk MiB at first", at(early)),
        ("resident MiB halfway", "disk MiB halfway", at(end.seconds / 2.0)),
        ("resident MiB in the end", "disk MiB in the end", end),
    ];
    let max_mebibytes =
        |bytes: &[u64]| bytes.iter().copied().max().unwrap_or(0) as f64 / f64::from(1 << 20);
    for (memory, disk, sample) in moments {
        figures.set(memory, max_mebibytes(&sample.resident_bytes));
        figures.set(disk, max_mebibytes(&sample.disk_bytes));
    }
    figures.set("leader changes", leader_changes(timeline) as f64);
    let leaders = timeline.samples.iter().flat_map(|sample| &sample.leaders);
    figures.set("looks without leader", leaders.filter(|leader| **leader == 0).count() as f64);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::sampler::tests::timeline;

    #[test]
    fn memory_is_reported_at_three_moments() {
        let mut figures = Figures::default();
        summarize(&timeline(&[[1, 1, 1]; 101]), &mut figures);
        assert_eq!(figures.get("resident MiB at first"), Some(25.0));
        assert_eq!(figures.get("resident MiB halfway"), Some(50.0));
        assert_eq!(figures.get("resident MiB in the end"), Some(100.0));
        assert_eq!(figures.get("disk MiB in the end"), Some(3.0));
        assert_eq!(figures.get("looks without leader"), Some(0.0));
    }
}
