//! Measures what clients that read nothing cost the others. Ten clients of etcd's Go library keep
//! 20,000 leases alive, and put, get, watch from old revisions and lock: first alone, then beside
//! the stalled clients. All use the same follower of three members.
//!
//! `cargo run -p etcd-tests --example stalled_clients -- --clients 1000`

use std::time::Duration;

use clap::Parser;
use etcd_tests::cluster::eventually;
use etcd_tests::stalled_clients::{self, PREFIX};
use etcd_tests::{Cluster, ClusterConfig, GoWorkload, Resources};

/// The values that the stalled clients request.
const VALUES: usize = 20;
const VALUE_BYTES: usize = 100 << 10;
/// It runs for longer than the time to live of its leases.
const WORKLOAD: [&str; 5] =
    ["mixed", "--clients=10", "--leases=2000", "--rounds=300", "--interval=40ms"];

/// Ten clients that work beside many that read nothing.
#[derive(Parser)]
struct Arguments {
    /// Clients with five streams each that read nothing.
    #[arg(long, default_value_t = 1000)]
    clients: usize,
}

#[expect(clippy::print_stdout, reason = "it prints its results")]
fn main() {
    let Arguments { clients } = Arguments::parse();
    GoWorkload::build();
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let member = &cluster.members[(cluster.leader() + 1) % 3];
    let (url, client) = (&member.client_url, member.client());
    for key in 0..VALUES {
        client.put(&format!("{PREFIX}{key}"), &"v".repeat(VALUE_BYTES)).expect("a put");
    }
    let report_when_idle = |label: &str| {
        let has_no_leases = || (client.leases().ok()?.len() <= 20).then_some(());
        eventually(Duration::from_secs(120), "the expiry of the leases", has_no_leases);
        println!("{label}: {:?}", Resources::of(member.process()));
    };
    println!("alone: {}", GoWorkload::start(url, &WORKLOAD).finish());
    report_when_idle("before");

    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let stalled = runtime.block_on(stalled_clients::open(url, clients));
    println!("beside {clients} others: {}", GoWorkload::start(url, &WORKLOAD).finish());
    println!("meanwhile: {:?}", Resources::of(member.process()));
    drop((stalled, runtime));
    report_when_idle("afterwards");
}
