//! A short torture run with a fixed seed finds no violation.

use std::cell::Cell;

use clap::{Parser as _, ValueEnum as _};
use etcd_tests::process::server_is_ours;
use etcd_tests::torture::{self, Fault, Options};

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
