//! No member begins a plain backup in a bucket unless a key file says so, and that rule stops no running cluster.

use std::fs;

use etcd_tests::backup::{VersionedBucket, choose_no_key};
use etcd_tests::process::{built_program, command_without_etcd_env};
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Member, Process};

use super::setup::Setup;

/// Gives a member a bucket, and no key file.
fn set_bucket(member: &mut Member, bucket: &VersionedBucket) {
    bucket.archive().configure(member, "10ms");
    member.set_flag("--backup-key-file", "");
}

#[track_caller]
fn assert_refused(member: &mut Member) {
    member.start();
    eventually("an exit", || {
        assert!(!member.is_ready(), "it has started without a key file");
        member.process().has_exited().then_some(())
    });
    let mut process = member.take_process();
    process.wait_for_line("a backup in a bucket needs --backup-key-file");
    assert_eq!(process.wait_for_exit().code(), Some(1));
}

fn start_and_kill(member: &mut Member) {
    member.start_serving();
    member.kill();
}

#[test]
fn a_member_needs_a_key_file_for_a_new_cluster_and_for_a_new_bucket() {
    let (mut setup, bucket) = (Setup::prepare(1), VersionedBucket::start());
    let directory = setup.archive.clone();
    let member = setup.member();
    let timeline_file = member.data_dir.join("member/backup-timeline");
    set_bucket(member, &bucket);
    assert_refused(member);
    assert_refused(member);

    directory.configure(member, "10ms");
    member.start_serving();
    eventually("a timeline", || fs::read(&timeline_file).ok().filter(|it| !it.is_empty()));
    member.kill();
    let of_directory = fs::read(&timeline_file).expect("a file");
    set_bucket(member, &bucket);
    assert_refused(member);
    assert_eq!(bucket.with(|it| it.requests), 0);

    choose_no_key(member);
    member.start_serving();
    eventually("a timeline in the bucket", || {
        fs::read(&timeline_file).ok().filter(|it| !it.is_empty() && *it != of_directory)
    });
    member.kill();
    set_bucket(member, &bucket);
    let revision = member.start_serving().put("k", "v").expect("a put");
    bucket.archive().wait_for(revision);
}

#[test]
fn a_restored_member_is_refused_before_its_data_are_imported() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(1));
    let (snapshot, member) = (cluster.home.path().join("snapshot"), &mut cluster.members[0]);
    member.client().save_snapshot(&snapshot).expect("a snapshot");
    member.kill();
    member.delete_data();
    let flags = ["--data-dir", "--name", "--initial-cluster", "--initial-advertise-peer-urls"];
    let mut restore = command_without_etcd_env(built_program("etcdutl"));
    restore.args(["snapshot", "restore"]).arg(&snapshot);
    let output = restore.args(flags.map(|it| format!("{it}={}", member.flag(it)))).output();
    assert!(output.as_ref().is_ok_and(|it| it.status.success()), "{output:?}");
    let database = member.data_dir.join("member/snap/db");
    let before = fs::read(&database).expect("a database of etcd");
    set_bucket(member, &VersionedBucket::start());
    assert_refused(member);
    assert!(fs::read(&database).is_ok_and(|after| after == before));
    choose_no_key(member);
    start_and_kill(member);
}

#[test]
fn a_member_that_joins_needs_none_even_after_a_restart_or_damage() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let follower = (cluster.leader() + 1) % 3;
    let member = &mut cluster.members[follower];
    member.kill();
    member.delete_data();
    member.set_flag("--initial-cluster-state", "existing");
    // The leader uploads nothing, so this member never sees a timeline.
    set_bucket(member, &VersionedBucket::start());
    start_and_kill(member);
    start_and_kill(member);
    fs::write(member.data_dir.join("member/damaged"), "a test").expect("a file");
    start_and_kill(member);
    assert!(member.data_dir.join("member.damaged").exists());
    start_and_kill(member);
}

#[test]
fn etcdutl_begins_no_backup_in_a_bucket_without_a_key_file() {
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    let bucket = VersionedBucket::start();
    let mut command = bucket.archive().command(&["run", "--from", &cluster.members[0].client_url]);
    command.arg("--data-dir").arg(cluster.home.path().join("copy"));
    let log = fs::File::create(cluster.home.path().join("run.log")).expect("a file");
    let mut run = Process::start("backup", &command, log);
    run.wait_for_line("needs --backup-key-file");
    assert!(!run.wait_for_exit().success());
}
