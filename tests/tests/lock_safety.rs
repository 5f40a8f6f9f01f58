//! Clients contend for locks and elections while faults are injected. According to the server's
//! responses, no two clients ever hold the same lock, no client loses a lock early, and no dead
//! client keeps the others waiting.
//!
//! A client may rely on a lock from the arrival of the response until it sends a release or a
//! revoke, or until one TTL after it sent the last acknowledged renewal. An abandoned lease is
//! revoked within two election timeouts after its TTL, which restarts with each new leader.

mod connection;
mod grpc;
mod json;
mod history;
mod probes;
mod checker;
mod client;
mod go_clients;
mod clients;
mod nemesis;

use checker::Outcome;
use client::Workload;
use clients::Clients;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, random};
use nemesis::{Fault, Kind, Target};
use rand::RngExt;
use rand::rngs::StdRng;
use std::time::{Duration, Instant};

/// The number of acquisitions between two faults of a short run.
const ACQUISITIONS_PER_FAULT: usize = 8;

const SHORT_RUN_FAULTS: [Fault; 5] = [
    Fault::OnMember(Kind::Suspend, Target::Leader, Duration::from_millis(2500)),
    Fault::OnMember(Kind::Partition, Target::Leader, Duration::from_millis(2500)),
    Fault::TransferLeadership,
    Fault::OnMember(Kind::KillClients, Target::Follower, Duration::ZERO),
    Fault::OnMember(Kind::Kill, Target::Leader, Duration::ZERO),
];

/// The longest time between two faults of a long run.
const MAX_FAULT_INTERVAL: Duration = Duration::from_secs(15);

const MAX_PRINTED_VIOLATIONS: usize = 100;

/// How often a long run prints a summary.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// The scale of a run.
struct Config {
    clients: usize,
    workload: Workload,
    /// How long random faults are injected. `None` selects [`SHORT_RUN_FAULTS`].
    time: Option<Duration>,
}

impl Config {
    /// Selects a short run, unless `ETCD_TEST_SECONDS` sets the duration of a long one.
    fn from_env() -> Config {
        match std::env::var("ETCD_TEST_SECONDS") {
            Ok(text) => Config {
                clients: 200,
                workload: Workload {
                    queues: 60,
                    ttl_seconds: 3..=20,
                    hold: Duration::from_secs(3),
                    rest: Duration::from_secs(15),
                    wait: Duration::from_secs(15),
                },
                time: Some(Duration::from_secs(text.parse().expect("a number of seconds"))),
            },
            Err(_) => Config {
                clients: 20,
                workload: Workload {
                    queues: 4,
                    ttl_seconds: 2..=3,
                    hold: Duration::from_millis(300),
                    rest: Duration::from_millis(500),
                    wait: Duration::from_secs(3),
                },
                time: None,
            },
        }
    }
}

/// The cluster, its clients, and the progress of the run.
struct Harness {
    cluster: Cluster,
    clients: Clients,
    started: Instant,
    fault_count: usize,
}

#[test]
fn locks_are_exclusive_and_abandoned_locks_expire() {
    let (config, mut random) = (Config::from_env(), random::rng());
    let plan =
        ClusterConfig::namespaces().default_timeouts().flag("--warning-unary-request-duration=1m");
    let cluster = Cluster::start(&plan);
    let clients = Clients::start(&cluster, config.clients, &config.workload, &mut random);
    let mut harness = Harness { cluster, clients, started: Instant::now(), fault_count: 0 };
    match config.time {
        None => {
            for fault in SHORT_RUN_FAULTS {
                harness.clients.wait_for_acquisitions(ACQUISITIONS_PER_FAULT);
                harness.inject(fault);
            }
        }
        Some(time) => harness.inject_random_faults(time, &mut random),
    }
    harness.clients.stop();
    harness.wait_for_expiries();
    let outcome = harness.clients.check(&harness.clients.observations());
    harness.print_summary(&outcome);
    assert!(outcome.violations.is_empty(), "see above");
}

impl Harness {
    fn inject(&mut self, fault: Fault) {
        log(&format!("{:.1?}: {fault}", self.started.elapsed()));
        fault.inject(&mut self.cluster, &mut self.clients);
        self.fault_count += 1;
    }

    /// Injects random faults for `time`, and prints a summary periodically.
    fn inject_random_faults(&mut self, time: Duration, random: &mut StdRng) {
        let mut observations = self.clients.observations();
        while self.started.elapsed() < time {
            self.clients.run_for(MAX_FAULT_INTERVAL.mul_f64(random.random_range(0.0..1.0)));
            self.inject(Fault::random(random));
            if observations.at.elapsed() > REPORT_INTERVAL {
                self.print_summary(&self.clients.check(&observations));
                observations = self.clients.observations();
            }
        }
    }

    /// Waits until all leases have expired and the watcher has received the last event.
    fn wait_for_expiries(&mut self) {
        let client = self.cluster.members[nemesis::leader(&self.cluster)].client();
        eventually("the end of all leases", || client.leases().ok()?.is_empty().then_some(()));
        self.clients.wait_for_members();
        let status = eventually("a status", || client.status().ok()?.header);
        eventually("the last event", || {
            (self.clients.watched_revision() >= status.revision).then_some(())
        });
    }

    fn print_summary(&self, outcome: &Outcome) {
        let Outcome { acquisitions, abandoned, leases, renewals, max_expiry_delay, violations } =
            outcome;
        log(&format!(
            "{:.1?}: {} faults; {acquisitions} locks, {abandoned} of them held until the lease \
             expired; {leases} leases, {renewals} renewals; a lease outlived its TTL by \
             {max_expiry_delay:.2?} at most; {} violations",
            self.started.elapsed(),
            self.fault_count,
            violations.len()
        ));
        violations.iter().take(MAX_PRINTED_VIOLATIONS).for_each(|message| log(message));
    }
}

fn log(message: &str) {
    eprintln!("{message}");
}
