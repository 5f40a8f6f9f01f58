//! One byte in the files of a running leader is corrupted before it sends a snapshot.

use super::accident::{Place, Victim};
use super::workload::{self, PUTS};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Scrape, Signal};

/// Data that the leader cannot read itself must not spread: no follower may accept it as valid.
#[test]
fn a_follower_keeps_its_state_when_the_leaders_snapshot_is_damaged() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    for member in &mut cluster.members {
        member.arguments.extend(workload::frequent_flush_flags());
    }
    cluster.start_all();
    let leader = cluster.leader();
    let (lagging, healthy) = ((leader + 1) % 3, (leader + 2) % 3);
    workload::run(&cluster.members[healthy].client());
    cluster.wait_for_same_revision();
    cluster.members[lagging].stop(Signal::KILL);
    let metric = |name| Scrape::of(&cluster.members[leader].client_url).value(name);
    let last_index = metric("etcd_raft_log_last_index");
    let record = workload::run_from(&cluster.members[healthy].client(), PUTS);
    eventually("a log purged past the member's last index", || {
        cluster.members[healthy].client().put("more", "").ok()?;
        (metric("etcd_raft_log_first_index") > last_index + 1.0).then_some(())
    });
    // A follower has answered the puts, and the leader may apply them later.
    let victim = Victim { place: Place::State, number: PUTS + 20 };
    eventually("the value in a file", || victim.locate(&cluster.members[leader]).pop());
    victim.overwrite(&cluster.members[leader], b"y");

    cluster.members[lagging].start();
    let line = eventually("a snapshot", || {
        let mut lines = cluster.members[lagging].process().lines();
        lines.retain(|line| line.contains("database snapshot") || line.contains("ready to serve"));
        lines.into_iter().find(|line| !line.contains("receiving database snapshot"))
    });
    // On a slow machine another member may have become the leader by then.
    let is_rejected = line.contains("failed to receive") && line.contains("damaged");
    assert!(is_rejected || cluster.leader() != leader, "{line}");
    // It may have found the damage and exited by now.
    drop(cluster.members[leader].take_process());
    cluster.members[lagging].wait_until_ready();
    let client = cluster.members[lagging].client();
    eventually("the keys from the other one", || {
        client.put("after", "").ok()?;
        (workload::read(&client) == record).then_some(())
    });
}
