//! A member whose data is lost or damaged recovers it from its peers and keeps its id.

use super::accident::{Place, Victim};
use super::workload;
use etcd_tests::client::Consistency;
use etcd_tests::data_directory::corrupt_file;
use etcd_tests::process::server_is_ours;
use etcd_tests::revision_files::{INDEX, files};
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Member, Signal};
use std::fs;

/// Starts three members that flush often, runs the workload, and returns the acknowledged writes.
fn cluster() -> (Cluster, workload::KeyValues) {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    for member in &mut cluster.members {
        member.arguments.extend(workload::frequent_flush_flags());
    }
    cluster.start_all();
    let record = workload::run(&cluster.members[0].client());
    cluster.wait_for_same_revision();
    (cluster, record)
}

fn id(member: &Member) -> u64 {
    let header = member.client().status().expect("a status").header;
    header.expect("a header").member_id
}

/// Checks that a member has its id and all data, and that it counts towards the quorum.
#[track_caller]
fn check_recovered(
    cluster: &mut Cluster,
    index: usize,
    id_before: u64,
    record: &workload::KeyValues,
) {
    assert_eq!(id(&cluster.members[index]), id_before, "the id must not change");
    let other = (index + 1) % 3;
    cluster.members[other].stop(Signal::KILL);
    let client = cluster.members[index].client();
    eventually("a quorum", || client.put("after", "").ok());
    assert_eq!(&workload::read(&client), record);
    cluster.members[other].start();
    cluster.members[other].wait_until_ready();
}

#[test]
fn a_member_that_lost_its_data_rejoins_with_its_id() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, record) = cluster();
    // Include the leader, which tracks the progress of the others.
    for index in [cluster.leader(), (cluster.leader() + 1) % 3] {
        let id_before = id(&cluster.members[index]);
        cluster.members[index].stop(Signal::KILL);
        fs::remove_dir_all(&cluster.members[index].data_dir).expect("a data directory");
        cluster.members[index].set_flag("--initial-cluster-state", "existing");
        cluster.members[index].start();
        cluster.members[index].wait_until_ready();
        check_recovered(&mut cluster, index, id_before, &record);
    }
}

#[test]
fn data_found_damaged_at_startup_is_moved_aside_and_replaced() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, record) = cluster();
    for (index, directory, name_part) in
        [(0, "state/00000001", "revisions-"), (1, "log", ".segment")]
    {
        let id_before = id(&cluster.members[index]);
        cluster.members[index].stop(Signal::KILL);
        let data = cluster.members[index].data_dir.clone();
        // A start reads values only where there is no index file.
        for path in files(&cluster.members[index], INDEX).into_values() {
            fs::remove_file(path).expect("a file");
        }
        corrupt_file(&data.join("member").join(directory), name_part);
        cluster.members[index].start();
        cluster.members[index].wait_until_ready();
        assert!(data.join("member.damaged").join(directory).exists(), "nothing is thrown away");
        check_recovered(&mut cluster, index, id_before, &record);
    }
}

#[test]
fn a_member_that_reads_damaged_data_exits_and_recovers_on_restart() {
    if !server_is_ours() {
        return;
    }
    let (mut cluster, record) = cluster();
    let leader = cluster.leader();
    let id_before = id(&cluster.members[leader]);
    Victim { place: Place::State, number: 20 }.overwrite(&cluster.members[leader], b"y");
    let client = cluster.members[leader].client();
    let read_fails = |key: &String| client.get(key, Consistency::Serializable).is_err();
    assert!(record.keys().any(read_fails), "nothing read was damaged");
    let mut process = cluster.members[leader].take_process();
    let status = process.wait_for_exit();
    process.wait_for_line("is damaged");
    assert_eq!(status.code(), Some(1));

    cluster.members[leader].start();
    cluster.members[leader].wait_until_ready();
    check_recovered(&mut cluster, leader, id_before, &record);
}
