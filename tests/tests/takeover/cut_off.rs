//! Takeover of a cluster with a member that has only the entries that add the members.

use super::restored::restore;
use super::successor;
use etcd_tests::client::Consistency;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Cluster, ClusterConfig, Etcdutl, Member, Release};

#[test]
fn a_founder_that_never_had_a_leader_catches_up() {
    let mut cluster = etcd_cluster();
    let cut_off = &mut cluster.members[0];
    cut_off.start();
    cut_off.process().wait_for_line("failed to publish local member");
    cut_off.kill();
    serve_and_put(&mut cluster.members[1..], "k");
    cluster.members.iter_mut().for_each(Member::kill);

    successor::start(&mut cluster, Release::V3_7);
    assert_has(&cluster.members[0], "k");
}

/// In etcd, the two form a quorum without the later put.
#[test]
fn a_restored_member_is_refused_by_a_peer_that_never_saw_it_run() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = etcd_cluster();
    let file = cluster.home.path().join("snapshot.db");
    serve_and_put(&mut cluster.members[1..], "earlier");
    cluster.members[1].client().save_snapshot(&file).expect("a snapshot");
    cluster.members.iter_mut().for_each(Member::kill);
    serve_and_put(&mut cluster.members[..2], "later");
    for member in &mut cluster.members {
        member.kill();
        member.program = None;
    }
    restore(&Etcdutl::newest(), &cluster, &file.to_string_lossy(), &[]);

    let [restored, current, behind] = &mut cluster.members[..] else { panic!("three members") };
    restored.start();
    behind.start();
    restored.process().wait_for_line("history mismatch");
    current.start();
    behind.wait_until_ready();
    assert_has(behind, "later");
}

fn etcd_cluster() -> Cluster {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    for member in &mut cluster.members {
        member.program = Some(Release::V3_7.server());
    }
    cluster
}

fn serve_and_put(members: &mut [Member], key: &str) {
    members.iter_mut().for_each(Member::start);
    members.iter().for_each(Member::wait_until_ready);
    members[0].client().put(key, "").expect("two members are a quorum");
}

#[track_caller]
fn assert_has(member: &Member, key: &str) {
    let found = member.client().get(key, Consistency::Linearizable);
    assert!(matches!(found, Ok(Some(_))), "{found:?}");
}
