//! Runs a workload on many concurrent clients and measures it.

pub(crate) mod keys;
pub(crate) mod threads;
mod pacing;
pub(crate) mod request_stats;
pub(crate) mod workloads;
mod watch_cache;
pub(crate) mod watchers;
pub(crate) mod fill;
pub(crate) mod pods;
pub(crate) mod large_store;
pub(crate) mod light;
pub(crate) mod cluster_traffic;
pub(crate) mod history;
pub(crate) mod crowd;
pub(crate) mod idle_planes;

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::SmallRng;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tonic::Status;

use crate::client::load_connection::LoadConnection;
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::load::pacing::Pacer;
use crate::load::request_stats::RequestStats;
use crate::load::threads::LoadThreads;
use crate::resource_usage::Usage;

/// How long the last request of a single client may take.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

/// The concurrency, duration and rate of a load.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LoadConfig {
    pub(crate) connections: usize,
    /// Each client has one request in flight at a time.
    pub(crate) clients: usize,
    /// The time before the measurement starts.
    pub(crate) warm_up: Duration,
    pub(crate) duration: Duration,
    /// Total requests per second. Latency then counts from when a request was due, which avoids
    /// coordinated omission. With `None`, each client sends as soon as it has its last response.
    pub(crate) rate: Option<f64>,
}

/// What a workload needs to send one request. `number` counts the requests of this `client`.
pub(crate) struct RequestContext<'c> {
    pub(crate) connection: &'c LoadConnection,
    /// The index of the connection's address.
    pub(crate) server: usize,
    pub(crate) random: &'c mut SmallRng,
    pub(crate) client: u64,
    pub(crate) number: u64,
}

/// The requests that each client sends in a loop.
pub(crate) trait Workload: Clone + Send + 'static {
    /// The name of the p99 latency figure (in ms) for each kind of request. Empty if there is only
    /// one kind.
    const KINDS: &'static [&'static str] = &[];

    /// Returns the index in `KINDS` of a client's `number`-th request.
    fn kind(&self, _client: u64, _number: u64) -> usize {
        0
    }

    /// Sends one request and returns how much it transferred, in bytes, keys or events.
    fn send(&self, context: RequestContext<'_>)
    -> impl Future<Output = Result<u64, Status>> + Send;
}

/// Whether a load is warming up, being counted, or over. Clones share the state.
#[derive(Debug, Clone)]
pub(crate) struct Phase(Arc<AtomicU8>);

const WARMING_UP: u8 = 0;
const COUNTING: u8 = 1;
const OVER: u8 = 2;

impl Phase {
    pub(crate) fn new() -> Phase {
        Phase(Arc::new(AtomicU8::new(WARMING_UP)))
    }

    pub(crate) fn is_counting(&self) -> bool {
        self.0.load(Ordering::Relaxed) == COUNTING
    }

    pub(crate) fn is_over(&self) -> bool {
        self.0.load(Ordering::Relaxed) == OVER
    }

    fn set(&self, phase: u8) {
        self.0.store(phase, Ordering::Relaxed);
    }
}

pub(crate) struct RunningLoad {
    phase: Phase,
    clients: JoinSet<Result<()>>,
    thread_stats: Vec<Arc<Mutex<RequestStats>>>,
    pacers: Vec<Pacer>,
    kinds: &'static [&'static str],
    /// Notified of each response, if there is only one client.
    responded: Option<Arc<Notify>>,
    /// Declared last so that it is dropped last: the clients run on these threads.
    _load_threads: LoadThreads,
}

impl RunningLoad {
    /// Opens the connections and starts the clients.
    pub(crate) async fn start<S: Workload>(
        addresses: &[SocketAddr],
        load_config: LoadConfig,
        workload: S,
    ) -> Result<RunningLoad> {
        RunningLoad::start_with_phase(addresses, load_config, Phase::new(), workload).await
    }

    /// Like [`RunningLoad::start`], but publishes in `phase` when the measurement starts and ends.
    pub(crate) async fn start_with_phase<S: Workload>(
        addresses: &[SocketAddr],
        load_config: LoadConfig,
        phase: Phase,
        workload: S,
    ) -> Result<RunningLoad> {
        let load_threads = LoadThreads::start(load_config.connections)?;
        let threads = load_threads.runtimes().len();
        let mut clients = JoinSet::new();
        let responded = (load_config.clients == 1).then(Arc::<Notify>::default);
        let (mut thread_stats, mut pacers) = (Vec::new(), Vec::new());
        for (thread, runtime) in load_threads.runtimes().enumerate() {
            let share = |total: usize| total / threads + usize::from(thread < total % threads);
            let servers = addresses.len();
            let offset = thread % servers;
            let addresses = [&addresses[offset..], &addresses[..offset]].concat();
            let count = share(load_config.connections);
            let open = async move { LoadConnection::open_many(&addresses, count).await };
            let connections = runtime.spawn(open).await??;
            let stats = Arc::new(Mutex::new(RequestStats::new(S::KINDS.len())?));
            let pacer =
                load_config.rate.map(|rate| Pacer::start(rate / threads as f64)).transpose()?;
            for (client, connection) in
                connections.iter().cycle().take(share(load_config.clients)).enumerate()
            {
                let worker = Worker {
                    connection: connection.clone(),
                    server: (offset + client % count) % servers,
                    phase: phase.clone(),
                    client: (client * threads + thread) as u64,
                    stats: stats.clone(),
                    pacer: pacer.clone(),
                    responded: responded.clone(),
                };
                clients.spawn_on(worker.run(workload.clone()), runtime);
            }
            thread_stats.push(stats);
            pacers.extend(pacer);
        }
        Ok(RunningLoad {
            phase,
            clients,
            thread_stats,
            pacers,
            kinds: S::KINDS,
            responded,
            _load_threads: load_threads,
        })
    }

