//! Members that move to other peer URLs.

use super::membership;
use etcd_tests::{Cluster, ClusterConfig, Signal, ports};

#[test]
fn a_member_moves_to_another_peer_url_and_nobody_else_restarts() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    // Move every member in turn: any leader must reach it at its new URL.
    for index in 0..3 {
        let id = cluster.members[index].id();
        let url = format!("http://127.0.0.1:{}", ports::free());
        let client = cluster.members[index].client();
        let taken = cluster.members[(index + 1) % 3].peer_url.clone();
        let failure = client.update_member(id, &taken).expect_err("the URL is in use");
        assert_eq!(failure.message, "etcdserver: Peer URLs already exists");
        let response = client.update_member(id, &url).expect("a change");
        let member = response.members.iter().find(|member| member.id == id);
        assert_eq!(member.expect("it is there").peer_urls, [url.as_str()]);
        let member = &mut cluster.members[index];
        member.stop(Signal::KILL);
        member.peer_url.clone_from(&url);
        member.set_flag("--listen-peer-urls", &url);
        membership::start(&mut cluster, index);
        let value = index.to_string();
        cluster.members[index].client().put("a", &value).expect("all three serve");
        cluster.wait_for_same_revision();
        // With another member down, the quorum needs the moved one.
        let other = (index + 1) % 3;
        cluster.members[other].stop(Signal::KILL);
        etcd_tests::wait::eventually("a put with the one that moved", || {
            cluster.members[index].client().put("b", &value).ok()
        });
        membership::start(&mut cluster, other);
    }
}
