//! A member that lost data does not vote, and its repair does not cost the cluster its quorum.

use super::recovery::{self, CANNOT_REJOIN, ELECTIONS, LOST_DATA, Writes};
use etcd_tests::data_directory::{DataCopy, corrupt_file};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Cluster, Member, Signal, SmallDisk, growth};
use std::time::Duration;

#[test]
fn two_followers_with_old_directories_recover_from_the_leader() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&recovery::config(3));
    recovery::lead(&cluster, 0);
    let copies = [1, 2].map(|index| DataCopy::of(&cluster.members[index]));
    recovery::lead(&cluster, 0);
    let late = Writes::through(&cluster.members[0], "late/", 50);
    late.check(&cluster.members);
    cluster.members[1..].iter_mut().for_each(Member::kill);
    for (member, copy) in cluster.members[1..].iter_mut().zip(copies) {
        copy.install(member);
        member.start();
        // Started together, they could elect each other before either learns of its loss.
        eventually("contact with the leader", || {
            let is_told = member.process().find_line(LOST_DATA, Duration::ZERO).is_some();
            (is_told || member.is_ready() || member.process().has_exited()).then_some(())
        });
    }
    recovery::supervise_until_serving(&mut cluster.members);
    late.check(&cluster.members);
}

#[test]
fn a_start_on_an_empty_volume_does_not_cost_a_member_its_vote() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&recovery::config(3));
    // The leader must outlast the restart of its last follower.
    cluster.members[0].set_flag("--election-timeout", "5000");
    cluster.start_all();
    recovery::lead(&cluster, 0);
    cluster.members[2].kill();
    let writes = Writes::through(&cluster.members[0], "key/", 50);
    growth::set_joining_flags(&mut cluster, 1);
    let member = &mut cluster.members[1];
    member.kill();
    let volume = member.data_dir.clone();
    member.set_data_dir(volume.with_extension("empty"));
    member.start();
    let advice = member.process().find_line(CANNOT_REJOIN, PATIENCE);
    member.kill();
    member.set_data_dir(volume);
    recovery::supervise_until_serving(&mut cluster.members[..2]);
    writes.check(&cluster.members[..2]);
    assert!(advice.is_some(), "the log must say why the empty member waits");
}

#[test]
fn the_logs_name_the_member_that_has_lost_data_and_not_its_peers() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&recovery::config(3));
    recovery::lead(&cluster, 0);
    let id = cluster.members[1].id();
    // Without the third member the second cannot rejoin.
    cluster.members[2].kill();
    Writes::through(&cluster.members[0], "key/", 1);
    growth::set_joining_flags(&mut cluster, 1);
    let member = &mut cluster.members[1];
    member.kill();
    member.delete_data();
    member.start();
    member.process().wait_for_line(CANNOT_REJOIN);
    let refusals = eventually("a refusal in a log", || {
        let lines = cluster.members[..2].iter().flat_map(|member| member.process().lines());
        let refusals = Vec::from_iter(lines.filter(|line| line.contains("has not rejoined yet")));
        (!refusals.is_empty()).then_some(refusals)
    });
    for line in refusals {
        assert!(line.contains(&format!("member {id:x} has lost data")), "{line}");
    }
}

#[test]
fn a_wiped_member_with_state_new_and_silent_peers_elects_no_stale_member() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&recovery::config(3));
    recovery::lead(&cluster, 0);
    let [intact, wiped, stale] = &mut cluster.members[..] else { unreachable!("three members") };
    // The stale member must keep on disk that the other one has run, which was committed only a moment ago.
    stale.client().put("a", "").expect("a healthy cluster");
    stale.stop(Signal::TERM);
    let writes = Writes::through(intact, "key/", 50);
    intact.process().pause();
    wiped.kill();
    wiped.delete_data();
    wiped.start();
    wiped.process().wait_for_line("starting local member");
    stale.start();
    assert!(stale.stays_unready(ELECTIONS), "two members serve without the acknowledged puts");
    intact.process().signal(Signal::CONT);
    recovery::supervise_until_serving(&mut cluster.members);
    writes.check(&cluster.members);
}

#[test]
fn two_wiped_followers_recover_from_the_leader_that_has_seen_them_end() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&recovery::config(3));
    // The leader must notice within one that the connections have closed.
    cluster.members[0].set_flag("--election-timeout", "3000");
    cluster.start_all();
    recovery::lead(&cluster, 0);
    let writes = Writes::through(&cluster.members[0], "key/", 50);
    cluster.members[1..].iter_mut().for_each(Member::kill);
    for index in [1, 2] {
        cluster.members[index].delete_data();
        growth::set_joining_flags(&mut cluster, index);
    }
    recovery::supervise_until_serving(&mut cluster.members);
    writes.check(&cluster.members);
}

#[test]
fn two_wiped_members_of_three_wait_for_a_forced_cluster() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&recovery::config(3));
    let writes = Writes::through(&cluster.members[0], "key/", 50);
    recovery::lead(&cluster, 1);
    cluster.members[1..].iter().for_each(|member| member.process().pause());
    for index in [1, 2] {
        cluster.members[index].kill();
        cluster.members[index].delete_data();
        growth::set_joining_flags(&mut cluster, index);
    }
    cluster.members[1..].iter_mut().for_each(Member::start);
    for member in &cluster.members[1..] {
        member.process().wait_for_line("--force-new-cluster");
        assert!(!member.is_ready(), "{} serves", member.name);
    }
    // A member can apply entries before its own log has them, so a kill could lose the last ones.
    cluster.members[0].stop(Signal::TERM);
    cluster.members[1..].iter_mut().for_each(Member::kill);
    cluster.members[0].set_flag("--force-new-cluster", "true");
    cluster.members[0].start_serving();
    writes.check(&cluster.members[..1]);
}

#[test]
fn a_damaged_log_on_a_mount_point_is_moved_aside_and_replaced() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&recovery::config(3));
    let disk = SmallDisk::mount(cluster.home.path().join("wal"), 512);
    cluster.members[0].set_flag("--wal-dir", &disk.path.to_string_lossy());
    cluster.start_all();
    let writes = Writes::through(&cluster.members[0], "key/", 200);
    recovery::lead(&cluster, 1);
    cluster.members[0].kill();
    corrupt_file(&disk.path, ".segment");
    recovery::supervise_until_serving(&mut cluster.members[..1]);
    writes.check(&cluster.members);
    let entries = disk.path.read_dir().expect("a directory").flatten();
    let mut kept = entries.flat_map(|entry| entry.path().read_dir()).flatten().flatten();
    assert!(kept.any(|file| file.path().extension().is_some_and(|it| it == "segment")));
    recovery::check_first_member_votes(&mut cluster);
}
