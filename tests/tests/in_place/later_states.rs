//! A recovery takes back no revision and no revocation of which the member's data or its backup know.

use std::fs;

use etcd_proto::etcdserverpb::CompactionRequest;
use etcd_tests::backup::Archive;
use etcd_tests::operator::{lone_member, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Fixture, Member, Signal};

use super::restores::{RESTORE, follow, save};
use super::steps::put;
use super::terminal::{command_after, home, paste};

const FORCE: &str = "etcdutl member force-new-cluster";

/// Runs etcdctl as root.
fn run(member: &Member, line: &str) -> String {
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
    etcdctl.succeed(&Vec::from_iter(line.split(' ').chain(["--user=root:secret"])))
}

fn revision(member: &Member) -> i64 {
    let response: serde_json::Value =
        serde_json::from_str(&run(member, "get k1 -w json")).expect("JSON");
    response["header"]["revision"].as_i64().expect("a revision")
}

/// A cluster with a backup, authentication, the user `gone`, and a snapshot of that on the first host.
fn closed_cluster(members: usize) -> (Cluster, Archive) {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(members).flag("--bcrypt-cost=4"));
    let archive = Archive::in_directory(&cluster.home.path().join("archive"));
    cluster.members.iter_mut().for_each(|member| archive.configure(member, "10ms"));
    cluster.start_all();
    let first = &cluster.members[0];
    let snapshot = format!("snapshot save {}/backup.db", home(first).display());
    for line in ["user add root:secret", "user add gone:secret", "auth enable", "put k1 1"] {
        run(first, line);
    }
    run(first, &snapshot);
    archive.wait_for(2);
    (cluster, archive)
}

#[track_caller]
fn assert_reopens(member: &Member, line: &str) {
    let refusal = paste(member, line).expect_err("a refusal");
    assert!(refusal.contains("users or roles have changed"), "{refusal}");
}

#[test]
fn a_survivor_that_has_missed_a_revocation_is_neither_advised_nor_forced() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, archive) = closed_cluster(3);
    cluster.members[0].stop(Signal::TERM);
    run(&cluster.members[1], "user delete gone");
    eventually("the upload of the deletion", || {
        let line = "etcdutl compare $ETCD_DATA_DIR $ETCD_BACKUP_URL";
        let advice = paste(&cluster.members[0], line).ok()?;
        advice.contains("restore the backup").then_some(())
    });
    cluster.members[1..].iter_mut().for_each(Member::kill);
    let survivor = &mut cluster.members[0];
    assert_reopens(survivor, FORCE);
    paste(survivor, &format!("{FORCE} --old-users")).expect("a forced cluster");
    survivor.start_serving();
    assert!(run(survivor, "user list").contains("gone"));
    archive.wait_for(revision(survivor));
}

#[test]
fn the_backup_keeps_a_snapshot_and_an_earlier_timeline_from_opening_access() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, archive) = closed_cluster(1);
    let earlier = archive.wait_for(2);
    let member = &mut cluster.members[0];
    member.kill();
    paste(member, RESTORE).expect("a restore of the same users");
    member.start_serving();
    run(member, "user delete gone");
    run(member, "put k2 2");
    archive.wait_for(revision(member));
    member.kill();
    member.delete_data();
    assert_reopens(member, RESTORE);
    assert_reopens(member, &format!("etcdutl member restore --timeline={earlier}"));
    paste(member, &format!("{RESTORE} --old-users")).expect("a restore");
}

#[test]
fn a_later_host_takes_the_first_ones_users_even_with_old_users() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, archive) = closed_cluster(2);
    run(&cluster.members[0], "user delete gone");
    run(&cluster.members[0], "put k2 2");
    archive.wait_for(3);
    cluster.members.iter_mut().for_each(Member::kill);
    let printed = paste(&cluster.members[0], "etcdutl member restore --to-revision=2");
    let line = format!("{} --old-users", command_after(&printed.expect("a restore"), ", run:"));
    paste(&cluster.members[1], &line).expect("a restore");
    cluster.start_all();
    cluster.members.iter().for_each(|member| assert_eq!(run(member, "user list"), "root\n"));
}

