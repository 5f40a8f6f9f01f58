//! The scenarios. Each starts a fresh cluster of one program and runs a sequence of loads on it.

mod scenario_run;
pub(crate) mod ordinary_day;
mod watch_fanout;
mod control_plane;
mod kubernetes;
mod lease_keep_alive;
mod compaction;
mod size;
mod life;
mod sampler;
pub(crate) mod large_cluster;
mod shapes;
mod tenants;
mod keyspaces;
pub(crate) mod interfaces;
pub(crate) mod etcd_benchmark;

use std::time::{Duration, Instant};

use anyhow::Result;
use clap::ValueEnum;
use indicatif::ProgressBar;

use crate::client::admin_client::{AdminClient, Wait};
use crate::client::kv_requests::Consistency;
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::load::fill::fill;
use crate::load::keys::{Keys, Order};
use crate::load::workloads::{Gets, GuardedPuts, Lists, Puts, StreamedLists};
use crate::load::{LoadConfig, RunningLoad};
use crate::outcome::{Measured, Outcome};
use crate::program::Program;
use crate::run_config::{Purpose, RunConfig};
use crate::scenario::scenario_run::{Effect, ScenarioRun};

/// The value size in the large store.
const VALUE_BYTES: usize = 256;
/// Keys that gets choose from.
const READ_KEYS: u64 = 10_000;
const PAGE_KEYS: i64 = 500;
/// The assumed fill rate, for time estimates.
const FILL_KEYS_PER_SECOND: u64 = 40_000;
/// The assumed time to start and stop a cluster, for time estimates.
const SETUP_TIME: Duration = Duration::from_secs(3);

/// A scenario starts fresh members and stops them when it ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Scenario {
    /// One idle member.
    Idle,
    /// Three members: idle, then 300 and 2,000 puts a second.
    OrdinaryDay,
    /// Three members: puts, transactions and gets.
    Requests,
    /// One member with many keys: pages, lists, memory, start.
    Large,
    /// Three members: leases kept alive.
    Leases,
    /// Three members: events to many watchers.
    Watch,
    /// Three members: the request mix of a Kubernetes control plane.
    ControlPlane,
    /// One member: puts while a large compaction runs.
    Compaction,
    /// Three members: etcd's own tool `benchmark`, also with TLS and with tokens.
    EtcdsTool,
    /// Three members: requests through a real kube-apiserver. Opt-in.
    Kubernetes,
    /// Three members or one: the traffic of a Kubernetes cluster of `--nodes`. Opt-in.
    LargeCluster,
    /// One member with gigabytes of pods: disk, reads, snapshot, compaction, start. Opt-in.
    Size,
    /// A large store: new members, snapshots, an upgrade, a backup, restores, the move out and in. Opt-in.
    Life,
    /// Loads that strain one path: resumed watches, sorted ranges, logins, distance, a restart. Opt-in.
    Shapes,
    /// Three members: a quiet tenant, alone and beside a noisy one. Opt-in.
    Tenants,
    /// Three members: idle control planes, lists and events, with prefixes and in keyspaces. Opt-in.
    Keyspaces,
    /// One call through each interface, from one client and from many, at two sizes. Opt-in.
    Interfaces,
}

impl Scenario {
    /// Runs the scenario once.
    pub(crate) async fn run(
        self,
        program: &Program,
        config: &RunConfig,
        progress: &ProgressBar,
    ) -> Result<Outcome> {
        Ok(match self {
            Scenario::Idle => idle(program, config).await?.into(),
            Scenario::OrdinaryDay => ordinary_day::run(program, config, progress).await?,
            Scenario::Requests => requests(program, config, progress).await?,
            Scenario::Large => large(program, config, progress).await?,
            Scenario::Leases => lease_keep_alive::run(program, config, progress).await?.into(),
            Scenario::Watch => watch_fanout::run(program, config, progress).await?.into(),
            Scenario::ControlPlane => control_plane::run(program, config, progress).await?.into(),
            Scenario::Compaction => compaction::run(program, config, progress).await?.into(),
            Scenario::EtcdsTool => etcd_benchmark::run(program, config, progress).await?,
            Scenario::Kubernetes => kubernetes::run(program, config, progress).await?,
            Scenario::LargeCluster => large_cluster::run(program, config, progress).await?,
            Scenario::Size => size::run(program, config, progress).await?,
            Scenario::Life => life::run(program, config, progress).await?,
            Scenario::Shapes => shapes::run(program, config).await?.into(),
            Scenario::Interfaces => interfaces::run(program, config).await?,
            Scenario::Tenants => tenants::run(program, config).await?.into(),
            Scenario::Keyspaces => keyspaces::run(program, config, progress).await?.into(),
        })
    }

