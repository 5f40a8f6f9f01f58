//! The `control-plane` scenario: the request mix of Kubernetes 1.38. Clients update node leases and
//! pods, list pages and get single objects, while API servers watch.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use anyhow::{Context, Result};
use bytes::Bytes;
use etcd_proto::etcdserverpb::WatchCreateRequest;
use indicatif::ProgressBar;
use rand::RngExt;
use rand::rngs::SmallRng;
use tonic::Status;

use crate::client::kv_requests::{self, Consistency, TXN_PUTS};
use crate::client::range_counter::ResponseKind;
use crate::client::tonic_connection::TonicConnection;
use crate::cluster::Cluster;
use crate::load::keys::value;
use crate::load::watchers::{Epoch, TIMESTAMP_BYTES, Watchers, watcher};
use crate::load::workloads::{range, update};
use crate::load::{Phase, RequestContext, Workload, measure_with_phase};
use crate::outcome::Measured;
use crate::program::Program;
use crate::run_config::RunConfig;

/// Each client owns its objects: no other client updates them.
const LEASES_PER_CLIENT: usize = 5;
const PODS_PER_CLIENT: usize = 10;
const LEASE_BYTES: usize = 300;
const POD_BYTES: usize = 2 << 10;
const PAGE_KEYS: i64 = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RequestKind {
    Heartbeat,
    PodUpdate,
    Get,
    Page,
}

use RequestKind::{Get, Heartbeat, Page, PodUpdate};

/// Each client repeats this sequence, starting at an offset given by its number.
const REQUEST_CYCLE: [RequestKind; 20] = [
    Heartbeat, Get, PodUpdate, Heartbeat, Get, Heartbeat, PodUpdate, Heartbeat, Get, Page,
    Heartbeat, Get, PodUpdate, Heartbeat, Get, PodUpdate, Heartbeat, Get, PodUpdate, Heartbeat,
];

fn kind(client: u64, number: u64) -> RequestKind {
    REQUEST_CYCLE[((client + number) % REQUEST_CYCLE.len() as u64) as usize]
}

/// Runs the scenario once.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Measured> {
    let cluster = Cluster::start(program, 3, &config.scratch).await?;
    let (epoch, phase) = (Epoch::now(), Phase::new());
    progress.set_message("create objects");
    let connection = TonicConnection::open(cluster.addresses()[0]).await?;
    let mut leases = Objects::new("/registry/leases/kube-node-lease/node-", LEASE_BYTES);
    let mut pods = Objects::new("/registry/pods/default/pod-", POD_BYTES);
    leases.create(&connection, config.clients * LEASES_PER_CLIENT, epoch).await?;
    pods.create(&connection, config.clients * PODS_PER_CLIENT, epoch).await?;
    progress.set_message("control plane");
    // Each member has an API server that watches pods and leases, each on a stream.
    let addresses = cluster.addresses();
    let plans = addresses.iter().flat_map(|_| [vec![pods.watcher()], vec![leases.watcher()]]);
    let watchers = Watchers::open(&addresses, plans.collect(), epoch, phase.clone()).await?;
    let requests =
        Requests { leases: Arc::new(leases), pods: Arc::new(pods), clients: config.clients, epoch };
    let load_config = config.load_config(config.clients);
    let mut figures = measure_with_phase(&cluster, load_config, phase, requests).await?;
    let stats = watchers.close()?;
    figures.set("events/s", stats.events as f64 / load_config.duration.as_secs_f64());
    figures.set_percentile("event p99 ms", &stats.microseconds, 0.99);
    Ok(vec![("control plane", figures)])
}

/// All objects of one resource.
struct Objects {
    prefix: &'static str,
    value_bytes: usize,
    /// The revision of each object's last update.
    revisions: Vec<AtomicI64>,
}

impl Objects {
    fn new(prefix: &'static str, value_bytes: usize) -> Objects {
        Objects { prefix, value_bytes, revisions: Vec::new() }
    }

