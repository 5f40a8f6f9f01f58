//! A member that was away for a moment gets the writes that it has missed from the log.

use etcd_tests::{Cluster, ClusterConfig, Signal};

/// The puts have more bytes than the log keeps in memory, and than it keeps for many small ones.
#[test]
fn a_follower_that_has_missed_a_few_large_puts_needs_no_snapshot() {
    check(ClusterConfig::loopback(3), 0, 100);
}

#[test]
fn a_follower_that_has_missed_a_small_part_of_a_large_state_needs_no_snapshot() {
    check(ClusterConfig::loopback(3).flag("--snapshot-catchup-entries=5"), 140, 40);
}

/// Puts values of 1 MiB before a follower stops, and while it is away.
fn check(config: ClusterConfig, before: usize, missed: usize) {
    let mut cluster = Cluster::start(&config.flag("--snapshot-count=20"));
    let put = |cluster: &Cluster, count| {
        let leader = cluster.members[cluster.leader()].client();
        let client = leader.with_deadline(etcd_tests::operator::TIMEOUT);
        for _ in 0..count {
            client.put("k", &"v".repeat(1 << 20)).expect("a put");
        }
    };
    put(&cluster, before);
    cluster.wait_for_same_revision();
    let follower = (cluster.leader() + 1) % 3;
    cluster.members[follower].stop(Signal::TERM);
    put(&cluster, missed);
    cluster.members[follower].start_serving();
    cluster.wait_for_same_revision();
    let lines = cluster.members[follower].process().lines();
    assert_eq!(lines.iter().find(|line| line.contains("applied snapshot")), None);
}
