//! While leaders are killed repeatedly, no renewed lease is lost, and every abandoned lease expires
//! on time and exactly once.
//!
//! etcd guarantees that a lease lives at least one TTL after each acknowledged renewal. A leader
//! change restarts the TTL of all leases and extends it by an election timeout. An abandoned lease
//! therefore expires one TTL after its last renewal or the last leader change before its expiry,
//! whichever is later, plus the extension and the time that the leader needs to revoke it.

mod history;
mod leader_tracker;
mod keep_alive;
mod reader;
mod checker;

use checker::{Outcome, expiry_deadline};
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Cluster, ClusterConfig, Member, Signal, Slowdown, WatchRecorder, random};
use history::History;
use keep_alive::{KeepAliveClient, LeaseSpec};
use leader_tracker::Leaderships;
use rand::RngExt;
use rand::rngs::StdRng;
use reader::Reader;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;

const PREFIX: &str = "lease/";
/// One in this many leases has several keys.
const MULTI_KEY_EVERY: usize = 8;

/// The scale of a run.
struct Config {
    clients: usize,
    leases_per_client: usize,
    ttl_seconds: RangeInclusive<i64>,
    /// How long leaders are killed and leases are abandoned.
    time: Duration,
    /// The longest pause between two kills. The first pause has exactly this length.
    max_kill_interval: Duration,
}

impl Config {
    /// Short, unless `ETCD_TEST_SECONDS` says how long leaders are to be killed.
    fn from_env() -> Config {
        match std::env::var("ETCD_TEST_SECONDS") {
            Ok(text) => Config {
                clients: 100,
                leases_per_client: 100,
                ttl_seconds: 5..=60,
                time: Duration::from_secs(text.parse().expect("ETCD_TEST_SECONDS is a number")),
                max_kill_interval: Duration::from_secs(66),
            },
            Err(_) => Config {
                clients: 30,
                leases_per_client: 40,
                ttl_seconds: 5..=9,
                time: Duration::from_secs(22),
                max_kill_interval: Duration::from_secs(9),
            },
        }
    }

    /// Lowers the rate of renewals to what a machine with this slowdown can serve.
    fn slowed(self, slowdown: u32) -> Config {
        let (clients, leases) = (self.clients / slowdown as usize, self.leases_per_client);
        let leases_per_client = leases / slowdown.isqrt() as usize;
        Config { clients: clients.max(3), leases_per_client, ..self }
    }

    fn leases(&self) -> usize {
        self.clients * self.leases_per_client
    }

    /// Generates a client's leases. Half of them are abandoned at a random time.
    fn specs(&self, client: usize, random: &mut StdRng) -> Vec<LeaseSpec> {
        let spec = |number: usize| {
            let keys = if number.is_multiple_of(MULTI_KEY_EVERY) { 3 } else { 1 };
            let keys = (0..keys).map(|key| format!("{PREFIX}{client}/{number}/{key}"));
            let abandon_after = random.random_bool(0.5);
            LeaseSpec {
                ttl_seconds: random.random_range(self.ttl_seconds.clone()),
                keys: keys.collect(),
                abandon_after: abandon_after
                    .then(|| random.random_range(Duration::ZERO..self.time)),
            }
        };
        (0..self.leases_per_client).map(spec).collect()
    }
}

/// The clients and observers, which run on their own runtime.
struct Clients {
    history: History,
    leaderships: Leaderships,
    watcher: WatchRecorder,
    reader: Reader,
    runtime: Runtime,
}

#[test]
fn leases_live_as_long_as_they_are_renewed_while_leaders_are_killed() {
    let mut random = random::rng();
    // A kill loses no unsynced write, and syncs would wait for the writes of other programs.
    let mut cluster =
        Cluster::start(&ClusterConfig::loopback(3).default_timeouts().flag("--unsafe-no-fsync"));
    let mut slowdown = Slowdown::probe();
    let config = Config::from_env().slowed(slowdown.factor());
    let clients = Clients::start(&cluster, &config, slowdown.factor(), &mut random);
    clients.history.begin();
    let kills = kill_leaders(&mut cluster, &clients, &config, &mut random);
    eventually("100 reads", || (clients.reader.responses() > 100).then_some(()));
    clients.wait_for_expiries(&mut slowdown);
    // The clients still renew, so the live leases must exist.
    check_members(&cluster, &clients.history);
    let Clients { history, leaderships, watcher, reader, runtime } = clients;
    history.expect_no_violation_for(Duration::ZERO);
    runtime.shutdown_background();
    let leaderships = leaderships.all();
    let outcome = checker::check(&history, &leaderships, &watcher.events(), slowdown.factor());
    print_summary(&kills, leaderships.len(), reader.responses(), &outcome);
    // A machine that is busy with other things may starve a few.
    assert!(
        outcome.starved * 100 <= config.leases() * slowdown.factor() as usize,
        "{} leases starved",
        outcome.starved
    );
    assert!(outcome.kept > 0);
    let last_kill = kills[kills.len() - 1];
    let meanwhile = outcome.expired.iter().filter(|end| **end < last_kill).count();
    assert!(meanwhile > 0, "no lease ended while leaders were killed");
}

