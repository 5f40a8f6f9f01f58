//! A member that was away for a moment gets the writes that it has missed from the log, and the log
//! keeps little that no member needs.

use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Scrape, Signal};

/// The puts have more bytes than the log keeps in memory, and than it keeps for many small ones.
#[test]
fn a_follower_that_has_missed_a_few_large_puts_needs_no_snapshot() {
    check(ClusterConfig::loopback(3), 0, 100);
}

#[test]
fn a_follower_that_has_missed_a_small_part_of_a_large_state_needs_no_snapshot() {
    check(ClusterConfig::loopback(3).flag("--snapshot-catchup-entries=5"), 140, 40);
}

#[test]
fn a_lone_member_keeps_a_short_log_after_large_puts() {
    check_short_log(1);
}

#[test]
fn members_that_keep_up_keep_a_short_log_after_large_puts() {
    check_short_log(3);
}

/// The puts fill 12 files of the log. It keeps 64 MiB, and up to 32 MiB since the last flush of the state.
fn check_short_log(size: usize) {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(size));
    let client = cluster.members[cluster.leader()].client();
    let value = "v".repeat(1 << 20);
    for _ in 0..180 {
        client.put("k", &value).expect("a put");
    }
    cluster.wait_for_same_revision();
    for url in cluster.client_urls() {
        let segments = || Scrape::of(&url).value("etcd_raft_log_segments");
        eventually("a short log", || (segments() <= 8.0).then_some(()));
    }
}

/// Puts values of 1 MiB before a follower stops, and while it is away.
fn check(config: ClusterConfig, before: usize, missed: usize) {
    let mut cluster = Cluster::start(&config.flag("--snapshot-count=20"));
    let put = |cluster: &Cluster, count| {
        let leader = cluster.members[cluster.leader()].client();
        let client = leader;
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
