//! The advice to take another copy of the data can be pasted.

use super::restores::{RESTORE, pair, save, way_back};
use super::steps::{keys, put};
use super::terminal::{home, paste};
use super::units::with_unit;
use etcd_tests::backup::Archive;
use etcd_tests::data_directory::corrupt_file;
use etcd_tests::operator::{add_wal_dir, lone_member};
use etcd_tests::process::server_is_ours;
use etcd_tests::{Fixture, Member, Signal};
use std::fs;

/// Pastes all commands of a comparison with `copy`, and returns the keys that the member then serves.
fn keys_after_comparison(member: &mut Member, copy: &str) -> String {
    let program = format!("/x/etcd {}", member.arguments.join(" "));
    let words = format!("compare {copy} --unit etcd -- --data-dir $ETCD_DATA_DIR");
    let said = with_unit(member, &program, "", &words).expect("a comparison");
    let commands = Vec::from_iter(said.lines().filter(|it| it.starts_with("  etcdutl ")));
    assert!(!commands.is_empty(), "no command in {said}");
    for command in commands {
        paste(member, &format!("PATH=$PWD:$PATH; {command}")).expect("the advice works");
    }
    keys(&member.start_serving())
}

#[test]
fn a_cluster_of_one_keeps_the_later_writes_without_the_lost_hosts() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = pair();
    cluster.start_all();
    save(&cluster.members[0]);
    put(&cluster.members[0], "k1");
    cluster.members.iter_mut().for_each(Member::kill);
    let member = &mut cluster.members[0];
    let line = format!("{RESTORE} --initial-cluster={}={}", member.name, member.peer_url);
    let warned = paste(member, &line).expect("a restore");
    assert!(warned.contains("another one has more"), "{warned}");
    let alone = format!("--initial-cluster={}={}", member.name, member.peer_url);
    let said = paste(member, &format!("{} {alone}", way_back(&warned))).expect("a restore");
    assert!(said.contains("it is a cluster of one"), "{said}");
    assert_eq!(keys(&member.start_serving()), "k1");
}

#[test]
fn a_restore_leads_to_the_timeline_that_has_more() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = pair();
    let archive = Archive::in_directory(&cluster.home.path().join("archive"));
    cluster.members.iter_mut().for_each(|member| archive.configure(member, "10ms"));
    cluster.start_all();
    save(&cluster.members[0]);
    put(&cluster.members[0], "k1");
    archive.wait_for(cluster.wait_for_same_revision());
    cluster.members.iter_mut().for_each(Member::kill);
    let member = &mut cluster.members[0];
    member.delete_data();
    let line = format!("{RESTORE} --initial-cluster={}={}", member.name, member.peer_url);
    let warned = paste(member, &line).expect("a restore");
    let (_, named) = warned.split_once(": timeline ").expect("the timeline that has more");
    let timeline = named.split(' ').next().expect("an id");
    let line = line.replace("backup.db", &format!("--timeline={timeline}"));
    assert!(paste(member, &line).expect("a restore").contains("it is a cluster of one"));
    assert_eq!(keys(&member.start_serving()), "k1");
}

#[test]
fn a_comparison_leads_to_the_copy_that_is_ahead_of_the_member() {
    if !server_is_ours() {
        return;
    }
    for copy in ["backup.db", "'later data'", "archive"] {
        let fixture = Fixture::new();
        let mut member = lone_member(&fixture);
        member.start_serving().put("k1", "").expect("a put");
        member.stop(Signal::TERM);
        paste(&member, "/bin/cp -a --sparse=always $ETCD_DATA_DIR earlier").expect("a copy");
        let without_backup = member.arguments.clone();
        let archive = Archive::in_directory(&home(&member).join("archive"));
        archive.configure(&mut member, "10ms");
        archive.wait_for(member.start_serving().put("k2", "").expect("a put"));
        save(&member);
        member.stop(Signal::TERM);
        member.arguments = without_backup;
        fs::rename(&member.data_dir, home(&member).join("later data")).expect("a move");
        fs::rename(home(&member).join("earlier"), &member.data_dir).expect("a move");
        assert_eq!(keys_after_comparison(&mut member, copy), "k1 k2", "{copy}");
    }
}

#[test]
fn a_comparison_leads_to_the_members_own_data_whether_intact_or_damaged() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = pair();
    cluster.members.iter_mut().for_each(add_wal_dir);
    cluster.start_all();
    put(&cluster.members[0], "k1");
    cluster.members.iter_mut().for_each(Member::kill);
    let member = &mut cluster.members[0];
    assert_eq!(keys_after_comparison(member, ""), "k1");

    member.client().save_snapshot(&home(member).join("salvaged.db")).expect("an earlier file");
    put(member, "k2");
    member.stop(Signal::TERM);
    corrupt_file(member.flag("--wal-dir").as_ref(), "segment");
    assert_eq!(keys_after_comparison(member, ""), "k1 k2");
}
