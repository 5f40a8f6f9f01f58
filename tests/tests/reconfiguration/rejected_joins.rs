//! A misconfigured member fails to join and reports the reason.

use super::membership;
use etcd_tests::{Cluster, ClusterConfig, ports};

/// Starts a member and checks that it logs `message` and exits with an error.
#[track_caller]
fn check_rejected(cluster: &mut Cluster, index: usize, message: &str) {
    cluster.members[index].start();
    let mut process = cluster.members[index].take_process();
    process.wait_for_line(message);
    let status = process.wait_for_exit();
    assert!(!status.success(), "{status}");
}

#[test]
fn a_member_with_a_wrong_initial_cluster_does_not_join() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(1));
    let index = membership::prepare(&mut cluster, "m2");
    let (first, second) =
        (cluster.members[0].peer_url.clone(), cluster.members[index].peer_url.clone());

    membership::configure(&mut cluster, index, &format!("m1={first},m2={second}"));
    check_rejected(&mut cluster, index, "member count is unequal");

    let unused_url = format!("http://127.0.0.1:{}", ports::free());
    membership::configure(&mut cluster, index, &format!("m1={unused_url},m2={second}"));
    let message = "could not retrieve cluster information from the given URLs";
    check_rejected(&mut cluster, index, message);

    membership::configure(&mut cluster, index, &format!("m1={first},m3={second}"));
    check_rejected(&mut cluster, index, "couldn't find local name");

    membership::add(&mut cluster, 0, index);
    let valid_arguments = cluster.members[index].arguments.clone();
    let elsewhere = format!("http://127.0.0.1:{}", ports::free());
    cluster.members[index].peer_url.clone_from(&elsewhere);
    membership::configure(&mut cluster, index, &format!("m1={first},m2={elsewhere}"));
    check_rejected(&mut cluster, index, "no match found for existing member");

    // The failed attempts left no state that prevents a correct join.
    cluster.members[index].peer_url = second;
    cluster.members[index].arguments = valid_arguments;
    membership::start(&mut cluster, index);
    cluster.members[index].client().put("a", "1").expect("it serves");
}
