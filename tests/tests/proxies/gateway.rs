//! The gateway forwards connections to the members that are alive.

use super::setup::{prepare, start};
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Signal};
use std::collections::BTreeSet;

#[test]
fn the_gateway_survives_the_death_of_a_member_and_uses_it_again() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let flags = ["--retry-delay=200ms"];
    let gateway = start(prepare("gateway", cluster.home.path(), &cluster.client_urls(), &flags));
    let reaches = |count: usize| {
        // Each client has a new connection, and none of them may fail.
        let reached = (0..6).map(|_| gateway.client().status().unwrap().header.unwrap().member_id);
        (reached.collect::<BTreeSet<u64>>().len() == count).then_some(())
    };
    eventually("three members", || reaches(3));
    let clients = [(); 3].map(|()| gateway.client());
    let put_all = || {
        for client in &clients {
            eventually("a put", || client.put("k", "v").ok());
        }
    };
    put_all();
    let leader = cluster.leader();
    cluster.members[leader].stop(Signal::KILL);
    eventually("two members", || reaches(2));
    put_all();
    cluster.members[leader].start_serving();
    eventually("three members again", || reaches(3));
}