/// Kills and restarts the leader repeatedly for the configured time, and at least twice. Returns the
/// times of the kills.
fn kill_leaders(
    cluster: &mut Cluster,
    clients: &Clients,
    config: &Config,
    random: &mut StdRng,
) -> Vec<Instant> {
    let started = Instant::now();
    let mut kills = Vec::new();
    while started.elapsed() < config.time || kills.len() < 2 {
        let leader = cluster.leader();
        cluster.members[leader].stop(Signal::KILL);
        clients.leaderships.end();
        kills.push(Instant::now());
        // Restart the member either at once, or after the next leader has led for a while.
        if random.random_bool(0.5) {
            eventually("the next leader", || {
                let mut others = cluster.members.iter().filter(|member| member.is_started());
                others.any(|member| member.role().is_ok_and(|(_, leads)| leads)).then_some(())
            });
            clients.history.expect_no_violation_for(
                config.max_kill_interval.mul_f64(random.random_range(0.0..0.05)),
            );
        }
        cluster.members[leader].start();
        cluster.members[leader].wait_until_ready();
        // Short pauses are more likely than long ones.
        let fraction = match kills.len() {
            1 => 1.0,
            _ => random.random_range(0.0_f64..1.0).powi(3),
        };
        clients.history.expect_no_violation_for(config.max_kill_interval.mul_f64(fraction));
        eventually("a first expiry", || (clients.watcher.deletes() > 0).then_some(()));
    }
    kills
}

impl Clients {
    /// Starts all clients and observers, and waits until all leases are granted.
    #[track_caller]
    fn start(cluster: &Cluster, config: &Config, slowdown: u32, random: &mut StdRng) -> Clients {
        let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build();
        let runtime = runtime.expect("a runtime");
        let history = History::default();
        let (leaderships, urls) = (Leaderships::default(), cluster.client_urls());
        let (watcher, reader) = (WatchRecorder::default(), Reader::new(&history, slowdown));
        let (watch, reporter) = (watcher.clone().watch(urls.clone(), PREFIX), history.clone());
        runtime.spawn(async move { reporter.report_violation(watch.await) });
        let (sender, mut all_granted) = mpsc::channel(config.clients);
        for client in 0..config.clients {
            let keep_alive = KeepAliveClient::new(&history, &urls, client % urls.len());
            runtime.spawn(keep_alive.run(config.specs(client, random), sender.clone()));
        }
        for url in urls {
            runtime.spawn(leaderships.clone().poll_member(url.clone(), slowdown));
            runtime.spawn(reader.clone().poll_member(url, config.leases(), random.random()));
        }
        runtime.block_on(async {
            for _ in 0..config.clients {
                let one = tokio::time::timeout(PATIENCE, all_granted.recv()).await;
                one.expect("in time").expect("the test holds a sender");
            }
        });
        Clients { history, leaderships, watcher, reader, runtime }
    }

    /// Waits until all abandoned leases have expired, or the last deadline has passed.
    #[track_caller]
    fn wait_for_expiries(&self, slowdown: &mut Slowdown) {
        loop {
            self.history.expect_no_violation_for(Duration::from_millis(100));
            let (leases, leaderships) = (self.history.leases(), self.leaderships.all());
            let now = Instant::now();
            let (abandoned, kept): (Vec<_>, Vec<_>) =
                leases.values().partition(|lease| self.history.is_abandoned_at(lease, now));
            let kept_keys: usize = kept.iter().map(|lease| lease.keys.len()).sum();
            // Each delete has had a put.
            let deletes = self.watcher.deletes();
            let live_keys = self.watcher.events().len() - 2 * deletes;
            let slowdown = slowdown.factor();
            let last =
                abandoned.iter().map(|lease| expiry_deadline(lease, &leaderships, slowdown)).max();
            if live_keys <= kept_keys || last.is_none_or(|last| now > last) {
                return;
            }
        }
    }
}

/// Every member has those leases and keys that are still renewed, and nothing else.
#[track_caller]
fn check_members(cluster: &Cluster, history: &History) {
    let revision = cluster.wait_for_same_revision();
    let now = Instant::now();
    let leases =
        history.leases().into_iter().filter(|(_, lease)| !history.is_abandoned_at(lease, now));
    let leases: BTreeMap<_, _> = leases.collect();
    let mut expected: Vec<_> = leases
        .iter()
        .flat_map(|(id, lease)| lease.keys.iter().map(|key| (key.clone().into_bytes(), *id, 1)))
        .collect();
    expected.sort_unstable();
    let mut hashes = Vec::new();
    for client in cluster.members.iter().map(Member::client) {
        let mut ids = client.leases().expect("a list");
        ids.sort_unstable();
        assert!(ids.iter().eq(leases.keys()), "{} leases, not {}", ids.len(), leases.len());
        let stored = client.get_prefix(PREFIX).expect("a serializable read");
        let stored = stored.into_iter().map(|kv| (kv.key.to_vec(), kv.lease, kv.version));
        assert!(stored.eq(expected.iter().cloned()), "the member's keys differ");
        let hash = client.hash_kv(revision).expect("a hash");
        hashes.push((hash.hash, hash.compact_revision));
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "the members differ: {hashes:?}");
}

fn print_summary(kills: &[Instant], leaderships: usize, reads: u64, outcome: &Outcome) {
    let Outcome {
        kept,
        expired,
        renewals,
        starved,
        longest_gap,
        longest_gap_ratio,
        longest_expiry_delay,
    } = outcome;
    eprintln!(
        "{} kills, {leaderships} leaders; {kept} leases kept and {} expired; {renewals} renewals, \
         at most {longest_gap:.2?} or {:.0} % of the TTL apart, {starved} too late; {reads} reads; \
         the slowest expiry came {longest_expiry_delay:.2?} after the TTL",
        kills.len(),
        expired.len(),
        longest_gap_ratio * 100.0
    );
}
