//! A member that is listed as a voter has a vote.

use super::membership;
use super::recovery::{self, Writes};
use etcd_tests::peer_latency::PeerLatency;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, History, Scrape, growth};
use std::time::Duration;

const ROUND_TRIP: Duration = Duration::from_millis(200);

/// Starts two voters, of which the first leads, and a learner. Returns the learner's id.
fn start_with_learner(cluster: &mut Cluster) -> u64 {
    growth::found(cluster, 2);
    recovery::lead(cluster, 0);
    let [leader, follower, learner] = &cluster.members[..] else { unreachable!("three members") };
    let added = leader.client().add_learner(learner.advertised_peer_url()).expect("a learner");
    eventually("a listed learner", || growth::lists(follower, learner).then_some(()));
    growth::set_joining_flags(cluster, 2);
    cluster.start_all();
    added.member.expect("the new member").id
}

#[test]
fn a_distant_learner_counts_towards_the_quorum_as_soon_as_it_is_promoted() {
    let mut cluster = Cluster::prepare(&recovery::config(3));
    let _latency = PeerLatency::between(&mut cluster, ROUND_TRIP);
    let id = start_with_learner(&mut cluster);
    let writes = Writes::through(&cluster.members[0], "key/", 20);
    // Puts that do not wait for each other keep the learner a round trip behind.
    let load = History::with_deadline(&cluster.client_urls()[..1], 2, "load/", ROUND_TRIP / 4);
    let client = cluster.members[0].client();
    eventually("a promotion", || client.promote_member(id).ok());
    let promoted = cluster.members[2].client();
    eventually("a voter", || promoted.status().ok().filter(|status| !status.is_learner));
    eventually("three listed voters", || {
        membership::member_list(&cluster, 1).iter().all(|(_, is_learner)| !is_learner).then_some(())
    });
    cluster.members[0].kill();
    drop(load);
    Writes::through(&cluster.members[2], "after/", 1);
    writes.check(&cluster.members[1..]);
}

#[test]
fn a_learner_that_is_down_is_not_promoted() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&recovery::config(3));
    let id = start_with_learner(&mut cluster);
    Writes::through(&cluster.members[0], "key/", 50);
    cluster.wait_for_same_revision();
    let (leader, url) = (cluster.members[0].id(), cluster.members[0].client_url.clone());
    let active = format!(r#"etcd_network_active_peers{{Local="{leader:x}",Remote="{id:x}"}}"#);
    eventually("a connection", || (Scrape::of(&url).value(&active) == 1.0).then_some(()));
    cluster.members[2].kill();
    eventually("closed connections in both directions", || {
        (Scrape::of(&url).value(&active) == 0.0).then_some(())
    });
    let client = cluster.members[0].client();
    let failure = client.promote_member(id).expect_err("it is down");
    assert!(failure.message.ends_with("in sync with leader"), "{failure}");
    cluster.start_all();
    eventually("a promotion", || client.promote_member(id).ok());
}
