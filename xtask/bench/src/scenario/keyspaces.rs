//! The `keyspaces` scenario: the cost of idle control planes, of lists and of events, with prefixes and in keyspaces.

mod host;

use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use etcd_proto::etcdserverpb::RangeRequest;
use etcd_test_certificates::raise_open_file_limit;
use indicatif::ProgressBar;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use tonic::Status;

use self::host::{Host, Isolation};
use crate::client::load_connection::LoadConnection;
use crate::client::range_counter::ResponseKind;
use crate::client::request_headers::Method;
use crate::client::{kv_requests, metrics};
use crate::figures::Figures;
use crate::load::idle_planes::{IdlePlanes, Plane, RESOURCES};
use crate::load::keys::value;
use crate::load::watchers::{Epoch, Watchers, watcher};
use crate::load::workloads::range;
use crate::load::{LoadConfig, Phase, RequestContext, Workload, measure, measure_with_phase};
use crate::outcome::Measured;
use crate::program::Program;
use crate::run_config::RunConfig;
use crate::scenario::watch_fanout::{self, STREAMS, TimestampedPuts, WATCHERS_PER_STREAM};

/// Each with its name with prefixes, and its name in keyspaces.
const LOADS: [(Load, [&str; 2]); 5] = [
    (Load::Planes, ["planes, prefixes", "planes, keyspaces"]),
    (Load::PlanesWithManyClients, ["real planes, prefixes", "real planes, keyspaces"]),
    (Load::ShortLists, ["short list, prefixes", "short list, keyspaces"]),
    (Load::LongLists, ["long list, prefixes", "long list, keyspaces"]),
    (Load::Events, ["events, prefixes", "events, keyspaces"]),
];
const CPU: &str = "server CPU s/1000";
/// The planes with a client for each stream, in percent of `--clients`.
const MANY_CLIENTS_PERCENT: usize = 8;
/// The files that this process opens besides the planes' connections.
const OTHER_FILES: usize = 1000;
const SHORT_LIST_KEYS: u64 = 500;
/// A long list has `--keys` divided by this.
const LONG_LIST_DIVISOR: u64 = 10;
/// One for each member.
const LISTING_CLIENTS: usize = 3;

#[derive(Clone, Copy)]
enum Load {
    Planes,
    PlanesWithManyClients,
    ShortLists,
    LongLists,
    Events,
}

pub(crate) fn loads() -> Vec<&'static str> {
    LOADS.iter().flat_map(|(_, names)| *names).collect()
}

/// Runs each selected load once, on three fresh members. etcd takes only those with prefixes.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Measured> {
    let mut measured = Vec::new();
    for (load, [with_prefixes, in_keyspaces]) in LOADS {
        let mut cpu_with_prefixes = None;
        if config.selects(with_prefixes) {
            progress.set_message(with_prefixes);
            let figures = load.run(program, config, Isolation::Prefixes).await?;
            cpu_with_prefixes = figures.get(CPU);
            measured.push((with_prefixes, figures));
        }
        if config.selects(in_keyspaces) && program.is_this_server()? {
            progress.set_message(in_keyspaces);
            let mut figures = load.run(program, config, Isolation::Keyspaces).await?;
            if let Some((cpu, baseline)) = figures.get(CPU).zip(cpu_with_prefixes) {
                figures.set("CPU, relative to prefixes", cpu / baseline);
            }
            measured.push((in_keyspaces, figures));
        }
    }
    Ok(measured)
}

impl Load {
    async fn run(
        self,
        program: &Program,
        config: &RunConfig,
        isolation: Isolation,
    ) -> Result<Figures> {
        let tenants = match self {
            Load::Planes => config.clients,
            Load::PlanesWithManyClients => (config.clients * MANY_CLIENTS_PERCENT).div_ceil(100),
            Load::ShortLists | Load::LongLists | Load::Events => 1,
        };
        let clients_each = if matches!(self, Load::PlanesWithManyClients) { RESOURCES } else { 1 };
        let files = 3 * tenants * clients_each + OTHER_FILES;
        ensure!(raise_open_file_limit(files as u64), "this load needs `ulimit -n {files}`");
        let host = Host::start(program, config, isolation, tenants).await?;
        match self {
            Load::Planes | Load::PlanesWithManyClients => {
                planes(&host, program, config, tenants, clients_each).await
            }
            Load::ShortLists => lists(&host, config, SHORT_LIST_KEYS).await,
            Load::LongLists => lists(&host, config, config.keys.div_ceil(LONG_LIST_DIVISOR)).await,
            Load::Events => events(&host, config).await,
        }
    }
}

