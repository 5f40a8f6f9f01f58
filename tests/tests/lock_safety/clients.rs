//! Runs all clients, and the watcher and probes that observe the cluster.

use super::checker::{self, Observations, Outcome};
use super::client::{Client, Role, Workload};
use super::connection::Primitive;
use super::go_clients::GoClients;
use super::grpc::Grpc;
use super::history::History;
use super::json::Json;
use super::probes::Probes;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, WatchRecorder};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};

/// How often the Go clients' events are copied into the history.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct Clients {
    pub(crate) history: History,
    pub(crate) go_clients: Vec<GoClients>,
    watcher: WatchRecorder,
    probes: Probes,
    /// Runs the gRPC and JSON clients.
    runtime: Option<Runtime>,
    /// Runs the watcher and the probes.
    _observers: Runtime,
}

fn new_runtime(count: usize) -> Runtime {
    let runtime = Builder::new_multi_thread().worker_threads(count).enable_all().build();
    runtime.expect("threads")
}

impl Clients {
    /// Starts the clients. Of every ten, three use etcd's Go library, two JSON, and the rest gRPC.
    pub(crate) fn start(
        cluster: &Cluster,
        clients: usize,
        workload: &Workload,
        random: &mut StdRng,
    ) -> Clients {
        let (history, watcher, probes) =
            (History::default(), WatchRecorder::default(), Probes::default());
        let (runtime, observers) = (new_runtime(2), new_runtime(1));
        let urls = Arc::new(cluster.client_urls());
        let (watch, reporter) = (watcher.clone().watch(urls.to_vec(), ""), history.clone());
        observers.spawn(async move { reporter.report_violation(watch.await) });
        for (member, url) in urls.iter().enumerate() {
            observers.spawn(probes.clone().probe_member(url.clone(), member));
        }
        let members = cluster.members.len();
        let go_per_member = (clients * 3 / 10).div_ceil(members);
        let go_clients = (0..members)
            .map(|member| GoClients::start(cluster, member, go_per_member, workload))
            .collect();
        for number in 0..clients.saturating_sub(go_per_member * members) {
            let role = match number % 7 {
                0 | 1 | 5 => Role::Acquire(Primitive::Lock),
                2 | 3 | 6 => Role::Acquire(Primitive::Election),
                _ => Role::Register,
            };
            let client = Client {
                history: history.clone(),
                urls: Arc::clone(&urls),
                workload: workload.clone(),
                role,
                member: number % members,
                random: StdRng::seed_from_u64(random.random()),
            };
            match number % 7 {
                5 | 6 => runtime.spawn(client.run::<Json>()),
                _ => runtime.spawn(client.run::<Grpc>()),
            };
        }
        let runtime = Some(runtime);
        Clients { history, go_clients, watcher, probes, runtime, _observers: observers }
    }

    /// Waits for `time` while recording the Go clients' events.
    pub(crate) fn run_for(&mut self, time: Duration) {
        let end = Instant::now() + time;
        loop {
            self.go_clients.iter_mut().for_each(|group| group.record_events(&self.history));
            let remaining = end.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                return;
            }
            std::thread::sleep(remaining.min(POLL_INTERVAL));
        }
    }

    /// Waits for `count` more acquisitions.
    #[track_caller]
    pub(crate) fn wait_for_acquisitions(&mut self, count: usize) {
        let wanted = self.history.count_holds() + count;
        eventually("locks", || {
            self.run_for(Duration::ZERO);
            (self.history.count_holds() >= wanted).then_some(())
        });
    }

    /// Waits until every member has acknowledged a probe that was sent after this call.
    #[track_caller]
    pub(crate) fn wait_for_members(&mut self) {
        let (started, members) = (Instant::now(), self.go_clients.len());
        eventually("all members", || {
            self.run_for(Duration::ZERO);
            self.probes.all_responded(members, started).then_some(())
        });
    }

    /// Stops all clients without releasing their locks or leases.
    pub(crate) fn stop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        }
        for group in &mut self.go_clients {
            group.kill(&self.history);
        }
        self.history.all_abandoned();
    }

    /// Returns the observations so far. Check them against a later history, because a client's
    /// action is recorded only after its effect is visible.
    pub(crate) fn observations(&self) -> Observations {
        let at = Instant::now();
        Observations { at, events: self.watcher.events(), timeline: self.probes.timeline() }
    }

    /// Checks the observations against the clients' history.
    pub(crate) fn check(&self, observations: &Observations) -> Outcome {
        checker::check(&self.history.record(), observations)
    }

    /// Returns the newest revision that the watcher has received.
    pub(crate) fn watched_revision(&self) -> i64 {
        self.watcher.revision()
    }
}