#[test]
fn a_later_host_refuses_another_snapshot_with_the_same_revision() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(2));
    save(&cluster.members[0]);
    run(&cluster.members[1], "role add later");
    save(&cluster.members[1]);
    cluster.members.iter_mut().for_each(Member::kill);
    let [first, second] = &cluster.members[..] else { unreachable!() };
    let printed = paste(first, RESTORE).expect("a restore");
    let refusal = paste(second, command_after(&printed, ", run:")).expect_err("a refusal");
    assert!(refusal.contains("copy the file"), "{refusal}");
    follow(&printed, first, second).expect("a restore");
}

#[test]
fn no_series_of_restores_and_lost_disks_repeats_a_revision() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    let archive = Archive::in_directory(&fixture.home().join("archive"));
    archive.configure(&mut member, "10ms");
    let mut seen = member.start_serving().put("k", "").expect("a put");
    archive.wait_for(seen);
    save(&member);
    member.kill();
    // The restored clusters do not write to the archive.
    let from_archive = format!("etcdutl member restore {}", member.flag("--backup-url"));
    member.set_flag("--backup-url", "");
    let steps = [(true, RESTORE), (false, RESTORE), (true, RESTORE), (true, &from_archive)];
    for (is_lost, line) in steps.into_iter().chain([(false, &*from_archive), (true, &from_archive)])
    {
        if is_lost {
            member.delete_data();
        }
        paste(&member, line).expect("a restore");
        let revision = member.start_serving().put("k", "").expect("a put");
        assert!(revision > seen, "{revision} after {seen}: {line}");
        assert!(revision.to_string().len() <= 14, "Lua clients round {revision}");
        seen = revision;
        member.kill();
    }

    // A cluster that was founded anew, and has compacted its first revisions, counts as no data.
    member.delete_data();
    let client = member.start_serving();
    let revision = (0..5).map(|_| client.put("k", "anew").expect("a put")).max().expect("a put");
    client.compact(CompactionRequest { revision, physical: true }).expect("a compaction");
    member.stop(Signal::TERM);
    paste(&member, RESTORE).expect("a restore");
    assert!(member.start_serving().put("k", "").expect("a put") > seen);
}

#[test]
fn a_second_forced_host_repeats_no_revision_of_the_first() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    put(&cluster.members[0], "k1");
    cluster.members.iter_mut().for_each(|member| member.stop(Signal::TERM));
    let mut seen = 0;
    for survivor in &mut cluster.members[..2] {
        paste(survivor, FORCE).expect("a forced cluster");
        let client = survivor.start_serving();
        assert!(client.put("k2", "").expect("a put") > seen);
        seen = client.put("k3", "").expect("a put");
        survivor.kill();
    }
}

#[test]
fn a_revision_that_is_ahead_of_the_clock_needs_a_given_bump() {
    if !server_is_ours() {
        return;
    }
    let ahead = 90_000_000_000_000;
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    put(&cluster.members[0], "k1");
    save(&cluster.members[0]);
    cluster.members.iter_mut().for_each(Member::kill);
    let printed = paste(&cluster.members[0], &format!("{RESTORE} --bump-revision={ahead}"));
    let printed = printed.expect("a restore");
    for other in &cluster.members[1..] {
        follow(&printed, &cluster.members[0], other).expect("a restore");
    }
    cluster.start_all();
    put(&cluster.members[0], "k2");
    cluster.members.iter_mut().for_each(|member| member.stop(Signal::TERM));
    let survivor = &mut cluster.members[0];
    for line in [RESTORE, FORCE] {
        let refusal = paste(survivor, line).expect_err("a refusal");
        assert!(refusal.contains("clock") && refusal.contains("--bump-revision"), "{refusal}");
    }
    assert!(!survivor.data_dir.join("replaced-2").exists());
    let printed = paste(survivor, &format!("{FORCE} --bump-revision=1000")).expect("a force");
    let revision = survivor.start_serving().put("k3", "").expect("a put");
    assert!(revision > ahead + 1000 && revision < ahead + 2000, "{revision} after {printed}");
}

