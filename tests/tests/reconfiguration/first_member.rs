//! The member from which a cluster has grown loses its data. Its flags and the start of the log both
//! describe a cluster of that member alone.

use super::recovery::{self, CAUGHT_UP, Writes};
use etcd_tests::data_directory::{DataCopy, corrupt_file};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Cluster, Signal, growth};

/// One member takes `puts` and grows to three, of which the second leads.
fn grown_cluster(puts: usize) -> (Cluster, Writes) {
    let mut cluster = Cluster::prepare(&recovery::config(3));
    growth::found(&mut cluster, 1);
    let early = Writes::through(&cluster.members[0], "early/", puts);
    growth::add_stopped(&mut cluster, 0);
    recovery::lead(&cluster, 1);
    (cluster, early)
}

/// Wipes the first member, and starts it while clients write to it.
fn check_rejoin(cluster: &mut Cluster, early: &Writes) {
    let late = Writes::through(&cluster.members[1], "late/", 100);
    let elected = format!("{:x} became leader", cluster.members[0].id());
    cluster.members[0].kill();
    cluster.members[0].delete_data();
    let writers = recovery::writers(&cluster.members[0], "own/");
    cluster.members[0].start_serving();
    late.check(&cluster.members[..1]);
    writers.wait_for_more(20);
    let own = Writes { prefix: "own/", record: writers.finish() };
    for writes in [early, &late, &own] {
        writes.check(&cluster.members);
    }
    let lines = cluster.members[0].process().lines();
    let mut rejoining = lines.iter().take_while(|line| !line.contains(CAUGHT_UP));
    assert_eq!(rejoining.find(|line| line.contains(&elected)), None);
    recovery::check_first_member_votes(cluster);
}

#[test]
fn it_does_not_elect_itself_while_it_replays_the_log() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, early) = grown_cluster(1000);
    growth::set_joining_flags(&mut cluster, 0);
    check_rejoin(&mut cluster, &early);
}

#[test]
fn with_its_original_flags_it_rejoins_if_a_peer_reaches_it_first() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, early) = grown_cluster(20);
    // It waits two heartbeats for a peer.
    cluster.members[0].set_flag("--heartbeat-interval", "3000");
    cluster.members[0].set_flag("--election-timeout", "15000");
    check_rejoin(&mut cluster, &early);
}

#[test]
fn after_a_second_bootstrap_it_exits_when_the_real_leader_reaches_it() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, early) = grown_cluster(20);
    let (first, others) = cluster.members.split_first_mut().expect("three members");
    first.kill();
    first.delete_data();
    others.iter().for_each(|member| member.process().pause());
    first.start_serving();
    others.iter().for_each(|member| member.process().signal(Signal::CONT));
    assert_eq!(first.take_process().wait_for_exit().code(), Some(1));
    let late = Writes::through(&others[0], "late/", 20);

    // It needs no peer to tell it again.
    others.iter().for_each(|member| member.process().pause());
    first.start();
    assert!(first.stays_unready(PATIENCE), "it serves its own cluster again");
    assert_eq!(first.take_process().wait_for_exit().code(), Some(1));
    others.iter().for_each(|member| member.process().signal(Signal::CONT));

    growth::set_joining_flags(&mut cluster, 0);
    recovery::supervise_until_serving(&mut cluster.members[..1]);
    early.check(&cluster.members);
    late.check(&cluster.members);
}

#[test]
fn it_recovers_from_a_corrupt_file_with_its_original_flags() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, early) = grown_cluster(200);
    cluster.members[0].kill();
    corrupt_file(&cluster.members[0].data_dir.join("member/log"), ".segment");
    recovery::supervise_until_serving(&mut cluster.members[..1]);
    assert!(cluster.members[0].data_dir.join("member.damaged").exists(), "the files are kept");
    early.check(&cluster.members);
    recovery::check_first_member_votes(&mut cluster);
}

#[test]
fn it_recovers_from_an_old_directory_with_its_original_flags() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, _) = grown_cluster(20);
    let copy = DataCopy::of(&cluster.members[0]);
    let late = Writes::through(&cluster.members[0], "late/", 50);
    late.check(&cluster.members);
    cluster.members[0].kill();
    copy.install(&cluster.members[0]);
    recovery::supervise_until_serving(&mut cluster.members[..1]);
    late.check(&cluster.members);
    recovery::check_first_member_votes(&mut cluster);
}
