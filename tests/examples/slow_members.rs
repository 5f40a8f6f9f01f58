//! Measures three members that are far apart, and three whose syncs take 600 ms.
//!
//! `ETCD_SERVER=… cargo run -p etcd-tests --example slow_members -- --rounds 5`

#![expect(clippy::print_stdout, reason = "it prints its results")]

use std::thread::sleep;
use std::time::{Duration, Instant};

use clap::Parser;
use etcd_tests::client::Consistency;
use etcd_tests::cluster::eventually;
use etcd_tests::faulty_disk::FaultyDisk;
use etcd_tests::peer_latency::PeerLatency;
use etcd_tests::{Cluster, ClusterConfig, GoWorkload, Latencies, Member, Signal};

/// The idle time before a single request.
const REST: Duration = Duration::from_millis(1500);
const SYNC: Duration = Duration::from_millis(600);
const TIMEOUT: Duration = Duration::from_secs(120);

/// The latencies of distant members, and the time of an election with slow disks.
#[derive(Parser)]
struct Arguments {
    /// How often each measurement is repeated.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
}

fn main() {
    let Arguments { rounds } = Arguments::parse();
    GoWorkload::build();
    let config = ClusterConfig::loopback(3);
    measure_distance(Duration::from_millis(120), &config, rounds);
    let config = config.flag("--heartbeat-interval=300").flag("--election-timeout=3000");
    measure_distance(Duration::from_millis(300), &config, rounds);
    measure_elections(rounds);
}

fn measure_distance(round_trip: Duration, config: &ClusterConfig, rounds: usize) {
    let mut cluster = Cluster::prepare(config);
    let _distance = PeerLatency::between(&mut cluster, round_trip);
    cluster.start_all();
    let leader = cluster.leader();
    for (role, member) in [("leader", leader), ("follower", (leader + 1) % 3)] {
        let member = &cluster.members[member];
        let client = member.client();
        let (mut puts, mut gets) = (Latencies::default(), Latencies::default());
        for _ in 0..rounds {
            sleep(REST);
            puts.add(time(|| client.put("k", "v").expect("a put")));
            sleep(REST);
            gets.add(time(|| client.get("k", Consistency::Linearizable).expect("a get")));
        }
        println!("{round_trip:?}, {role}, after a rest: puts {puts}; gets {gets}");
        let arguments = ["mixed", "--clients=30", &format!("--rounds={rounds}")];
        let report = GoWorkload::start(&member.client_url, &arguments).finish();
        println!("{round_trip:?}, {role}, 30 clients: {report}");
    }
}

fn measure_elections(rounds: usize) {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let disks = FaultyDisk::under_all(&mut cluster);
    cluster.start_all();
    disks.iter().for_each(|disk| disk.slow_down("sync", SYNC));
    let (mut after_kill, mut after_start) = (Latencies::default(), Latencies::default());
    for _ in 0..rounds {
        let leader = cluster.leader();
        cluster.members[leader].stop(Signal::KILL);
        after_kill.add(time(|| wait_for_read(&cluster.members[(leader + 1) % 3])));
        let running = cluster.members.iter_mut().filter(|member| member.is_started());
        running.for_each(|member| member.stop(Signal::KILL));
        cluster.members.iter_mut().for_each(Member::start);
        after_start.add(time(|| wait_for_read(&cluster.members[0])));
        cluster.members.iter().for_each(wait_for_read);
    }
    println!("slow syncs, first read after a kill of the leader: {after_kill}");
    println!("slow syncs, first read after a start of all: {after_start}");
}

/// A linearizable read succeeds once a leader has committed an entry of its term.
fn wait_for_read(member: &Member) {
    let client = member.client().with_deadline(Duration::from_secs(2));
    eventually(TIMEOUT, "a read", || client.get("k", Consistency::Linearizable).ok());
}

fn time<T>(work: impl FnOnce() -> T) -> Duration {
    let start = Instant::now();
    work();
    start.elapsed()
}