    /// Waits for `duration`. With one client it also waits for the next response, so that a
    /// measurement has only whole requests, even if each takes seconds.
    async fn run_for(&self, duration: Duration) -> Result<()> {
        tokio::time::sleep(duration).await;
        let Some(responded) = &self.responded else { return Ok(()) };
        tokio::time::timeout(RESPONSE_TIMEOUT, responded.notified()).await.context("no response")
    }

    /// Ends the warm-up.
    pub(crate) fn start_counting(&self) {
        self.phase.set(COUNTING);
    }

    /// Lets each client finish its request, then merges the statistics of all threads.
    pub(crate) async fn finish(mut self) -> Result<RequestStats> {
        self.phase.set(OVER);
        self.pacers.iter().for_each(Pacer::stop);
        while let Some(client) = self.clients.join_next().await {
            client??;
        }
        let mut sum = RequestStats::new(self.kinds.len())?;
        for stats in &self.thread_stats {
            sum.add(&stats.lock())?;
        }
        Ok(sum)
    }
}

struct Worker {
    connection: LoadConnection,
    server: usize,
    phase: Phase,
    client: u64,
    stats: Arc<Mutex<RequestStats>>,
    pacer: Option<Pacer>,
    responded: Option<Arc<Notify>>,
}

impl Worker {
    async fn run<S: Workload>(self, workload: S) -> Result<()> {
        let mut random = SmallRng::seed_from_u64(self.client);
        let mut last = Instant::now();
        for number in 0.. {
            let begin = match &self.pacer {
                None => last,
                Some(pacer) => match pacer.next().await {
                    Some(due) => due,
                    None => break,
                },
            };
            if self.phase.is_over() {
                break;
            }
            let context = RequestContext {
                connection: &self.connection,
                server: self.server,
                random: &mut random,
                client: self.client,
                number,
            };
            let outcome = workload.send(context).await;
            last = Instant::now();
            if self.phase.is_counting() {
                let kind = workload.kind(self.client, number);
                let latency = last.saturating_duration_since(begin);
                self.stats.lock().record(outcome, kind, latency)?;
            }
            if let Some(responded) = &self.responded {
                responded.notify_waiters();
            }
        }
        Ok(())
    }
}

/// Runs the workload on the cluster and returns its throughput, latency and resource usage.
pub(crate) async fn measure<S: Workload>(
    cluster: &Cluster,
    load_config: LoadConfig,
    workload: S,
) -> Result<Figures> {
    measure_with_phase(cluster, load_config, Phase::new(), workload).await
}

/// Like [`measure`], but publishes in `phase` when the measurement starts and ends.
pub(crate) async fn measure_with_phase<S: Workload>(
    cluster: &Cluster,
    load_config: LoadConfig,
    phase: Phase,
    workload: S,
) -> Result<Figures> {
    measure_at(cluster, &cluster.addresses(), load_config, phase, workload).await
}

/// Like [`measure_with_phase`], but the clients connect only to `addresses`.
pub(crate) async fn measure_at<S: Workload>(
    cluster: &Cluster,
    addresses: &[SocketAddr],
    load_config: LoadConfig,
    phase: Phase,
    workload: S,
) -> Result<Figures> {
    let running = RunningLoad::start_with_phase(addresses, load_config, phase, workload).await?;
    running.run_for(load_config.warm_up).await?;
    let (servers, own, begin) = (cluster.usage()?, Usage::own()?, Instant::now());
    running.start_counting();
    running.run_for(load_config.duration).await?;
    let seconds = begin.elapsed().as_secs_f64();
    let (servers, own) = (cluster.usage()? - servers, Usage::own()? - own);
    let stats = running.finish().await?;
    let mut figures = stats.figures(seconds, S::KINDS)?;
    stats.add_costs(&mut figures, servers, own);
    figures.set("resident MiB", cluster.resident_bytes()? as f64 / f64::from(1 << 20));
    if let Some(rate) = load_config.rate {
        figures.set("rate", rate);
    }
    Ok(figures)
}