    /// Returns the scenario's name on the command line.
    pub(crate) fn name(self) -> String {
        let value = self.to_possible_value().expect("no scenario is left out of the command line");
        value.get_name().to_owned()
    }

    /// Whether the scenario runs without `--only`.
    pub(crate) fn runs_by_default(self) -> bool {
        !matches!(
            self,
            Scenario::Kubernetes
                | Scenario::LargeCluster
                | Scenario::Size
                | Scenario::Life
                | Scenario::Shapes
                | Scenario::Tenants
                | Scenario::Keyspaces
                | Scenario::Interfaces
        )
    }

    pub(crate) fn default_runs(self) -> usize {
        if self.runs_by_default() { 5 } else { 1 }
    }

    /// Returns the loads that `--load` can select.
    pub(crate) fn loads(self) -> Vec<&'static str> {
        match self {
            Scenario::OrdinaryDay => ordinary_day::LOADS.to_vec(),
            Scenario::Requests => REQUESTS.to_vec(),
            Scenario::Large => LARGE.to_vec(),
            Scenario::Kubernetes => kubernetes::LOADS.to_vec(),
            Scenario::LargeCluster => large_cluster::LOADS.to_vec(),
            Scenario::Size => size::LOADS.to_vec(),
            Scenario::Life => life::LOADS.to_vec(),
            Scenario::Shapes => shapes::loads(),
            Scenario::Tenants => tenants::loads(),
            Scenario::Keyspaces => keyspaces::loads(),
            Scenario::Interfaces => interfaces::loads(),
            Scenario::EtcdsTool => etcd_benchmark::LOADS.to_vec(),
            Scenario::Idle
            | Scenario::Leases
            | Scenario::Watch
            | Scenario::ControlPlane
            | Scenario::Compaction => Vec::new(),
        }
    }

    /// Whether the scenario gets an extra run that counts disk syncs.
    pub(crate) fn counts_syncs(self) -> bool {
        self == Scenario::Requests
    }

    /// Estimates the duration of one run.
    pub(crate) fn estimate(self, config: &RunConfig) -> Duration {
        let loads = self.loads().into_iter().filter(|load| config.selects(load)).count() as u32;
        let fill = |keys: u64| Duration::from_secs(keys / FILL_KEYS_PER_SECOND);
        let work = match self {
            Scenario::Idle => config.duration,
            Scenario::OrdinaryDay if config.selects(ordinary_day::IDLE) => {
                config.load_duration() * loads
                    + config.duration * (ordinary_day::IDLE_DURATIONS - 1)
            }
            Scenario::OrdinaryDay | Scenario::Requests | Scenario::EtcdsTool => {
                config.load_duration() * loads
            }
            Scenario::Kubernetes => kubernetes::SAMPLING_TIME + config.load_duration() * loads,
            Scenario::LargeCluster => {
                let filled = |nodes: &u64| fill(10 * nodes * (1 + config.pods_per_node));
                let sizes = config.nodes.iter().map(|nodes| filled(nodes) + config.load_duration());
                sizes.sum::<Duration>() * loads
            }
            Scenario::Large => fill(2 * config.keys) + config.load_duration() * loads,
            Scenario::Leases | Scenario::Watch | Scenario::ControlPlane => config.load_duration(),
            Scenario::Compaction => fill(config.keys) + config.load_duration() * 2,
            Scenario::Size => fill(config.pods.count) * (8 + 3 * loads),
            Scenario::Life => fill(config.pods.count) * (70 + 15 * loads),
            Scenario::Interfaces => config.load_duration() / 5 * loads,
            Scenario::Tenants | Scenario::Keyspaces => {
                (SETUP_TIME + config.load_duration()) * loads
            }
            Scenario::Shapes => (fill(config.keys / 2) + config.load_duration()) * loads,
        };
        SETUP_TIME + work
    }
}

