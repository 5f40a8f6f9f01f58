//! A member that has missed fewer writes than `--snapshot-catchup-entries` gets them from the log.

use etcd_tests::{Cluster, ClusterConfig, Signal};

/// The puts have more bytes than the log keeps in memory, and than it keeps for many small ones.
#[test]
fn a_follower_that_has_missed_a_few_large_puts_needs_no_snapshot() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).flag("--snapshot-count=20"));
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    cluster.members[follower].stop(Signal::TERM);
    let client = cluster.members[leader].client().with_deadline(etcd_tests::operator::TIMEOUT);
    for _ in 0..100 {
        client.put("k", &"v".repeat(1 << 20)).expect("a put");
    }
    cluster.members[follower].start_serving();
    cluster.wait_for_same_revision();
    let lines = cluster.members[follower].process().lines();
    assert_eq!(lines.iter().find(|line| line.contains("applied snapshot")), None);
}
