//! Members are removed or replaced, and are rejected if they restart.

use super::membership;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Signal};
use tonic::Code;

#[test]
fn a_dead_member_is_replaced_and_rejected_when_it_restarts() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let dead = (cluster.leader() + 1) % 3;
    let via = (dead + 1) % 3;
    let id = cluster.members[dead].id();
    cluster.members[dead].stop(Signal::KILL);
    let client = cluster.members[via].client();
    client.put("a", "1").expect("two of three serve");
    membership::retry_until_healthy(|| client.remove_member(id));
    let failure = client.remove_member(id).expect_err("it is gone");
    assert_eq!((failure.code, &*failure.message), (Code::NotFound, "etcdserver: member not found"));

    let index = membership::prepare(&mut cluster, "m4");
    membership::add(&mut cluster, via, index);
    membership::start(&mut cluster, index);
    let stored = cluster.members[index].client().get_prefix("a").expect("a serializable read");
    assert_eq!(stored.len(), 1);

    // The dead member never learned of its removal.
    cluster.members[dead].start();
    let mut process = cluster.members[dead].take_process();
    process.wait_for_line("the member has been permanently removed from the cluster");
    let status = process.wait_for_exit();
    // etcd's exit code is not deterministic here.
    assert!(matches!(status.code(), Some(0 | 1)), "the member must exit by itself: {status}");
    client.put("a", "2").expect("the cluster still serves");
    cluster.members.remove(dead);
    cluster.wait_for_same_revision();
}

#[test]
fn members_remove_themselves_whether_they_lead_or_not() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let leader = cluster.leader();
    for index in [leader, 0] {
        let id = cluster.members[index].id();
        let client = cluster.members[index].client();
        let response = membership::retry_until_healthy(|| client.remove_member(id));
        assert!(response.members.iter().all(|member| member.id != id));
        let status = cluster.members[index].take_process().wait_for_exit();
        assert!(status.success(), "{status}");
        cluster.members.remove(index);
        eventually("a put through another member", || {
            cluster.members[0].client().put("a", "1").ok()
        });
    }
    assert_eq!(membership::member_list(&cluster, 0).len(), 1);
}

#[test]
fn the_last_started_voters_cannot_be_removed() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(1));
    let own = cluster.members[0].id();
    let client = cluster.members[0].client();
    let text = "etcdserver: re-configuration failed due to not enough started members";
    let failure = client.remove_member(own).expect_err("the last one");
    assert_eq!((failure.code, &*failure.message), (Code::Unknown, text));
    let index = membership::prepare(&mut cluster, "m2");
    membership::add(&mut cluster, 0, index);
    let failure = client.add_member("http://127.0.0.1:9").expect_err("one has to start first");
    assert_eq!((failure.code, &*failure.message), (Code::Unknown, text));
    let failure = client.remove_member(own).expect_err("the only started one");
    assert_eq!((failure.code, &*failure.message), (Code::Unknown, text));
}
