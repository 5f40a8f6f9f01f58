//! Injects a fault into one file system call of a member that sends or receives a snapshot, or fails
//! its reads of a value.

use super::accident::{self, Place, Victim};
use super::case_selection::select;
use super::workload::{self, KEYS, KeyValues, PUTS};
use etcd_tests::faulty_disk::{Errno, Fault, FaultPlan, FaultyDisk};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Cluster, ClusterConfig, Signal};
use std::time::Duration;

/// The number of faults that a default run samples for each role.
const DEFAULT_CASES: usize = 1;

const FAULTS: [Fault; 6] = [
    Fault::Fail(Errno::EIO),
    Fault::Fail(Errno::ENOSPC),
    Fault::Fail(Errno::EPERM),
    Fault::Fail(Errno::ESTALE),
    Fault::FailAfterEffect(Errno::EIO),
    Fault::Delay(Duration::from_secs(3)),
];

/// The faulty member's role in the snapshot transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Sender,
    Receiver,
}

#[test]
fn a_cluster_loses_nothing_when_the_sender_of_a_snapshot_has_a_disk_that_fails() {
    check_all(Role::Sender);
}

#[test]
fn a_cluster_loses_nothing_when_the_receiver_of_a_snapshot_has_a_disk_that_fails() {
    check_all(Role::Receiver);
}

/// No server can do better than to serve all keys, so the rule needs no run of etcd.
#[test]
fn a_member_that_cannot_read_a_value_gets_all_keys_from_its_peers() {
    if !server_is_ours() {
        return;
    }
    let victims = |place| (PUTS - KEYS..PUTS).map(move |number| Victim { place, number });
    for victim in [Place::State, Place::Log].into_iter().flat_map(|it| select(victims(it), 1)) {
        let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
        let disk = FaultyDisk::mount(cluster.home.path());
        cluster.members[0].set_data_dir(disk.path().join("data"));
        cluster.start_all();
        let record = workload::run(&cluster.members[1].client());
        cluster.wait_for_same_revision();
        let member = &mut cluster.members[0];
        member.stop(Signal::TERM);
        victim.locate(member).iter().for_each(|(path, offset)| disk.add_bad_sector(path, *offset));
        eventually("all keys", || {
            member.keep_running();
            let served = member.is_ready().then(|| accident::count(member, &record))?;
            assert_eq!(served.wrong, 0, "{victim:?}");
            (served.right == record.len()).then_some(())
        });
        assert!(member.data_dir.join("member.damaged").exists(), "{victim:?} was readable");
        member.kill();
    }
}

fn check_all(role: Role) {
    if !server_is_ours() {
        return;
    }
    let calls = check(role, None).next_multiple_of(10);
    let plans = (0..calls).flat_map(|after| FAULTS.map(|fault| FaultPlan { after, fault }));
    for plan in select(plans, DEFAULT_CASES) {
        check(role, Some(plan));
    }
}

/// Lets a member lag until it needs a snapshot, then injects the fault. Returns the number of calls
/// that the faulty disk handled from then on.
fn check(role: Role, plan: Option<FaultPlan>) -> u64 {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    let home = cluster.home.path().to_owned();
    let mut disks = Vec::new();
    for member in &mut cluster.members {
        let disk = FaultyDisk::mount(&home.join(format!("disk-{}", member.name)));
        member.arguments.extend(workload::frequent_flush_flags());
        member.set_data_dir(disk.path().join("data"));
        disks.push(disk);
    }
    cluster.start_all();
    let leader = cluster.leader();
    let (lagging, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let faulty = if role == Role::Sender { leader } else { lagging };
    cluster.members[lagging].stop(Signal::KILL);
    let mut record = workload::run(&cluster.members[other].client());

    let before = disks[faulty].calls();
    if let Some(plan) = plan {
        disks[faulty].plan(plan);
    }
    cluster.members[lagging].start();
    // Any two surviving members form a quorum, possibly including the restarted one.
    let client = cluster.members[other].client();
    eventually("a quorum", || client.put("k-meanwhile", "").ok());
    record.insert("k-meanwhile".to_owned(), String::new());
    // The member becomes ready once it has the snapshot, unless its own disk failed.
    let failed = cluster.members[lagging].stays_unready(PATIENCE);
    assert!(!failed || (role == Role::Receiver && plan.is_some()), "no restart: {role:?} {plan:?}");
    let calls = disks[faulty].calls() - before;
    let injected = disks[faulty].heal().unwrap_or_else(|| "nothing failed".to_owned());
    let context = format!("{role:?}: {injected} ({plan:?})");

    // Restart all members, including any that exited, as a supervisor would.
    for member in &mut cluster.members {
        let mut process = member.take_process();
        process.signal(Signal::KILL);
        process.wait_for_exit();
    }
    cluster.start_all();
    cluster.wait_for_same_revision();
    for member in &cluster.members {
        check_record(&workload::read(&member.client()), &record, &context);
    }
    calls
}

#[track_caller]
fn check_record(stored: &KeyValues, acknowledged: &KeyValues, context: &str) {
    for (key, value) in acknowledged {
        assert!(stored.get(key) == Some(value), "{key} was acknowledged: {context}");
    }
}