async fn planes(
    host: &Host,
    program: &Program,
    config: &RunConfig,
    count: usize,
    clients_each: usize,
) -> Result<Figures> {
    let mut planes = Vec::with_capacity(count);
    for tenant in 0..count {
        let clients = host.clients(tenant, clients_each).await?;
        planes.push(Plane::new(host.client_prefix(tenant), clients));
    }
    let planes = IdlePlanes { planes: planes.into(), epoch: Epoch::now() };
    let phase = Phase::new();
    let watchers = Watchers::open_over(planes.streams(), planes.epoch, phase.clone()).await?;
    let load_config =
        LoadConfig { connections: 1, rate: Some(planes.rate()), ..config.load_config(count) };
    let mut figures = measure_with_phase(&host.cluster, load_config, phase, planes.clone()).await?;
    figures.set("heap MiB", largest_heap_bytes(host, program).await? / f64::from(1 << 20));
    figures.set_percentile("event p99 ms", &watchers.close()?.microseconds, 0.99);
    let (cpu, rate) =
        figures.get(CPU).zip(figures.get("requests/s")).context("a figure is missing")?;
    figures.set("CPUs", cpu * rate / 1000.0);
    figures.set("planes", count as f64);
    Ok(figures)
}

async fn largest_heap_bytes(host: &Host, program: &Program) -> Result<f64> {
    let metric = if program.is_this_server()? {
        "etcd_memory_allocated_bytes"
    } else {
        "go_memstats_heap_inuse_bytes"
    };
    let mut largest = 0.0;
    for address in host.cluster.addresses() {
        largest = metrics::read(address, metric).await?.max(largest);
    }
    Ok(largest)
}

async fn lists(host: &Host, config: &RunConfig, keys: u64) -> Result<Figures> {
    let connections = host.log_in(0, LISTING_CLIENTS).await?;
    let key = |rest: &str| Bytes::from(format!("{}/registry/pods{rest}", host.client_prefix(0)));
    let mut random = SmallRng::seed_from_u64(keys);
    for numbers in Vec::from_iter(0..keys).chunks(kv_requests::TXN_PUTS) {
        let pod =
            |number| (key(&format!("/pod-{number:08}")), value(&mut random, config.value_bytes));
        connections[0].unary(Method::Txn, &kv_requests::puts(numbers.iter().map(pod))).await?;
    }
    let request = RangeRequest { key: key("/"), range_end: key("0"), ..RangeRequest::default() };
    let workload = AsTenant { connections: connections.into(), workload: Lists { request, keys } };
    measure(&host.cluster, config.load_config(LISTING_CLIENTS), workload).await
}

/// The load of the scenario `watch`.
async fn events(host: &Host, config: &RunConfig) -> Result<Figures> {
    let key = Bytes::from(format!("{}/registry/watched", host.client_prefix(0)));
    let plan = vec![watcher(&key, b""); WATCHERS_PER_STREAM];
    let streams = host.log_in(0, STREAMS).await?.into_iter();
    let streams = streams.map(|connection| (connection, plan.clone().into())).collect();
    let epoch = Epoch::now();
    let phase = Phase::new();
    let watchers = Watchers::open_over(streams, epoch, phase.clone()).await?;
    let connections = host.log_in(0, watch_fanout::WRITERS).await?.into();
    let puts = AsTenant { connections, workload: TimestampedPuts { epoch, key } };
    watch_fanout::measure(&host.cluster, config, watchers, phase, puts).await
}

/// Sends a workload over connections on which a tenant has logged in.
#[derive(Clone)]
struct AsTenant<W> {
    /// One for each client.
    connections: Arc<[LoadConnection]>,
    workload: W,
}

impl<W: Workload + Sync> Workload for AsTenant<W> {
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let connection = &self.connections[context.client as usize];
        self.workload.send(RequestContext { connection, ..context }).await
    }
}

/// Repeats one range, which must return so many keys.
#[derive(Clone)]
struct Lists {
    request: RangeRequest,
    keys: u64,
}

impl Workload for Lists {
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let pairs = range(context.connection, &self.request, ResponseKind::Unary).await?;
        if pairs.count == self.keys {
            Ok(pairs.bytes)
        } else {
            Err(Status::not_found("keys are missing"))
        }
    }
}
