//! Disks whose syncs take longer than half an election timeout.

use etcd_tests::faulty_disk::FaultyDisk;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, GoWorkload, Member, Signal};
use std::time::Duration;

const SYNC: Duration = Duration::from_millis(600);
/// Longer than any follower waits for a heartbeat.
const STATE_SYNC: Duration = Duration::from_millis(2500);

#[test]
fn a_leader_is_elected_although_votes_are_synced_slowly() {
    GoWorkload::build();
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).default_timeouts());
    let disks = FaultyDisk::under_all(&mut cluster);
    cluster.start_all();
    disks.iter().for_each(|disk| disk.slow_down("sync", SYNC));

    let leader = cluster.leader();
    cluster.members[leader].stop(Signal::KILL);
    wait_for_puts(&cluster);
    cluster.members[leader].start();
    cluster.members[leader].wait_until_ready();

    cluster.members.iter_mut().for_each(|member| member.stop(Signal::KILL));
    cluster.members.iter_mut().for_each(Member::start);
    wait_for_puts(&cluster);
    GoWorkload::start(&cluster.members[0].client_url, &["mixed"]).finish();
}

/// Only the leader's state is on the slow disk. A snapshot flushes it after every few entries.
#[test]
fn a_slow_sync_of_the_state_does_not_cost_the_leader_its_term() {
    let mut cluster = Cluster::prepare(
        &ClusterConfig::loopback(3).default_timeouts().flag("--snapshot-count=30"),
    );
    let disks = FaultyDisk::under_all(&mut cluster);
    for member in &mut cluster.members {
        let log = cluster.home.path().join(format!("{}.wal", member.name));
        member.set_flag("--wal-dir", &log.display().to_string());
    }
    cluster.start_all();
    let leader = cluster.leader();
    let follower = &cluster.members[(leader + 1) % 3];
    let term = || follower.client().status().expect("a status").raft_term;
    let before = term();

    let process = cluster.members[leader].process();
    let logged = process.lines().len();
    disks[leader].slow_down("sync", STATE_SYNC);
    let client = follower.client();
    eventually("a snapshot on the slow disk", || {
        // A put may wait for the leader's flush until it times out.
        let _ = client.put("k", "v");
        process.lines_after(logged).iter().any(|line| line.contains("saved snapshot")).then_some(())
    });
    assert_eq!(term(), before);
}

#[track_caller]
fn wait_for_puts(cluster: &Cluster) {
    let running = cluster.members.iter().filter(|member| member.is_started());
    for client in running.map(Member::client) {
        eventually("a put", || client.put("k", "v").ok());
    }
}
