//! How long a cluster of three serves nobody when one member fails: the longest time without a put and without a
//! linearizable get, through the other two members.
//!
//! `cargo run -p etcd-tests --example fault_gaps -- --rounds 10`

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};

use clap::Parser;
use etcd_tests::client::Consistency;
use etcd_tests::peer_proxies::{PeerProxies, Traffic};
use etcd_tests::{Client, Cluster, ClusterConfig, Latencies, Signal};

/// A client gives a call up after this, and tries the other member.
const ATTEMPT: Duration = Duration::from_millis(200);
/// How long the cluster is watched after a fault. It is longer than etcd's longest gap.
const WATCHED: Duration = Duration::from_secs(8);

/// The longest times without a put and without a get for each fault.
#[derive(Parser)]
struct Arguments {
    /// How often each fault happens.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    LeaderKilled,
    LeaderTerminated,
    LeaderPaused,
    /// Other members cannot connect to the leader; it can connect to them.
    LeaderUnreachable,
    /// The connections to a follower lose bytes for 0.1 s. Only that follower is asked.
    FollowerLostBytes,
}

const FAULTS: [Fault; 5] = [
    Fault::LeaderKilled,
    Fault::LeaderTerminated,
    Fault::LeaderPaused,
    Fault::LeaderUnreachable,
    Fault::FollowerLostBytes,
];

#[expect(clippy::print_stdout, reason = "it is a program for people")]
fn main() {
    let arguments = Arguments::parse();
    for fault in FAULTS {
        let (mut puts, mut gets) = (Latencies::default(), Latencies::default());
        for _ in 0..arguments.rounds {
            let (put, get) = measure(fault);
            puts.add(put);
            gets.add(get);
        }
        println!("{fault:?}: without a put {puts}; without a get {gets}");
    }
}

/// The longest times without a put and without a get.
fn measure(fault: Fault) -> (Duration, Duration) {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    // A proxy accepts connections for a process that has ended.
    let needs_proxies = matches!(fault, Fault::LeaderUnreachable | Fault::FollowerLostBytes);
    let proxies = needs_proxies.then(|| PeerProxies::start(&mut cluster));
    let set_traffic = |member, traffic| {
        proxies.iter().for_each(|proxies| proxies.set(member, traffic));
    };
    cluster.start_all();
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let asked = match fault {
        Fault::FollowerLostBytes => vec![follower],
        _ => vec![follower, (leader + 2) % 3],
    };
    let urls: Vec<String> =
        asked.iter().map(|at| cluster.members[*at].client_url.clone()).collect();
    let stopped = Arc::<AtomicBool>::default();
    let puts = longest_gap(&urls, &stopped, |client| client.put("key", "value").is_ok());
    let gets =
        longest_gap(&urls, &stopped, |client| client.get("key", Consistency::Linearizable).is_ok());
    sleep(Duration::from_secs(1));
    match fault {
        Fault::LeaderKilled => cluster.members[leader].process().signal(Signal::KILL),
        Fault::LeaderTerminated => cluster.members[leader].process().signal(Signal::TERM),
        Fault::LeaderPaused => cluster.members[leader].process().signal(Signal::STOP),
        Fault::LeaderUnreachable => set_traffic(leader, Traffic::Held),
        Fault::FollowerLostBytes => {
            set_traffic(follower, Traffic::DroppedBothWays);
            sleep(Duration::from_millis(100));
            set_traffic(follower, Traffic::Forwarded);
        }
    }
    sleep(WATCHED);
    stopped.store(true, Ordering::Relaxed);
    (puts.join().expect("no panic"), gets.join().expect("no panic"))
}

/// Makes calls through these members, one after the other, and returns the longest time without a success.
fn longest_gap(
    urls: &[String],
    stopped: &Arc<AtomicBool>,
    call: impl Fn(&Client) -> bool + Send + 'static,
) -> JoinHandle<Duration> {
    let (urls, stopped) = (urls.to_vec(), stopped.clone());
    spawn(move || {
        let clients = urls.iter().map(|url| Client::new(url).with_deadline(ATTEMPT));
        let clients: Vec<Client> = clients.collect();
        let (mut last, mut longest) = (Instant::now(), Duration::ZERO);
        let mut next = 0;
        while !stopped.load(Ordering::Relaxed) {
            if call(&clients[next]) {
                longest = longest.max(last.elapsed());
                last = Instant::now();
            } else {
                next = (next + 1) % clients.len();
            }
        }
        longest.max(last.elapsed())
    })
}
