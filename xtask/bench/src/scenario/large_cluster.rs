//! The `large-cluster` scenario: offers the traffic of a Kubernetes cluster at its fixed rate, and
//! measures whether writes and watchers keep up, and what a request costs.

use std::io::{Write, stderr};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::ValueEnum;
use indicatif::ProgressBar;
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until};

use crate::client::admin_client::{AdminClient, Wait};
use crate::client::go_client::GoClient;
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::load::cluster_traffic::ClusterTraffic;
use crate::load::watchers::{Epoch, Watchers};
use crate::load::{LoadConfig, Phase, RunningLoad, Workload};
use crate::outcome::{Measurement, Outcome, Timeline};
use crate::program::Program;
use crate::resource_usage::Usage;
use crate::run_config::{Purpose, RunConfig};
use crate::scenario::sampler::{SAMPLE_INTERVAL, Sampler, summarize};
use crate::syncs;

const ONE_AWAY: &str = "three members, one away";
pub(crate) const LOADS: [&str; 3] = ["three members", "one member", ONE_AWAY];
const MEMBERS: [usize; 3] = [3, 1, 3];

/// That of kube-apiserver. A run of less than three intervals shortens them.
const COMPACTION_INTERVAL: Duration = Duration::from_secs(300);
/// How long a member is away, but at most for a quarter of the measurement.
const ABSENCE: Duration = Duration::from_secs(60);

const COPIES: &str = "copies/value";
const CATCH_UP: &str = "catch-up s";

/// Runs each size on fresh members, until one fails. The timeline is that of the last one.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Outcome> {
    let mut outcome = Outcome::default();
    let counts_copies = config.purpose == Purpose::CountCopies;
    for (name, members) in LOADS.into_iter().zip(MEMBERS) {
        if !config.selects(name) || (counts_copies && name == ONE_AWAY) {
            continue;
        }
        let curve = curve_name(name, config);
        let (mut carried, mut summary) = (0, Figures::default());
        for &nodes in &config.nodes {
            let load = load_name(name, nodes, config);
            progress.set_message(load.clone());
            let mut cluster =
                Cluster::start_with_tracing(program, members, &config.scratch, config.tracing())
                    .await?;
            // The program is static, or written in Go.
            if counts_copies && cluster.copied_bytes()? == 0 {
                return Ok(outcome);
            }
            let away = if name == ONE_AWAY { Some(cluster.follower().await?) } else { None };
            let (figures, timeline) = match offer(&mut cluster, away, nodes, config).await {
                Ok(measured) => measured,
                Err(error) if nodes == config.nodes[0] => return Err(error.context(load)),
                // Requests and watches fail on a server that is far behind.
                Err(error) => {
                    progress.suspend(|| writeln!(stderr(), "{load} failed: {error:#}"))?;
                    summary.set("failed at nodes", nodes as f64);
                    break;
                }
            };
            if figures.kept_up() && (away.is_none() || figures.get(CATCH_UP).is_some()) {
                carried = carried.max(nodes);
            }
            let figures = if counts_copies { figures.only(COPIES) } else { figures };
            outcome.measurements.push(Measurement { load, figures });
            outcome.timeline = (!counts_copies).then_some(timeline);
        }
        if !counts_copies {
            summary.set("most nodes carried", carried as f64);
            outcome.measurements.push(Measurement { load: curve, figures: summary });
        }
    }
    Ok(outcome)
}

fn curve_name(name: &str, config: &RunConfig) -> String {
    let release = config.kubernetes.to_possible_value().expect("each release has a name");
    let client = if config.go_client { ", Go client" } else { "" };
    format!("{name}, {}{client}", release.get_name())
}

/// The name in the results of one of the [`LOADS`] at one size.
pub(crate) fn load_name(name: &str, nodes: u64, config: &RunConfig) -> String {
    format!("{}, {nodes} nodes", curve_name(name, config))
}

/// Fills the store, and offers the traffic. `away` is the index of the member that will be away.
async fn offer(
    cluster: &mut Cluster,
    away: Option<usize>,
    nodes: u64,
    config: &RunConfig,
) -> Result<(Figures, Timeline)> {
    // Each member has one API server. That of the member that will be away uses the next member.
    let mut members = cluster.addresses();
    if let Some(away) = away {
        members[away] = members[(away + 1) % members.len()];
    }
    let (epoch, phase) = (Epoch::now(), Phase::new());
    let pods = nodes * config.pods_per_node;
    let traffic = ClusterTraffic::new(config.kubernetes, members.len(), nodes, pods, epoch);
    traffic.create(members[0], config.load_duration().as_secs_f64()).await?;
    let go_client = if config.go_client {
        Some(GoClient::start(&members, &config.scratch).await?)
    } else {
        None
    };
    let addresses = go_client.as_ref().map_or(&members, |client| &client.addresses);
    let watchers = Watchers::open(addresses, traffic.streams(), epoch, phase.clone()).await?;
    let load = LoadConfig { rate: Some(traffic.rate()), ..config.load_config(config.clients) };
    let running = RunningLoad::start_with_phase(addresses, load, phase, traffic.clone()).await?;

    let admin = AdminClient::new(members[0])?;
    let sampler = Sampler::start(cluster)?;
    let mut run = Run { cluster, away, traffic, go_client, admin: admin.clone(), sampler };
    let interval = COMPACTION_INTERVAL.min(config.load_duration() / 3);
    // A compaction in the last half interval may do its work after the measurement.
    let rounds = (config.load_duration() - interval / 2).div_duration_f64(interval) as u32;
    let mut compactions = 0;
    let mut figures = tokio::select! {
        figures = run.measure(running, watchers, load) => figures?,
        Err(error) = compact(&admin, interval, rounds, &mut compactions) => {
            return Err(error);
        }
    };
    let timeline = run.sampler.finish();
    summarize(&timeline, &mut figures);
    // The first compaction finds no history of the traffic to remove.
    let compacted = interval * compactions.saturating_sub(1);
    figures.set("compacted history s", compacted.as_secs_f64());
    figures.set("nodes", nodes as f64);
    Ok((figures, timeline))
}

