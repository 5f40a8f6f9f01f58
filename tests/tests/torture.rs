//! A short torture run with a fixed seed finds no violation, and finds planted defects.

use std::cell::Cell;

use clap::{Parser as _, ValueEnum as _};
use etcd_tests::process::server_is_ours;
use etcd_tests::random::usual_or_full;
use etcd_tests::torture::{self, Defect, Fault, Options, Property};

/// A run may miss a defect that hits only some calls, so longer ones follow.
const FAULT_MS: [u64; 4] = [500, 3000, 10_000, 60_000];

#[test]
fn a_cluster_keeps_its_guarantees_through_every_kind_of_fault() {
    check_faults(&[], |fault| !fault.is_operator_act() && *fault != Fault::ReplaceDead);
}

#[test]
fn clients_of_read_replicas_keep_their_guarantees_while_members_are_replaced() {
    if server_is_ours() {
        check_faults(&["--replicas=1", "--leader-percent=100", "--pause-ms=50"], |fault| {
            matches!(fault, Fault::Partition | Fault::ReplaceDead)
        });
    }
}

#[test]
fn a_grown_cluster_keeps_its_guarantees_through_every_act_of_an_operator() {
    if server_is_ours() {
        check_faults(&["--grown", "--fault-ms=500"], |fault| {
            fault.is_operator_act() && !fault.is_recovery()
        });
    }
}

#[test]
fn restores_from_a_failing_bucket_have_what_the_cluster_had() {
    if server_is_ours() {
        check_faults(&[usual_or_full("--restores=5", "--restores=200")], |fault| {
            let is_usual = matches!(fault, Fault::Kill | Fault::Pause | Fault::Snapshot);
            usual_or_full(is_usual, !fault.is_operator_act())
        });
    }
}

#[track_caller]
#[allow(clippy::print_stderr, reason = "a failure shows the faults so far")]
fn check_faults(arguments: &[&str], is_included: fn(&Fault) -> bool) {
    let mut options = Options::parse_from(["torture", "--seed=1"].iter().chain(arguments));
    options.faults = Fault::value_variants().iter().copied().filter(is_included).collect();
    let has_pushes = Cell::new(false);
    let print = |line: String| {
        has_pushes.set(has_pushes.get() || line.starts_with("pushed progress"));
        eprintln!("{line}");
    };
    let report = torture::run(&options, print).expect("no violation");
    assert!(has_pushes.get() || !server_is_ours(), "no watcher got pushed progress");
    assert!(report.unanswered > 0 && report.leases > 0 && report.locks > 0, "{report:?}");
}

#[test]
fn planted_defects_of_reads_and_writes_are_found() {
    check(Defect::StaleRead, &[Property::RealTimeOrder]);
    check(Defect::LostWrite, &[Property::ResponseMatchesHistory]);
    check(Defect::DuplicateWrite, &[Property::AtMostOnce]);
    check(Defect::IgnoredCompare, &[Property::ResponseMatchesHistory]);
}

#[test]
fn planted_defects_of_watches_are_found() {
    check(Defect::SkippedEvent, &[Property::WatchOrder, Property::WatchProgress]);
    check(Defect::DuplicateEvent, &[Property::WatchOrder]);
    check(Defect::EarlyProgress, &[Property::WatchProgress]);
}

#[test]
fn planted_defects_of_leases_and_locks_are_found() {
    check(Defect::EarlyExpiry, &[Property::LeaseLifetime]);
    check(Defect::SharedLock, &[Property::MutualExclusion]);
}

#[track_caller]
fn check(defect: Defect, expected: &[Property]) {
    let violation = FAULT_MS.into_iter().find_map(|duration| {
        let options = Options {
            faults: vec![defect.revealing_fault()],
            fault_ms: Some(duration),
            defect: Some(defect),
            ..Options::parse_from(["torture", "--seed=1"])
        };
        torture::run(&options, drop).err()
    });
    let is_expected = violation.as_ref().is_some_and(|it| expected.contains(&it.property));
    assert!(is_expected, "{defect:?}: {violation:?}");
}
