//! The `large-cluster` scenario: offers the traffic of a Kubernetes cluster at its fixed rate, and
//! measures whether writes and watchers keep up.

use std::io::{Write, stderr};
use std::time::Duration;

use anyhow::{Context, Result};
use etcd_proto::etcdserverpb::WatchCreateRequest;
use indicatif::ProgressBar;
use tokio::time::{Instant, sleep};

use crate::client::admin_client::{AdminClient, Wait};
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::load::cluster_traffic::{ClusterTraffic, Resource};
use crate::load::request_stats::milliseconds;
use crate::load::watchers::{Epoch, StreamPlan, Watchers, watcher};
use crate::load::{LoadConfig, Phase, measure_with_phase};
use crate::outcome::{Chart, Measurement, Outcome, Point, Timeline};
use crate::program::Program;
use crate::run_config::RunConfig;
use crate::scenario::sampler::{SAMPLE_INTERVAL, Sampler, summarize};

pub(crate) const LOADS: [&str; 2] = ["three members", "one member"];
const MEMBERS: [usize; 2] = [3, 1];

/// An API server watches each resource on a stream of its own. Most resources hardly change.
const WATCHED_RESOURCES: usize = 57;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
/// That of kube-apiserver. A run of less than three intervals shortens them.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(300);

/// A cluster is carried if so much of the offered load is done, within these 99th percentiles.
const MIN_DONE_PERCENT: f64 = 99.0;
const MAX_WRITE_MS: f64 = 100.0;
const MAX_EVENT_MS: f64 = 1000.0;

/// Runs each size on fresh members, until one fails. The timeline is that of the last one.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Outcome> {
    let mut outcome = Outcome::default();
    for (name, members) in LOADS.into_iter().zip(MEMBERS).filter(|(name, _)| config.selects(name)) {
        let (mut carried, mut summary) = (0, Figures::default());
        for &nodes in &config.nodes {
            let load = format!("{name}, {nodes} nodes");
            progress.set_message(load.clone());
            let cluster = Cluster::start(program, members, &config.scratch).await?;
            let (figures, timeline) = match offer(&cluster, nodes, config).await {
                Ok(measured) => measured,
                Err(error) if nodes == config.nodes[0] => return Err(error.context(load)),
                // Requests and watches fail on a server that is far behind.
                Err(error) => {
                    progress.suspend(|| writeln!(stderr(), "{load} failed: {error:#}"))?;
                    summary.set("failed at nodes", nodes as f64);
                    break;
                }
            };
            if is_carried(&figures) {
                carried = carried.max(nodes);
            }
            let point = Some(Point { chart: Chart::Nodes, curve: name.to_owned() });
            outcome.measurements.push(Measurement { load, point, figures });
            outcome.timeline = Some(timeline);
        }
        summary.set("most nodes carried", carried as f64);
        let load = name.to_owned();
        outcome.measurements.push(Measurement { load, point: None, figures: summary });
    }
    Ok(outcome)
}

async fn offer(cluster: &Cluster, nodes: u64, config: &RunConfig) -> Result<(Figures, Timeline)> {
    let (addresses, epoch, phase) = (cluster.addresses(), Epoch::now(), Phase::new());
    let traffic = ClusterTraffic::new(nodes, nodes * config.pods_per_node, epoch);
    traffic.create(addresses[0], config.load_duration().as_secs_f64()).await?;
    // Each member has one API server, and consecutive streams go to different members.
    let streams =
        (0..WATCHED_RESOURCES).flat_map(|resource| vec![stream(resource); addresses.len()]);
    let watchers = Watchers::open(&addresses, streams.collect(), epoch, phase.clone()).await?;
    let load = LoadConfig { rate: Some(traffic.rate()), ..config.load_config(config.clients) };
    let (figures, timeline) = tokio::join!(
        measure_with_phase(cluster, load, phase, traffic.clone()),
        sample_and_compact(cluster, &traffic, config.load_duration())
    );
    let (mut figures, timeline, received) = (figures?, timeline?, watchers.close()?);
    summarize(&timeline, &mut figures);
    let rate_of = |name| figures.get(name).unwrap_or(0.0);
    let (done, caused) = (rate_of("requests/s"), rate_of("moved/s") * addresses.len() as f64);
    figures.set("nodes", nodes as f64);
    figures.set("done %", 100.0 * done / traffic.rate());
    figures.set("events %", 100.0 * received.events as f64 / load.duration.as_secs_f64() / caused);
    figures.set("event p99 ms", milliseconds(&received.microseconds, 0.99));
    Ok((figures, timeline))
}

/// The stream of the API server's cache for one resource. One quiet resource is being listed.
fn stream(resource: usize) -> StreamPlan {
    let quiet = || format!("/registry/quiet-{resource}/");
    let prefix = Resource::ALL.get(resource).map_or_else(quiet, |busy| busy.prefix().to_owned());
    let range = watcher(prefix.as_bytes(), format!("{prefix}~").as_bytes());
    StreamPlan {
        watchers: vec![WatchCreateRequest { prev_kv: true, progress_notify: true, ..range }],
        progress_interval: (resource == Resource::ALL.len()).then_some(PROGRESS_INTERVAL),
    }
}

async fn sample_and_compact(
    cluster: &Cluster,
    traffic: &ClusterTraffic,
    duration: Duration,
) -> Result<Timeline> {
    let mut sampler = Sampler::start(cluster)?;
    let (admin, end) = (sampler.admin().clone(), Instant::now() + duration);
    let sample = async {
        while Instant::now() + SAMPLE_INTERVAL <= end {
            sampler.sample(|| traffic.responses()).await?;
        }
        Ok(())
    };
    tokio::select! {
        sampled = sample => sampled,
        compacted = compact(&admin, COMPACTION_INTERVAL.min(duration / 3)) => compacted,
    }?;
    Ok(sampler.finish())
}

/// After each interval, compacts the history before that interval. It ends only with an error.
async fn compact(admin: &AdminClient, interval: Duration) -> Result<()> {
    loop {
        let revision = admin.revision().await?;
        sleep(interval).await;
        admin.compact(revision, Wait::UntilCommitted).await.context("compacting")?;
    }
}

fn is_carried(figures: &Figures) -> bool {
    let figure = |name| figures.get(name).unwrap_or(f64::NAN);
    figure("done %") >= MIN_DONE_PERCENT
        && figure("events %") >= MIN_DONE_PERCENT
        && figure("write p99 ms") < MAX_WRITE_MS
        && figure("event p99 ms") < MAX_EVENT_MS
}
