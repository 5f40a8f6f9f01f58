//! A member on a full disk keeps running, rejects puts, and accepts them again once space is freed.

use super::workload;
use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::{AlarmRequest, AlarmType};
use etcd_tests::client::Consistency;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Cluster, ClusterConfig, Fixture, Member, Signal, SmallDisk};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use std::fs;

/// etcd's error when its backend is out of space.
const NO_SPACE_ERROR: &str = "mvcc: database space exceeded";

/// Enough for a lightly loaded member.
const DISK_MEGABYTES: usize = 160;
/// With this much free space a member rejects puts as a leader, but still works as a follower.
const LOW_SPACE_BYTES: usize = 23 << 20;

/// The number of 1 MiB roles after which a RocksDB compaction needs more space than is free.
const ROLES: usize = 50;
/// A compaction rewrites the old files only if the new files have a twentieth of that size.
const ROLES_IN_NEW_FILES: usize = 3;

fn member_on_small_disk(fixture: &Fixture, megabytes: usize) -> (SmallDisk, Member) {
    let disk = SmallDisk::mount(fixture.home().join("disk"), megabytes);
    let mut member = fixture.member(&[]);
    member.set_data_dir(disk.path.join("data"));
    (disk, member)
}

#[track_caller]
fn check_value(client: &Client, key: &str, value: &str) {
    let found = client.get(key, Consistency::Linearizable).expect("it is served");
    let found = found.map(|kv| String::from_utf8_lossy(&kv.value).into_owned());
    assert_eq!(found.as_deref(), Some(value), "{key}");
}

#[track_caller]
fn wait_until_puts_fail(client: &Client) {
    eventually("a rejected put", || {
        client
            .put("more", "")
            .is_err_and(|error| error.to_string().contains(NO_SPACE_ERROR))
            .then_some(())
    });
}

#[track_caller]
fn wait_until_puts_succeed(client: &Client) {
    eventually("room for a key", || client.put("more", "").ok());
}

#[track_caller]
fn check_no_alarm(client: &Client) {
    let list = AlarmRequest { action: AlarmAction::Get as i32, ..AlarmRequest::default() };
    let alarms = client.alarm(list).expect("a list").alarms;
    let all = alarms.iter().map(|alarm| AlarmType::try_from(alarm.alarm)).collect::<Vec<_>>();
    assert!(all.is_empty(), "an alarm would stop the whole cluster: {all:?}");
}

#[test]
fn a_member_on_a_full_disk_serves_reads_and_accepts_puts_again_once_space_is_freed() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let (disk, mut member) = member_on_small_disk(&fixture, DISK_MEGABYTES);
    let client = member.start_serving();
    client.put("k", "v").expect("there is room");
    client.put("other", "v").expect("there is room");

    let ballast = disk.fill(0);
    wait_until_puts_fail(&client);
    check_value(&client, "k", "v");
    client.delete_prefix("other").expect("deletes are allowed: they may free space");
    check_no_alarm(&client);
    // The space that the member reserves is enough for a restart.
    member.stop(Signal::KILL);
    fs::remove_file(&ballast).expect("the ballast");
    let ballast = disk.fill(4 << 20);
    let client = member.start_serving();
    check_value(&client, "k", "v");
    wait_until_puts_fail(&client);

    fs::remove_file(ballast).expect("the ballast");
    wait_until_puts_succeed(&client);
    member.process().wait_for_line("the disk has free space again");
    check_value(&client, "k", "v");
}