/// The members and clients of one measurement.
struct Run<'r> {
    cluster: &'r mut Cluster,
    away: Option<usize>,
    traffic: ClusterTraffic,
    go_client: Option<GoClient>,
    /// A client of a member that stays.
    admin: AdminClient,
    sampler: Sampler,
}

/// The totals at one moment.
struct Counts {
    entries: u64,
    /// `None` with a member that is away, because its metrics start again.
    log_syncs: Option<f64>,
    copied_bytes: u64,
    value_bytes: u64,
    requests: u64,
}

impl Run<'_> {
    async fn measure(
        &mut self,
        running: RunningLoad,
        watchers: Watchers,
        load: LoadConfig,
    ) -> Result<Figures> {
        self.sample_until(Instant::now() + load.warm_up).await?;
        let before = self.counts().await?;
        let (servers, clients) = (self.cluster.usage()?, self.client_usage()?);
        let begin = Instant::now();
        running.start_counting();
        let mut catching_up = JoinSet::new();
        if let Some(away) = self.away {
            self.sample_until(begin + load.duration / 4).await?;
            self.cluster.kill_member(away)?;
            self.sample_until(Instant::now() + ABSENCE.min(load.duration / 4)).await?;
            self.cluster.bring_back()?;
            let member = AdminClient::new(self.cluster.addresses()[away])?;
            catching_up.spawn(catch_up(member, self.admin.clone()));
        }
        self.sample_until(begin + load.duration).await?;
        let seconds = begin.elapsed().as_secs_f64();
        let (servers, clients) = (self.cluster.usage()? - servers, self.client_usage()? - clients);
        let caught_up = catching_up.try_join_next();
        let stats = running.finish().await?;
        let received = watchers.close()?;

        let mut figures = stats.figures(seconds, ClusterTraffic::KINDS)?;
        stats.add_costs(&mut figures, servers, clients);
        self.counts().await?.add_growth_since(&before, &mut figures);
        if let Some(time) = caught_up {
            figures.set(CATCH_UP, time??.as_secs_f64());
        }
        let rate_of = |name| figures.get(name).unwrap_or(0.0);
        let done = rate_of("requests/s");
        let caused = rate_of("moved/s") * self.cluster.addresses().len() as f64;
        figures.set("rate", self.traffic.rate());
        figures.set("done %", 100.0 * done / self.traffic.rate());
        figures.set("events %", 100.0 * received.events as f64 / seconds / caused);
        figures.set_percentile("event p99 ms", &received.microseconds, 0.99);
        figures.set("progress requests/s", received.progress_requests as f64 / seconds);
        figures.set("resident MiB", self.cluster.resident_bytes()? as f64 / f64::from(1 << 20));
        Ok(figures)
    }

    async fn sample_until(&mut self, end: Instant) -> Result<()> {
        while self.sampler.due() <= end {
            self.sampler.sample(self.cluster, || self.traffic.responses()).await?;
        }
        sleep_until(end.into()).await;
        Ok(())
    }

    fn client_usage(&self) -> Result<Usage> {
        let go_client = self.go_client.as_ref().and_then(GoClient::process_id);
        Usage::of_all(go_client.into_iter().chain([std::process::id()]))
    }

    async fn counts(&self) -> Result<Counts> {
        let log_syncs = match self.away {
            None => Some(syncs::of_logs(&self.cluster.addresses()).await?),
            Some(_) => None,
        };
        Ok(Counts {
            log_syncs,
            entries: self.admin.status().await?.raft_index,
            copied_bytes: self.cluster.copied_bytes()?,
            value_bytes: self.traffic.value_bytes(),
            requests: self.traffic.responses(),
        })
    }
}

impl Counts {
    fn add_growth_since(&self, before: &Counts, figures: &mut Figures) {
        let requests = (self.requests - before.requests) as f64;
        figures.set("entries/request", (self.entries - before.entries) as f64 / requests);
        if let Some((now, before)) = self.log_syncs.zip(before.log_syncs) {
            figures.set("log syncs/request", (now - before) / requests);
        }
        if self.copied_bytes > 0 {
            let copied = (self.copied_bytes - before.copied_bytes) as f64;
            figures.set(COPIES, copied / (self.value_bytes - before.value_bytes) as f64);
        }
    }
}

/// After each interval, compacts the history before that interval, and raises `count` up to `rounds`.
async fn compact(
    admin: &AdminClient,
    interval: Duration,
    rounds: u32,
    count: &mut u32,
) -> Result<()> {
    while *count < rounds {
        let revision = admin.revision().await?;
        sleep(interval).await;
        admin.compact(revision, Wait::UntilCommitted).await.context("compacting")?;
        *count += 1;
    }
    Ok(())
}

/// Returns how long `member` takes until it is less than [`SAMPLE_INTERVAL`] behind `other`.
async fn catch_up(member: AdminClient, other: AdminClient) -> Result<Duration> {
    let begin = Instant::now();
    loop {
        let wanted = other.revision().await?;
        let asked = Instant::now();
        sleep(SAMPLE_INTERVAL / 2).await;
        // A member that is starting does not answer, or answers late.
        let has_it = member.revision().await.is_ok_and(|revision| revision >= wanted);
        if has_it && asked.elapsed() < SAMPLE_INTERVAL {
            return Ok(begin.elapsed());
        }
    }
}