#[test]
fn a_lone_member_on_an_older_disk_is_not_taken_for_forced() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    let archive = Archive::in_directory(&fixture.home().join("archive"));
    archive.configure(&mut member, "10ms");
    archive.wait_for(member.start_serving().put("k1", "").expect("a put"));
    member.stop(Signal::TERM);
    paste(&member, FORCE).expect("nothing to do");
    let older = fixture.home().join("older");
    succeed(std::process::Command::new("cp").arg("-a").args([&member.data_dir, &older]));
    archive.wait_for(member.start_serving().put("k2", "").expect("a put"));
    member.kill();
    member.delete_data();
    fs::rename(older, &member.data_dir).expect("a directory");
    let refusal = paste(&member, FORCE).expect_err("a refusal");
    assert!(refusal.contains("revision 3"), "{refusal}");
    paste(&member, command_after(&refusal, "To keep these data")).expect("a restore");
    assert!(member.start_serving().put("k3", "").expect("a put") > 3);
}

#[test]
fn the_first_mistake_after_a_force_can_be_undone_by_its_time() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    put(&cluster.members[0], "k1");
    cluster.members.iter_mut().for_each(|member| member.stop(Signal::TERM));
    let survivor = &mut cluster.members[0];
    paste(survivor, FORCE).expect("a forced cluster");
    survivor.start_serving();
    let time = chrono::Utc::now().to_rfc3339();
    let etcdctl = Etcdctl::ours().with_endpoints(&[&survivor.client_url]);
    etcdctl.succeed(&["del", "k1"]);
    etcdctl.succeed(&["undo", "k1", "--to", &time, "--yes"]);
    assert_eq!(etcdctl.succeed(&["get", "k1"]), "k1\n\n");
}

#[test]
fn a_user_who_was_deleted_in_another_past_stays_out() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, archive) = closed_cluster(1);
    let member = &mut cluster.members[0];
    run(member, "role add later");
    run(member, &format!("snapshot save {}/late.db", home(member).display()));
    member.kill();
    paste(member, &format!("{RESTORE} --old-users")).expect("a restore");
    member.start_serving();
    // Both pasts now have the same auth revision.
    run(member, "user delete gone");
    run(member, "put k2 2");
    archive.wait_for(revision(member));
    member.kill();
    assert_reopens(member, "ETCD_BACKUP_URL= etcdutl member restore late.db");
    member.delete_data();
    assert_reopens(member, "etcdutl member restore late.db");
}

#[test]
fn the_same_users_in_another_past_need_no_flag() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, archive) = closed_cluster(1);
    let first = format!("etcdutl member restore --timeline={}", archive.wait_for(2));
    let member = &mut cluster.members[0];
    for line in [RESTORE, RESTORE, &first, RESTORE] {
        member.kill();
        paste(member, line).expect("a restore");
        member.start_serving();
        archive.wait_for(revision(member));
    }
}

#[test]
fn the_printed_command_of_a_backup_is_refused_after_another_loss() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, archive) = closed_cluster(1);
    let timeline = format!("--timeline={}", archive.wait_for(2));
    let flags = [&timeline, "--to-revision=2", "--bump-revision=1000"];
    let member = &mut cluster.members[0];
    member.kill();
    member.delete_data();
    archive.restore(member, &flags).expect("a restore");
    member.start_serving();
    archive.wait_for(revision(member));
    member.kill();
    member.delete_data();
    let refusal = archive.restore(member, &flags).expect_err("a refusal");
    assert!(refusal.contains("has served up to revision 1002"), "{refusal}");
    archive.restore(member, &flags[..2]).expect("a new restore");
}

#[test]
fn a_given_bump_applies_to_a_member_that_is_alone_already() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, archive) = closed_cluster(1);
    let earlier = archive.wait_for(2);
    let member = &mut cluster.members[0];
    member.stop(Signal::TERM);
    for _ in 0..2 {
        paste(member, &format!("{FORCE} --bump-revision=1000")).expect("a forced cluster");
    }
    member.start_serving();
    assert_eq!(revision(member), 2002);
    assert_ne!(archive.wait_for(2002), earlier);
}
