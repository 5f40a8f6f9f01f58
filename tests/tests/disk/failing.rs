//! Injects a fault into one arbitrary file system call of a single member, or fails its reads of a value.

use super::accident::{self, Place, Program, Served, Victim, check_rule};
use super::case_selection::select;
use super::workload::{self, KEYS, KeyValues, PUTS};
use etcd_tests::faulty_disk::{Errno, Fault, FaultPlan, FaultyDisk};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Fixture, Member, Signal};
use std::time::Duration;

/// The number of faults that a default run samples from startup and the workload.
const DEFAULT_CASES: usize = 8;
const LOG_BYTES_MAX: usize = 1 << 20;

const FAULTS: [Fault; 9] = [
    Fault::Fail(Errno::EIO),
    Fault::Fail(Errno::ENOSPC),
    Fault::Fail(Errno::EDQUOT),
    Fault::Fail(Errno::EPERM),
    Fault::Fail(Errno::EOPNOTSUPP),
    Fault::Fail(Errno::ESTALE),
    Fault::FailAfterEffect(Errno::EIO),
    Fault::FailAfterEffect(Errno::EEXIST),
    Fault::Delay(Duration::from_secs(3)),
];

/// A page holds parts of at most so many of the workload's values.
const VALUES_PER_PAGE: usize = 3;

#[test]
fn a_lone_member_that_cannot_read_a_value_serves_as_many_keys_as_etcd() {
    if !server_is_ours() {
        return;
    }
    // etcd may still have the earlier values, but does not read them.
    let victims = |place| (PUTS - KEYS..PUTS).map(move |number| Victim { place, number });
    let selected = [select(victims(Place::State), 1), select(victims(Place::Log), 1)];
    for victim in selected.into_iter().flatten() {
        let served = check_rule(KEYS, &format!("{victim:?}"), |program| {
            served_with_bad_sector(program, victim)
        });
        let is_local = (KEYS - VALUES_PER_PAGE..KEYS).contains(&served.right);
        assert!(is_local || victim.place == Place::Log, "{served:?} after {victim:?}");
    }
}

/// Also checks that this server has lost nothing once the sector can be read again.
fn served_with_bad_sector(program: Program, victim: Victim) -> Served {
    let fixture = Fixture::new();
    let disk = FaultyDisk::mount(fixture.home());
    let mut member = workload::member(&fixture, disk.path());
    member.program = program;
    let record = workload::run(&member.start_serving());
    member.stop(Signal::TERM);
    let sectors = victim.locate(&member);
    assert!(!sectors.is_empty(), "{victim:?} is in no file");
    sectors.iter().for_each(|(path, offset)| disk.add_bad_sector(path, *offset));
    let served = accident::start_and_count(&mut member, &record);
    if member.program.is_none() {
        disk.heal();
        assert_eq!(accident::start_and_count(&mut member, &record).right, KEYS, "{victim:?}");
    }
    served
}

/// No server can do better than to keep them all, so the rule needs no run of etcd.
#[test]
fn acknowledged_writes_survive_a_failed_file_system_call() {
    if !server_is_ours() {
        return;
    }
    // The number of calls varies between runs.
    let calls = check(None).next_multiple_of(50);
    let plans = (0..calls).flat_map(|after| FAULTS.map(|fault| FaultPlan { after, fault }));
    for plan in select(plans, DEFAULT_CASES) {
        check(Some(plan));
    }
}

/// Runs the workload with the fault, then restarts without it. Returns the number of file system
/// calls before the restart.
fn check(plan: Option<FaultPlan>) -> u64 {
    let fixture = Fixture::new();
    let disk = FaultyDisk::mount(fixture.home());
    let mut member = workload::member(&fixture, disk.path());
    if let Some(plan) = plan {
        disk.plan(plan);
    }
    member.start();
    let record = match member.stays_unready(PATIENCE) {
        true => KeyValues::new(),
        false => workload::run(&member.client()),
    };
    let calls = disk.calls();
    let injected = disk.heal().unwrap_or_else(|| "nothing failed".to_owned());
    let context = format!("{injected} ({plan:?})");
    check_serves_or_exits(&mut member, &context);

    for _ in 0..2 {
        member.start();
        assert!(!member.stays_unready(PATIENCE), "the restart failed: {context}");
        let stored = workload::read(&member.client());
        for (key, value) in &record {
            assert!(stored.get(key) == Some(value), "{key} was acknowledged: {context}");
        }
        member.stop(Signal::KILL);
    }
    calls
}

/// Checks that the member still serves (and then kills it), or has exited with exactly one error.
#[track_caller]
fn check_serves_or_exits(member: &mut Member, context: &str) {
    let serves = member.client().put("after", "").is_ok();
    let mut process = member.take_process();
    let lines = process.lines();
    let bytes: usize = lines.iter().map(String::len).sum();
    assert!(bytes < LOG_BYTES_MAX, "a log of {bytes} bytes: {context}");
    if serves {
        return process.stop(Signal::KILL);
    }
    let status = process.wait_for_exit();
    assert_eq!(status.code(), Some(1), "{context}");
    let is_error = |line: &String| {
        line.contains("\"level\":\"error\"") || line.contains("\"level\":\"fatal\"")
    };
    let messages: Vec<String> = process.lines().into_iter().filter(is_error).collect();
    let [message] = &messages[..] else { panic!("expected one error: {context}: {messages:#?}") };
    let disk = member.data_dir.parent().expect("it is on the disk").display().to_string();
    assert!(message.contains(&disk), "the error must name the path: {context}: {message}");
}