async fn idle(program: &Program, config: &RunConfig) -> Result<Measured> {
    let begin = Instant::now();
    let cluster = Cluster::start(program, 1, &config.scratch).await?;
    let started = begin.elapsed();
    // Waits first, because a server may allocate or release memory some time after its start.
    tokio::time::sleep(config.duration).await;
    let mut figures = Figures::default();
    figures.set("start ms", started.as_secs_f64() * 1000.0);
    figures.set("resident MiB", mebibytes(cluster.resident_bytes()?));
    Ok(vec![("idle", figures)])
}

/// The loads of [`Scenario::Requests`].
const REQUESTS: [&str; 6] =
    ["put", "put, one client", "txn", "get", "get, serializable", "get while putting"];

async fn requests(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Outcome> {
    let mut run = ScenarioRun::start(program, 3, config, progress).await?;
    let clients = config.clients as u64;
    let load_config = config.load_config(config.clients);
    let puts = |clients| Puts {
        keys: Keys { count: 1 << 40, order: Order::Sequential },
        clients,
        value_bytes: config.value_bytes,
    };
    let gets = |consistency| Gets {
        keys: Keys { count: READ_KEYS, order: Order::Random },
        clients,
        consistency,
    };
    run.load("put", Effect::Writes, load_config, puts(clients)).await?;
    run.load("put, one client", Effect::Writes, config.load_config(1), puts(1)).await?;
    let txns = GuardedPuts::new(clients, config.value_bytes);
    run.load("txn", Effect::Writes, load_config, txns).await?;
    run.fill(READ_KEYS, config.value_bytes).await?;
    run.load("get", Effect::Reads, load_config, gets(Consistency::Linearizable)).await?;
    run.load("get, serializable", Effect::Reads, load_config, gets(Consistency::Serializable))
        .await?;
    if config.selects("get while putting") && config.purpose != Purpose::CountSyncs {
        let addresses = run.cluster.addresses();
        let putting = RunningLoad::start(&addresses, load_config, puts(clients)).await?;
        let reader = Gets { clients: 10, ..gets(Consistency::Linearizable) };
        let result =
            run.load("get while putting", Effect::Reads, config.load_config(10), reader).await;
        putting.finish().await?;
        result?;
    }
    Ok(run.finish())
}

/// The loads of [`Scenario::Large`].
const LARGE: [&str; 5] = ["page", "list", "list, streamed", "page, aged", "list, aged"];

async fn large(program: &Program, config: &RunConfig, progress: &ProgressBar) -> Result<Outcome> {
    let mut run = ScenarioRun::start(program, 1, config, progress).await?;
    let begin = Instant::now();
    run.fill(config.keys, VALUE_BYTES).await?;
    let mut filled = Figures::default();
    filled.set("keys/s", config.keys as f64 / begin.elapsed().as_secs_f64());
    filled.set("resident MiB", mebibytes(run.cluster.resident_bytes()?));
    filled.set("disk MiB", mebibytes(run.cluster.disk_bytes()?));
    run.record("filled", filled);

    let keys = Keys { count: config.keys, order: Order::Random };
    let pages = Lists { keys, limit: PAGE_KEYS };
    run.load("page", Effect::Reads, config.load_config(10), pages.clone()).await?;
    let lists = Lists { keys, limit: 0 };
    run.load("list", Effect::Reads, config.load_config(1), lists.clone()).await?;
    if AdminClient::new(run.cluster.addresses()[0])?.supports_range_stream().await {
        run.load("list, streamed", Effect::Reads, config.load_config(1), StreamedLists).await?;
    }
    if config.loads.is_empty() {
        run.set_message("start again");
        let started = run.cluster.restart().await?;
        let mut start = Figures::default();
        start.set("start ms", started.as_secs_f64() * 1000.0);
        start.set("resident MiB", mebibytes(run.cluster.resident_bytes()?));
        run.record("start", start);
    }
    if config.selects("page, aged") || config.selects("list, aged") {
        // In a store that has been in use, neighbouring keys were written at different times.
        run.set_message("rewrite in random order");
        fill(&run.cluster.addresses(), config.keys, Order::Random, VALUE_BYTES, progress).await?;
        let admin = AdminClient::new(run.cluster.addresses()[0])?;
        admin.compact(admin.revision().await?, Wait::UntilPhysical).await?;
        run.load("page, aged", Effect::Reads, config.load_config(10), pages).await?;
        // One such list can take many seconds, and at least one must end.
        let longer = LoadConfig { duration: 3 * config.duration, ..config.load_config(1) };
        run.load("list, aged", Effect::Reads, longer, lists).await?;
    }
    Ok(run.finish())
}

fn mebibytes(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}
