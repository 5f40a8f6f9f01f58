//! Members whose round trip is longer than the heartbeat interval.

use etcd_tests::client::Consistency;
use etcd_tests::peer_latency::PeerLatency;
use etcd_tests::{Cluster, ClusterConfig, GoWorkload, Member, Signal};
use std::thread::sleep;
use std::time::Duration;

/// After this long without requests, only heartbeats have confirmed the leader.
const IDLE_TIME: Duration = Duration::from_secs(3);

#[test]
fn members_in_two_regions_serve_with_default_flags_also_after_a_rest() {
    check(Duration::from_millis(120), &ClusterConfig::loopback(3).default_timeouts());
}

/// The flags are those that etcd's guide on tuning gives for such a distance.
#[test]
fn members_on_two_continents_serve_with_fitting_flags() {
    let config =
        ClusterConfig::loopback(3).flag("--heartbeat-interval=300").flag("--election-timeout=3000");
    check(Duration::from_millis(300), &config);
}

fn check(round_trip: Duration, config: &ClusterConfig) {
    GoWorkload::build();
    let mut cluster = Cluster::prepare(&config.clone());
    let _distance = PeerLatency::between(&mut cluster, round_trip);
    cluster.start_all();
    use_each(&cluster, "first");
    sleep(IDLE_TIME);
    use_each(&cluster, "after a rest");
    let start = |url: &String| GoWorkload::start(url, &["mixed", "--clients=10", "--leases=5"]);
    let workloads: Vec<_> = cluster.client_urls().iter().map(start).collect();
    use_each(&cluster, "under load");
    for workload in workloads {
        workload.finish();
    }
    let leader = cluster.leader();
    cluster.members[leader].stop(Signal::KILL);
    cluster.members[leader].start();
    cluster.members[leader].wait_until_ready();
    use_each(&cluster, "after a kill");
}

#[track_caller]
fn use_each(cluster: &Cluster, value: &str) {
    for client in cluster.members.iter().map(Member::client) {
        client.put("k", value).expect("a put");
        let found = client.get("k", Consistency::Linearizable).expect("a get").expect("a key");
        assert_eq!(found.value, value.as_bytes());
    }
}