    async fn create(
        &mut self,
        connection: &TonicConnection,
        count: usize,
        epoch: Epoch,
    ) -> Result<()> {
        let mut random: SmallRng = rand::make_rng();
        while self.revisions.len() < count {
            let first = self.revisions.len();
            let numbers = first..count.min(first + TXN_PUTS);
            let pairs: Vec<_> = numbers
                .clone()
                .map(|number| (self.key(number), self.value(&mut random, epoch)))
                .collect();
            let response =
                kv_requests::kv(connection).txn(kv_requests::puts(pairs)).await?.into_inner();
            let revision = response.header.context("the response has no header")?.revision;
            self.revisions.extend(numbers.map(|_| AtomicI64::new(revision)));
        }
        Ok(())
    }

    fn key(&self, number: usize) -> Bytes {
        Bytes::from(format!("{}{number:06}", self.prefix))
    }

    fn range_end(&self) -> Bytes {
        Bytes::from(format!("{}~", self.prefix))
    }

    fn value(&self, random: &mut SmallRng, epoch: Epoch) -> Bytes {
        let rest = value(random, self.value_bytes - TIMESTAMP_BYTES);
        Bytes::from([&epoch.timestamp()[..], &rest].concat())
    }

    /// Returns a watch request with the options of kube-apiserver's cache.
    fn watcher(&self) -> WatchCreateRequest {
        WatchCreateRequest {
            progress_notify: true,
            ..watcher(self.prefix.as_bytes(), &self.range_end())
        }
    }

    fn random_key(&self, random: &mut SmallRng) -> Bytes {
        self.key(random.random_range(0..self.revisions.len()))
    }
}

#[derive(Clone)]
struct Requests {
    leases: Arc<Objects>,
    pods: Arc<Objects>,
    clients: usize,
    epoch: Epoch,
}

impl Requests {
    /// Updates one of the client's own objects.
    async fn update(&self, objects: &Objects, context: RequestContext<'_>) -> Result<u64, Status> {
        let per_client = objects.revisions.len() / self.clients;
        let number =
            context.client as usize + self.clients * context.random.random_range(0..per_client);
        let revision = &objects.revisions[number];
        let value = objects.value(context.random, self.epoch);
        let txn =
            kv_requests::guarded_put(objects.key(number), value, revision.load(Ordering::Relaxed));
        revision.store(update(context.connection, &txn).await?, Ordering::Relaxed);
        Ok(1)
    }
}

impl Workload for Requests {
    const KINDS: &'static [&'static str] =
        &["heartbeat p99 ms", "pod update p99 ms", "get p99 ms", "page p99 ms"];

    fn kind(&self, client: u64, number: u64) -> usize {
        kind(client, number) as usize
    }

    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        match kind(context.client, context.number) {
            Heartbeat => self.update(&self.leases, context).await,
            PodUpdate => self.update(&self.pods, context).await,
            Get => {
                // The header of this empty response has the revision that the cache must reach.
                let revision = kv_requests::get(b"/registry/pods", Consistency::Linearizable);
                range(context.connection, &revision, ResponseKind::Unary).await?;
                let key = self.pods.random_key(context.random);
                let get = kv_requests::get(&key, Consistency::Linearizable);
                let pairs = range(context.connection, &get, ResponseKind::Unary).await?;
                if pairs.count == 1 { Ok(1) } else { Err(Status::not_found("no such pod")) }
            }
            Page => {
                let mut page = kv_requests::list(self.pods.random_key(context.random), PAGE_KEYS);
                page.range_end = self.pods.range_end();
                let pairs = range(context.connection, &page, ResponseKind::Unary).await?;
                let complete =
                    pairs.count > 0 && pairs.count == pairs.reported_count.min(PAGE_KEYS as u64);
                if complete { Ok(pairs.count) } else { Err(Status::internal("keys are missing")) }
            }
        }
    }
}
