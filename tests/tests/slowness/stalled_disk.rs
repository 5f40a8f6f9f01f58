//! A disk that hangs: its writes neither succeed nor fail.

use etcd_tests::peer_latency::PeerLatency;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, StalledDisk};
use std::time::Duration;

#[test]
fn a_leader_whose_disk_hangs_hands_over() {
    if !server_is_ours() {
        // Go makes system calls directly, so the preloaded library cannot stall them.
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).default_timeouts());
    let home = cluster.home.path();
    let members = cluster.members.iter_mut();
    let disks: Vec<_> = members.map(|member| StalledDisk::under(member, home)).collect();
    cluster.start_all();
    let leader = cluster.leader();
    let old = cluster.members[leader].id();
    let others: Vec<_> = (0..3).filter(|member| *member != leader).collect();

    disks[leader].hold();
    let client = cluster.members[others[0]].client();
    eventually("another leader", || {
        // The leader notices the stall only when it writes.
        let _ = client.put("key", "value");
        let status = client.status().ok()?;
        (status.leader != 0 && status.leader != old).then_some(())
    });
    for member in others {
        let client = cluster.members[member].client();
        eventually("a put", || client.put("key", "later").ok());
    }
    disks[leader].release();
    cluster.wait_for_same_revision();
}

#[test]
fn a_cluster_that_cannot_commit_is_not_healthy() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(1));
    let disk = StalledDisk::under(&mut cluster.members[0], cluster.home.path());
    cluster.start_all();
    let etcdctl = Etcdctl::ours().with_endpoints(&[&cluster.members[0].client_url]);
    cluster.members[0].process().wait_for_line("cluster version is updated");
    etcdctl.succeed(&["endpoint", "health"]);
    disk.hold();
    let report = etcdctl.fail(&["endpoint", "health", "--command-timeout=500ms"]);
    assert!(report.contains("unhealthy"), "{report}");
}

#[test]
fn a_leader_whose_disk_hangs_hands_over_while_its_followers_lag() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).default_timeouts());
    let _distance = PeerLatency::between(&mut cluster, Duration::from_millis(500));
    let home = cluster.home.path();
    let members = cluster.members.iter_mut();
    let disks: Vec<_> = members.map(|member| StalledDisk::under(member, home)).collect();
    cluster.start_all();
    let leader = cluster.leader();
    let old = &cluster.members[leader];
    // It does not wait for its puts, so some are always on their way.
    let hasty = old.client().with_deadline(Duration::from_millis(20));

    disks[leader].hold();
    eventually("a transfer", || {
        let _ = hasty.put("key", "value");
        let is_over = |line: &String| {
            line.contains("transferring leadership") || line.contains("lost leader")
        };
        old.process().lines().iter().any(is_over).then_some(())
    });
    disks[leader].release();
}

#[test]
fn a_follower_whose_disk_hangs_gets_a_snapshot_only_afterwards() {
    if !server_is_ours() {
        return;
    }
    let config = ClusterConfig::loopback(3).default_timeouts().flag("--snapshot-count=10");
    let mut cluster = Cluster::prepare(&config.flag("--snapshot-catchup-entries=2"));
    let home = cluster.home.path();
    let members = cluster.members.iter_mut();
    let disks: Vec<_> = members.map(|member| StalledDisk::under(member, home)).collect();
    cluster.start_all();
    let follower = (cluster.leader() + 1) % 3;
    let others = [1, 2].map(|offset| &cluster.members[(follower + offset) % 3]);
    let have_logged = |part: &str| {
        others.iter().flat_map(|member| member.process().lines()).any(|line| line.contains(part))
    };

    disks[follower].hold();
    // A snapshot is offered only when the entries that the follower lacks are purged.
    eventually("a refused snapshot", || {
        others[0].client().put("key", "value").ok()?;
        have_logged("the member's disk hangs").then_some(())
    });
    disks[follower].release();
    cluster.wait_for_same_revision();
    eventually("a snapshot", || have_logged("sent database snapshot").then_some(()));
}
