//! Automatic promotions, leader priorities and read replicas. The simulation of etcd-raft checks their timing.

use super::membership;
use etcd_tests::client::Consistency::Linearizable;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{
    Cluster, ClusterConfig, Etcdctl, Fixture, Member, Release, Signal, growth, http_client,
};

fn etcdctl(member: &Member) -> Etcdctl {
    Etcdctl::ours().with_endpoints(&[&member.client_url])
}

#[test]
fn a_later_leader_promotes_a_learner_that_was_added_for_it() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let (leader, index) = (cluster.leader(), membership::prepare(&mut cluster, "m4"));
    let (via, url) =
        (etcdctl(&cluster.members[(leader + 1) % 3]), &*cluster.members[index].peer_url);
    let add = ["member", "add", "m4", "--peer-urls", url, "--auto-promote", "--learner"];
    assert!(via.fail(&add[..6]).contains("--auto-promote needs --learner"));
    let added =
        eventually("an addition", || Some(via.run(&add, "")).filter(|it| it.status.success()));
    let printed = String::from_utf8_lossy(&added.stdout);
    assert!(printed.contains("added as learner"), "{printed}");
    cluster.members[leader].stop(Signal::KILL);
    membership::start_as_printed(&mut cluster, index, &printed);
    let client = cluster.members[index].client();
    eventually("a put through the new voter", || client.put("a", "1").ok());
    assert!(!client.status().expect("a status").is_learner);
}

#[test]
fn a_server_without_automatic_promotion_adds_nothing() {
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    member.program = Some(Release::V3_4.server());
    let client = member.start_serving();
    let url = format!("--peer-urls=http://127.0.0.1:{}", etcd_tests::ports::free());
    let error =
        etcdctl(&member).fail(&["member", "add", "m2", &url, "--learner", "--auto-promote"]);
    assert!(error.contains("does not know --auto-promote"), "{error}");
    assert_eq!(client.members().expect("a list").members.len(), 1);
}

#[test]
fn leadership_goes_to_the_highest_priority_and_leaves_priority_zero() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).default_timeouts());
    cluster.members[0].set_flag("--leader-priority", "0");
    cluster.members[..2].iter_mut().for_each(Member::start);
    let tie_breaker = cluster.members[0].id();
    eventually("a transfer", || cluster.members[1].client().move_leader(tie_breaker).ok());
    cluster.members[0].process().wait_for_line("a member of a higher priority");
    cluster.members[2].set_flag("--leader-priority", "7");
    cluster.start_all();
    eventually("the preferred leader", || (cluster.leader() == 2).then_some(()));
}

#[test]
fn a_read_replica_serves_as_a_follower_does_but_has_no_vote() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2).flag("--bcrypt-cost=4"));
    cluster.members[1].set_flag("--read-replica", "true");
    growth::found(&mut cluster, 1);
    growth::add_stopped(&mut cluster, 0);
    let [voter, replica] = [0, 1].map(|at| cluster.members[at].client());
    let via = etcdctl(&cluster.members[1]);
    assert!(replica.status().expect("a status").is_learner);
    let ready = format!("{}/readyz", cluster.members[1].client_url);
    assert_eq!(http_client::request("GET", &ready, &[]).expect("a response").status, 200);

    let watch = via.spawn(&["watch", "a", "--rev=1"]);
    let lease = replica.grant(0, 600).expect("a lease");
    replica.put_leased("a", "forwarded", lease).expect("a put");
    assert_eq!(replica.keep_alive(lease).expect("a renewal"), 600);
    watch.wait_for_line("forwarded");

    cluster.members[1].process().pause();
    voter.put("a", "missed").expect("a put without the replica");
    cluster.members[1].process().signal(Signal::CONT);
    let read = eventually("a read", || replica.get("a", Linearizable).ok());
    assert_eq!(read.expect("the key").value, "missed");

    via.succeed(&["user", "add", "root:secret"]);
    via.succeed(&["auth", "enable"]);
    assert!(via.fail(&["get", "a"]).contains("user name is empty"));
    assert_eq!(via.succeed(&["--user=root:secret", "get", "a"]), "a\nmissed\n");
}
