//! A cluster that goes on with the data and the id of another one has a later term, which clients such as Patroni require.

use std::time::Duration;

use etcd_tests::data_directory::{self, DataCopy};
use etcd_tests::operator::{bootstrap, serve, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Member, Release, Signal};

/// The cluster id and the term that a client sees.
fn seen(member: &Member) -> (u64, u64) {
    let header = eventually("a status", || member.client().status().ok()?.header);
    (header.cluster_id, header.raft_term)
}

/// Each start is an election.
fn raise_term(member: &mut Member) -> (u64, u64) {
    for _ in 0..2 {
        member.kill();
        member.start_serving();
    }
    seen(member)
}

#[track_caller]
fn assert_later(member: &Member, (cluster, term): (u64, u64)) {
    let now = seen(member);
    assert!(now.0 == cluster && now.1 >= term, "{now:?} after {:?}", (cluster, term));
}

#[test]
fn a_new_cluster_begins_at_term_2() {
    let home = tempfile::tempdir().expect("a directory");
    let mut member = Member::standalone(home.path());
    member.start_serving();
    assert_eq!(seen(&member).1, 2);
}

#[test]
fn each_restore_with_the_same_token_has_a_later_term() {
    if !server_is_ours() {
        return;
    }
    let home = tempfile::tempdir().expect("a directory");
    let (mut member, snapshot) = (Member::standalone(home.path()), home.path().join("db"));
    member.start_serving().save_snapshot(&snapshot).expect("a snapshot");
    for _ in 0..2 {
        let before = raise_term(&mut member);
        member.kill();
        // These elections were far more frequent than those of a real cluster.
        let now = || std::time::UNIX_EPOCH.elapsed().unwrap_or(Duration::ZERO).as_secs();
        eventually("a second for each term", || (now() >= before.1).then_some(()));
        data_directory::restore(&member, &snapshot);
        member.start_serving();
        assert_later(&member, before);
    }
}

#[test]
fn a_forced_member_that_has_missed_elections_has_a_later_term() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = etcd_tests::Cluster::start(&etcd_tests::ClusterConfig::loopback(2));
    let old = DataCopy::of(&cluster.members[0]);
    for _ in 0..4 {
        let leader = cluster.leader();
        let id = cluster.members[1 - leader].id();
        eventually("a transfer", || {
            cluster.members[cluster.leader()].client().move_leader(id).ok()
        });
    }
    let before = seen(&cluster.members[cluster.leader()]);
    cluster.members.iter_mut().for_each(Member::kill);
    let member = &mut cluster.members[0];
    old.install(member);
    member.set_flag("--force-new-cluster", "true");
    member.start_serving();
    assert_later(member, before);
}

fn check_live_move(flags: &str, target: Option<Release>) {
    let home = tempfile::tempdir().expect("a directory");
    let mut member = Member::standalone(home.path());
    member.start_serving();
    let before = raise_term(&mut member);
    member.set_data_dir(home.path().join("moved"));
    let words = format!("follow --fence --cut-over --from {}{flags}", member.client_url);
    succeed(&mut bootstrap(&words, &member));
    member.stop(Signal::KILL);
    serve(&mut member, target);
    assert_later(&member, before);
}

#[test]
fn a_live_move_on_the_same_host_has_a_later_term() {
    if server_is_ours() {
        check_live_move("", None);
    }
}

#[test]
fn a_live_move_to_etcd_has_a_later_term() {
    if server_is_ours() {
        check_live_move(" --target-version 3.7", Some(Release::V3_7));
    }
}
