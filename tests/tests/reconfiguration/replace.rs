//! `etcdctl member replace`, which is interrupted and run again.

use super::membership;
use etcd_tests::client::Consistency::Linearizable;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, History, Login, Signal, keyspaces};

/// Replaces a member through `via`. Returns the number of voters before the new one started.
fn replace(cluster: &mut Cluster, old: usize, via: usize) -> usize {
    let (new, other) = (membership::prepare(cluster, "m4"), (old + 1) % 3);
    let history = History::start(&cluster.client_urls()[other..=other], 1, "k/");
    history.wait_for_more(20);
    let (name, url) = (cluster.members[old].name.clone(), cluster.members[new].peer_url.clone());
    let [etcdctl, later] =
        [via, other].map(|at| Etcdctl::ours().with_endpoints(&[&cluster.members[at].client_url]));
    let error = etcdctl.fail(&["member", "replace", "m9", "m4", "--peer-urls", &url]);
    assert!(error.contains("there is no member"), "{error}");

    let arguments = ["member", "replace", &name, "m4", "--peer-urls", &url];
    let settings = etcdctl.spawn(&arguments).wait_for_line("ETCD_INITIAL_CLUSTER=");
    let voters =
        membership::member_list(cluster, via).iter().filter(|(_, is_learner)| !is_learner).count();
    if voters == 3 {
        let corrected = ["member", "replace", &name, "m4", "--peer-urls", "http://127.0.0.1:1"];
        let error = etcdctl.fail(&corrected);
        assert!(
            error.contains(&format!("at {url} has never started: etcdctl member remove")),
            "{error}"
        );
    }
    let mut again = etcdctl.spawn(&arguments);
    again.wait_for_line(&settings);
    membership::start_as_printed(cluster, new, &settings);
    let record = history.finish();
    assert!(again.wait_for_exit().success(), "{:?}", again.lines());
    assert_eq!(later.succeed(&arguments), "", "nothing is left to do");

    let client = cluster.members[new].client();
    eventually("a read", || client.get("a", Linearizable).ok());
    let expected = ["m1", "m2", "m3", "m4"].into_iter().filter(|it| *it != name);
    assert_eq!(
        membership::member_list(cluster, new),
        Vec::from_iter(expected.map(|it| (it.to_owned(), false)))
    );
    record.check("m4", &client.get_prefix("k/").expect("a read"));
    voters
}

#[test]
fn a_live_leader_that_is_the_only_endpoint_goes_last() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let leader = cluster.leader();
    assert_eq!(replace(&mut cluster, leader, leader), 3);
}

#[test]
fn a_dead_member_goes_first() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    cluster.members[0].stop(Signal::KILL);
    assert_eq!(replace(&mut cluster, 0, 1), 2);
}

/// A Raft snapshot has no simple tokens, so the new member does not know the one with which the command began.
#[test]
fn a_new_member_that_does_not_know_the_token_is_promoted() {
    let config = ClusterConfig::loopback(3).flag("--bcrypt-cost=4");
    let config = config.flag("--snapshot-count=10").flag("--snapshot-catchup-entries=1");
    let mut cluster = Cluster::start(&config);
    keyspaces::host_blocking(&cluster.members[0].client_url, &[]);
    let root = Login::as_user("root", "root");
    cluster.members.iter_mut().for_each(|member| member.login = root.clone());
    let new = membership::prepare(&mut cluster, "m4");

    let etcdctl = Etcdctl::ours().with_endpoints(&[&cluster.members[1].client_url]);
    let url = &cluster.members[new].peer_url;
    let arguments = ["member", "replace", "m1", "m4", "--peer-urls", url];
    let mut command = etcdctl.with_login(&root).spawn(&arguments);
    let settings = command.wait_for_line("ETCD_INITIAL_CLUSTER=");
    let client = cluster.members[1].client();
    for _ in 0..50 {
        eventually("a put", || client.put("a", "").ok());
    }
    membership::start_as_printed(&mut cluster, new, &settings);
    cluster.members[new].process().wait_for_line("applied snapshot");
    assert!(command.wait_for_exit().success(), "{:?}", command.lines());
}
