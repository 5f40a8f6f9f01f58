//! Syncs, round trips and new connections that take longer than an election timeout: a few points of the sweep.

use std::time::Duration;

use etcd_tests::Signal;
use etcd_tests::client::Consistency;
use etcd_tests::peer_latency::Link;
use etcd_tests::sweep::{Event, SlowCluster, Slowness};
use etcd_tests::wait::eventually;

const LONG: Duration = Duration::from_millis(1200);
const DEADLINE: Duration = Duration::from_secs(30);

#[track_caller]
fn assert_serves(slow: &SlowCluster) {
    for member in slow.members() {
        let client = member.client().with_deadline(DEADLINE);
        eventually("a put", || client.put("key", "value").ok());
        eventually("a get", || client.get("key", Consistency::Linearizable).ok());
    }
}

fn with_link(link: Link, event: Event) -> SlowCluster {
    SlowCluster::start(Slowness { link, event, ..Slowness::default() }, None)
}

#[test]
fn slow_syncs_of_all_members_end_in_a_leader() {
    let slowness =
        Slowness { disks: 3, sync: LONG, event: Event::KillLeader, ..Slowness::default() };
    assert_serves(&SlowCluster::start(slowness, None));
}

#[test]
fn slow_syncs_of_the_leader_and_a_follower_cause_no_transfer() {
    let slow = SlowCluster::start(Slowness { disks: 2, sync: LONG, ..Slowness::default() }, None);
    assert_serves(&slow);
    let lines = slow.members().flat_map(|member| member.process().lines());
    assert_eq!(lines.filter(|line| line.contains("transferring leadership")).count(), 0);
}

#[test]
fn slow_syncs_let_a_lone_member_start() {
    let event = Event::Restart;
    let slowness = Slowness { is_lone: true, disks: 1, sync: LONG, event, ..Slowness::default() };
    assert_serves(&SlowCluster::start(slowness, None));
}

#[test]
fn long_round_trips_end_in_a_leader() {
    assert_serves(&with_link(Link { round_trip: LONG, ..Link::default() }, Event::KillLeader));
}

#[test]
fn a_distant_leader_hands_over_when_it_stops() {
    let mut slow = with_link(Link { round_trip: LONG / 2, ..Link::default() }, Event::None);
    // A busy machine may spoil an attempt.
    eventually("a transfer", || {
        assert_serves(&slow);
        let leader = slow.cluster.leader();
        let leader = &mut slow.cluster.members[leader];
        let process = leader.process();
        process.signal(Signal::TERM);
        let is_result = |line: &String| {
            line.contains("leadership transfer f") || line.contains("skipped leadership")
        };
        let result = eventually("its result", || process.lines().into_iter().find(is_result));
        leader.kill();
        leader.start();
        result.contains("finished").then_some(())
    });
}

#[test]
fn slow_connections_form_a_cluster() {
    assert_serves(&with_link(Link { connect_delay: LONG * 2, ..Link::default() }, Event::Restart));
}

#[test]
fn a_large_entry_crosses_a_thin_link() {
    let slow = with_link(Link { bytes_per_second: Some(60_000), ..Link::default() }, Event::None);
    let client = slow.cluster.members[slow.cluster.leader()].client().with_deadline(DEADLINE);
    // It takes longer than the request may, and is committed all the same.
    eventually("the large value", || {
        let _ = client.put("large", &"v".repeat(400_000));
        eventually("a put", || client.put("key", "value").ok());
        client.get("large", Consistency::Serializable).ok()?
    });
    assert_serves(&slow);
}