#[test]
fn a_leader_whose_disk_fills_up_hands_over_to_one_that_has_room() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let disks: Vec<SmallDisk> = cluster
        .members
        .iter_mut()
        .map(|member| {
            let disk = SmallDisk::mount(cluster.home.path().join(&member.name), DISK_MEGABYTES);
            member.set_data_dir(disk.path.join("data"));
            disk
        })
        .collect();
    cluster.start_all();
    let clients: Vec<Client> = cluster.members.iter().map(Member::client).collect();
    let first = cluster.leader();
    clients[first].put("k", "v").expect("there is room");

    let mut ballast = vec![disks[first].fill(LOW_SPACE_BYTES)];
    let second =
        eventually("another leader", || Some(cluster.leader()).filter(|leader| *leader != first));
    cluster.members[first].process().wait_for_line("the disk is nearly full");
    clients.iter().for_each(wait_until_puts_succeed);
    // Now the former leader cannot even follow, and the others continue without it.
    fs::remove_file(&ballast[0]).expect("the ballast");
    ballast[0] = disks[first].fill(0);
    let line = "takes no entries from the leader until there is room";
    cluster.members[first].process().wait_for_line(line);
    clients[second].put("k", "w").expect("the others have room");

    let others = disks.iter().enumerate().filter(|(number, _)| *number != first);
    ballast.extend(others.map(|(_, disk)| disk.fill(LOW_SPACE_BYTES)));
    for (number, client) in clients.iter().enumerate().filter(|(number, _)| *number != first) {
        wait_until_puts_fail(client);
        assert_ne!(cluster.leader(), first, "the fullest member leads; client {number}");
        check_value(client, "k", "w");
        check_no_alarm(client);
    }

    ballast.iter().for_each(|ballast| fs::remove_file(ballast).expect("the ballast"));
    clients.iter().for_each(wait_until_puts_succeed);
    clients.iter().for_each(|client| check_value(client, "k", "w"));
    cluster.wait_for_same_revision();
}

/// Startup must remove the partial snapshot before it needs any space.
#[test]
fn a_member_starts_on_a_disk_filled_by_a_partial_snapshot() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let (disk, mut member) = member_on_small_disk(&fixture, 100);
    member.start_serving().put("k", "v").expect("there is room");
    member.stop(Signal::KILL);
    let leftover = member.data_dir.join("member/state/receiving-0");
    fs::create_dir(&leftover).expect("a new folder");
    fs::rename(disk.fill(0), leftover.join("000007.sst")).expect("on the same disk");

    let client = member.start_serving();
    check_value(&client, "k", "v");
    assert!(!leftover.exists(), "the partial snapshot must be removed");
    client.put("k", "w").expect("there is room again");
}

/// A defragmentation needs room for the new files beside the old ones.
#[test]
fn a_defragmentation_without_space_fails_and_the_member_keeps_serving() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let (disk, mut member) = member_on_small_disk(&fixture, 100);
    let client = member.start_serving();
    client.put("k", "v").expect("there is room");
    let ballast = disk.fill(2 << 20);
    let error = client.defragment().expect_err("there is no room").to_string();
    assert!(error.contains("no space left"), "{error}");
    check_value(&client, "k", "v");
    fs::remove_file(ballast).expect("the ballast");
    client.defragment().expect("there is room again");
    wait_until_puts_succeed(&client);
}

/// RocksDB periodically merges its files, which needs space for a second copy of them.
#[test]
fn a_rocksdb_compaction_waits_for_free_space() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let (disk, mut member) = member_on_small_disk(&fixture, 400);
    member.arguments.extend(workload::frequent_flush_flags());
    let client = member.start_serving();
    client.put("k", "v").expect("there is room");
    let mut random = StdRng::seed_from_u64(0);
    for number in 0..ROLES {
        if number == ROLES - ROLES_IN_NEW_FILES {
            // No compaction may be running while the disk is filled. A defragmentation waits for
            // the running compaction, and the next compaction begins only after four more flushes.
            client.defragment().expect("there is room");
        }
        // Random bytes do not compress.
        let mut key = vec![0; 1 << 20];
        random.fill_bytes(&mut key);
        let permission = Permission { key: key.into(), ..Permission::default() };
        client.add_role(&format!("role-{number}"), permission).expect("there is room");
    }

    let ballast = disk.fill(LOW_SPACE_BYTES);
    wait_until_puts_fail(&client);
    // Each delete is persisted, and every tenth triggers a flush.
    for _ in 0..200 {
        client.delete_prefix("other").expect("it needs next to no room");
    }
    check_value(&client, "k", "v");
    fs::remove_file(ballast).expect("the ballast");
    wait_until_puts_succeed(&client);
    member.stop(Signal::KILL);
    let client = member.start_serving();
    check_value(&client, "k", "v");
    assert_eq!(client.roles().expect("they are served").len(), ROLES);
}
