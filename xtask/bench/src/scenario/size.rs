//! The `size` scenario: one member with gigabytes of pods.

use std::time::{Duration, Instant};

use anyhow::Result;
use indicatif::ProgressBar;

use crate::client::admin_client::{AdminClient, Wait};
use crate::cluster::{Cluster, FileCache};
use crate::figures::Figures;
use crate::load::LoadConfig;
use crate::load::pods::PodReads;
use crate::outcome::Outcome;
use crate::program::Program;
use crate::run_config::RunConfig;
use crate::scenario::scenario_run::{Effect, ScenarioRun};

/// What is measured after the store is filled.
pub(crate) const LOADS: [&str; 7] = [
    "pod start",
    "pod get",
    "pod page",
    "pod get, hot",
    "pod snapshot",
    "pod compaction",
    "pod updates",
];

/// After this much the fill waits for compression, so that the disk need not hold all of it plain.
const SLICE_BYTES: u64 = 5_000_000_000;
/// The number of pods that are read often, and for how long before that is measured.
const HOT_PODS: u64 = 5000;
const HOT_WARM_UP: Duration = Duration::from_secs(15);
/// etcd deletes its old WAL files only this often. Until then they double the size of its directory.
const WAL_PURGE_INTERVAL: Duration = Duration::from_secs(30);
const MIB: f64 = (1 << 20) as f64;

/// Runs the scenario once.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Outcome> {
    let mut run = ScenarioRun::start(program, 1, config, progress).await?.with_logged_figures();
    let filled_bytes = fill(&mut run).await?;
    let pods = config.pods.count;
    let (gets, pages) = (config.load_config(100), config.load_config(4));
    run.load("pod get", Effect::Reads, gets, PodReads { pods, page: None }).await?;
    run.load("pod page", Effect::Reads, pages, PodReads { pods, page: Some(500) }).await?;
    let hot = PodReads { pods: pods.min(HOT_PODS), page: None };
    run.load("pod get, hot", Effect::Reads, LoadConfig { warm_up: HOT_WARM_UP, ..gets }, hot)
        .await?;
    let admin = AdminClient::new(run.cluster.addresses()[0])?;
    if config.selects("pod snapshot") {
        run.set_message("snapshot");
        let figures = timed(&run.cluster, admin.read_snapshot()).await?;
        run.record("pod snapshot", figures);
    }
    let mut puts = pods;
    if config.selects("pod compaction") {
        run.set_message("compaction");
        config.pods.put(&run.cluster.addresses(), puts..puts + pods / 4).await?;
        puts += pods / 4;
        run.cluster.settle().await?;
        let figures = timed(&run.cluster, compact(&admin)).await?;
        run.record("pod compaction", figures);
    }
    if config.selects("pod updates") {
        updates(&mut run, &admin, puts, filled_bytes).await?;
    }
    if config.selects("pod start") {
        run.set_message("start again");
        for (name, cache) in
            [("pod start", FileCache::Kept), ("pod start, cold", FileCache::Evicted)]
        {
            let mut figures = Figures::default();
            figures.set("seconds", run.cluster.kill_and_start(cache).await?.as_secs_f64());
            figures.set("CPU s", run.cluster.usage()?.cpu_seconds);
            figures.set("resident MiB", run.cluster.resident_bytes()? as f64 / MIB);
            run.record(name, figures);
        }
    }
    Ok(run.finish())
}

/// Creates the pods, and returns the size of the data directory.
async fn fill(run: &mut ScenarioRun<'_>) -> Result<u64> {
    run.set_message("fill");
    let (pods, cluster) = (run.config.pods, &run.cluster);
    let slice = (SLICE_BYTES / pods.bytes.max(1) as u64).max(1);
    let (mut seconds, mut cpu_seconds) = (0.0, 0.0);
    for first in (0..pods.count).step_by(slice as usize) {
        let (begin, before) = (Instant::now(), cluster.usage()?);
        pods.put(&cluster.addresses(), first..pods.count.min(first + slice)).await?;
        seconds += begin.elapsed().as_secs_f64();
        cpu_seconds += (cluster.usage()? - before).cpu_seconds;
        cluster.settle().await?;
    }
    let mut figures = Figures::default();
    figures.set("seconds", seconds);
    figures.set("CPU s", cpu_seconds);
    figures.set("CPU s until settled", cluster.usage()?.cpu_seconds);
    figures.set("resident MiB", cluster.resident_bytes()? as f64 / MIB);
    tokio::time::sleep(WAL_PURGE_INTERVAL).await;
    let bytes = cluster.settle().await?;
    figures.set("disk MiB", bytes as f64 / MIB);
    run.record("pod fill", figures);
    Ok(bytes)
}

/// Updates a tenth of the pods and compacts, ten times. Records the greatest sizes before a compaction,
/// and the times of the compactions, which also rewrite files.
async fn updates(
    run: &mut ScenarioRun<'_>,
    admin: &AdminClient,
    first_put: u64,
    filled_bytes: u64,
) -> Result<()> {
    run.set_message("updates");
    let (pods, tenth) = (run.config.pods, run.config.pods.count / 10);
    let (mut disk, mut unsettled, mut size) = (0, 0, 0);
    let mut compactions = Vec::new();
    for first in (0..10).map(|round| first_put + round * tenth) {
        pods.put(&run.cluster.addresses(), first..first + tenth).await?;
        unsettled = unsettled.max(run.cluster.disk_bytes()?);
        disk = disk.max(run.cluster.settle().await?);
        size = size.max(admin.status().await?.db_size);
        let begin = Instant::now();
        compact(admin).await?;
        compactions.push(begin.elapsed());
    }
    let mut figures = Figures::default();
    figures.set("disk / after the fill", disk as f64 / filled_bytes as f64);
    figures.set("the same before it settles", unsettled as f64 / filled_bytes as f64);
    figures.set("all compactions s", compactions.iter().sum::<Duration>().as_secs_f64());
    figures
        .set("slowest compaction s", compactions.iter().max().map_or(0.0, Duration::as_secs_f64));
    figures.set("db size / live values", size as f64 / (pods.count as f64 * pods.bytes as f64));
    run.record("pod updates", figures);
    Ok(())
}

async fn compact(admin: &AdminClient) -> Result<()> {
    admin.compact(admin.revision().await?, Wait::UntilPhysical).await
}

async fn timed(cluster: &Cluster, work: impl Future<Output = Result<()>>) -> Result<Figures> {
    let (begin, before) = (Instant::now(), cluster.usage()?);
    work.await?;
    let (mut figures, used) = (Figures::default(), cluster.usage()? - before);
    figures.set("seconds", begin.elapsed().as_secs_f64());
    figures.set("CPU s", used.cpu_seconds);
    figures.set("written MiB", used.written_bytes as f64 / MIB);
    Ok(figures)
}
