//! New members found no second cluster beside a listed peer's, but a cluster can still be created anew.

use super::membership;
use super::recovery::{self};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, Member, Signal, growth, http_client};

const REFUSAL: &str = "refusing to bootstrap a second cluster";

/// The first member serves a key alone. The other two list all three, and are not started.
fn lone_cluster() -> Cluster {
    let mut cluster = Cluster::prepare(&recovery::config(3));
    growth::found(&mut cluster, 1);
    cluster.members[0].client().put("k", "v").expect("a put");
    cluster
}

#[track_caller]
fn start_refusing(members: &mut [Member]) {
    members.iter_mut().for_each(Member::start);
    for member in members {
        member.process().wait_for_line(REFUSAL);
        assert!(!member.is_ready());
    }
}

/// The new members found their cluster while the first member is paused.
fn two_clusters() -> Cluster {
    let mut cluster = lone_cluster();
    cluster.members[0].process().pause();
    cluster.start_all();
    cluster
}

#[test]
fn a_new_member_lets_no_peer_wait_while_it_asks_the_others() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = lone_cluster();
    // It keeps asking for as long as the other cluster serves.
    start_refusing(&mut cluster.members[1..2]);
    let url = format!("{}/members", cluster.members[1].peer_url);
    assert_eq!(http_client::request("GET", &url, &[]).map(|it| it.status), Some(503));
}

#[test]
fn new_members_refuse_even_while_the_peer_is_down_and_can_join_later() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = lone_cluster();
    start_refusing(&mut cluster.members[1..]);
    cluster.members.iter_mut().for_each(Member::kill);
    start_refusing(&mut cluster.members[1..]);

    cluster.members[1..].iter_mut().for_each(Member::kill);
    cluster.members[0].start_serving();
    growth::add_stopped(&mut cluster, 0);
    assert_eq!(cluster.members[2].client().get_prefix("k").expect("a range").len(), 1);
}

#[test]
fn a_member_that_was_added_does_not_found_a_cluster() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = lone_cluster();
    membership::add(&mut cluster, 0, 1);
    cluster.members[1].set_flag("--initial-cluster-state", "new");
    start_refusing(&mut cluster.members[1..2]);
}

#[test]
fn refusing_members_go_on_once_the_peer_is_replaced() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = lone_cluster();
    start_refusing(&mut cluster.members[1..]);
    let all = cluster.initial_cluster();
    let first = &mut cluster.members[0];
    first.kill();
    first.delete_data();
    first.set_flag("--initial-cluster", &all);
    first.start();
    cluster.members.iter().for_each(Member::wait_until_ready);
}

#[test]
fn refusing_members_go_on_once_the_named_file_is_removed() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = lone_cluster();
    start_refusing(&mut cluster.members[1..]);
    cluster.members.iter_mut().for_each(Member::kill);
    for member in &mut cluster.members[1..] {
        std::fs::remove_file(member.data_dir.join("member/other-cluster")).expect("the file");
        member.start();
    }
    cluster.members[1..].iter().for_each(Member::wait_until_ready);
}

#[test]
fn a_cluster_is_created_anew_while_an_old_member_runs() {
    let mut cluster = Cluster::start(&recovery::config(3));
    cluster.members[0].client().put("k", "v").expect("a put");
    for member in &mut cluster.members[..2] {
        member.kill();
        member.delete_data();
        member.set_flag("--initial-cluster-token", "anew");
        member.start();
        // The first one meets an old cluster that still has its quorum.
        if member.name == "m1" {
            member.process().wait_for_line("cluster ID mismatch");
        }
    }
    cluster.members[..2].iter().for_each(Member::wait_until_ready);
    assert_eq!(cluster.members[0].client().put("k", "new"), Ok(2));
}

#[test]
fn members_that_reach_the_peer_only_after_a_restart_refuse() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = lone_cluster();
    let (first, new) = cluster.members.split_first_mut().expect("three members");
    first.process().pause();
    for member in &mut *new {
        member.start();
        member.process().wait_for_line("now serving peer");
        member.kill();
    }
    first.process().signal(Signal::CONT);
    new.iter_mut().for_each(Member::start);
    let refused =
        eventually("a refusal", || new.iter().find(|member| member.process().has_exited()));
    refused.process().wait_for_line(REFUSAL);
}

#[test]
fn an_empty_cluster_stops_when_it_reaches_the_peer() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = two_clusters();
    cluster.members[0].process().signal(Signal::CONT);
    for member in &mut cluster.members[1..] {
        let mut process = member.take_process();
        assert_eq!(process.wait_for_exit().code(), Some(1));
        process.wait_for_line(REFUSAL);
    }
    cluster.members[0].kill();
    start_refusing(&mut cluster.members[1..]);
}

#[test]
fn a_cluster_with_keys_keeps_serving_and_logs_the_other_one() {
    if !server_is_ours() {
        return;
    }
    let cluster = two_clusters();
    for member in &cluster.members[1..] {
        member.client().put("k", "new").expect("a put");
    }
    cluster.members[0].process().signal(Signal::CONT);
    for member in &cluster.members[1..] {
        member.process().wait_for_line("an initial member serves another cluster");
        member.client().put("k", "later").expect("a put");
    }
}
