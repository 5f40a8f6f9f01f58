//! What a cluster of three costs while one member is dead and lacks purged entries.
//!
//! `cargo run -p etcd-tests --example dead_member -- --minutes 60`

use std::time::{Duration, Instant};

use clap::Parser;
use etcd_tests::{Cluster, ClusterConfig, Member, Resources, Signal};

/// The CPU time, log lines and open files of two members while the third is dead.
#[derive(Parser)]
struct Arguments {
    /// How long the member is dead.
    #[arg(long, default_value_t = 60)]
    minutes: u64,
}

/// Sums over the running members.
#[derive(Default)]
struct Sample {
    cpu: Duration,
    lines: usize,
    files: usize,
}

#[expect(clippy::print_stdout, reason = "it is a program for people")]
fn main() {
    let arguments = Arguments::parse();
    let config = ClusterConfig::loopback(3).flag("--snapshot-count=100");
    let mut cluster = Cluster::start(&config.flag("--snapshot-catchup-entries=10"));
    let leader = cluster.leader();
    cluster.members[(leader + 1) % 3].stop(Signal::KILL);
    let client = cluster.members[leader].client();
    for _ in 0..220 {
        client.put("key", "value").expect("a put");
    }
    let (start, first) = (Instant::now(), sample(&cluster.members));
    for minute in 1..=arguments.minutes {
        client.put("key", "value").expect("a put");
        std::thread::sleep(Duration::from_secs(60));
        let now = sample(&cluster.members);
        println!(
            "after {minute} min: {:.2} % of a core, {} log lines, {} open files ({} at first)",
            (now.cpu - first.cpu).div_duration_f64(start.elapsed()) * 100.0,
            now.lines - first.lines,
            now.files,
            first.files
        );
    }
    let restart = Instant::now();
    cluster.start_all();
    cluster.wait_for_same_revision();
    println!("the member caught up {:.1?} after its start", restart.elapsed());
}

fn sample(members: &[Member]) -> Sample {
    let mut sum = Sample::default();
    for process in members.iter().filter(|member| member.is_started()).map(Member::process) {
        sum.cpu += process.cpu_time();
        sum.lines += process.lines().len();
        sum.files += Resources::of(process).files;
    }
    sum
}
