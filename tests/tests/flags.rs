//! Startup has the same outcome as etcd's for every flag: with a valid value, with an invalid one,
//! and in each conflict.
//!
//! The cases are in `scripts/flags`, one file per section of the help, with results recorded from
//! etcd. `differences.txt` lists the deliberate differences and their reasons.

mod differences;
mod help;
mod cases;
mod runner;

use cases::CaseFile;
use differences::Differences;
use etcd_tests::process::server_is_ours;
use runner::Runner;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

/// How many cases of a file run at the same time.
const CONCURRENCY: usize = 4;

/// Runs all cases of a file and checks their results, or records them if `UPDATE_SCRIPTS` is set.
#[track_caller]
fn check(name: &str) {
    let mut file = CaseFile::read(name);
    let runner = Runner::new();
    let next = AtomicUsize::new(0);
    let results = Mutex::new(vec![String::new(); file.cases.len()]);
    std::thread::scope(|scope| {
        for _ in 0..CONCURRENCY.min(file.cases.len()) {
            scope.spawn(|| {
                while let Some(case) = file.cases.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let result = runner.run(case);
                    let mut results = results.lock().unwrap_or_else(PoisonError::into_inner);
                    results[case.number] = result;
                }
            });
        }
    });
    let results = results.into_inner().unwrap_or_else(PoisonError::into_inner);
    if std::env::var_os("UPDATE_SCRIPTS").is_some() {
        assert!(!server_is_ours(), "results are recorded from a real etcd only");
        file.record(results);
        return;
    }
    let differences = if server_is_ours() { Differences::read() } else { Differences::none() };
    let mut failures = String::new();
    for (case, result) in file.cases.iter().zip(&results) {
        if let Err(mismatch) = differences.check(case, result) {
            failures.push_str(&format!("\n{}\n{mismatch}\n", case.line));
        }
    }
    assert!(failures.is_empty(), "{name}:{failures}");
}

#[test]
fn flags_of_the_member_act_as_etcds() {
    check("member");
}

#[test]
fn flags_of_the_members_limits_act_as_etcds() {
    check("limits");
}

#[test]
fn flags_of_clustering_act_as_etcds() {
    check("clustering");
}

#[test]
fn flags_of_discovery_act_as_etcds() {
    check("discovery");
}

#[test]
fn flags_of_security_act_as_etcds() {
    check("security");
}

#[test]
fn flags_of_peer_security_act_as_etcds() {
    check("peer-security");
}

#[test]
fn flags_of_auth_act_as_etcds() {
    check("auth");
}

#[test]
fn flags_of_profiling_monitoring_and_tracing_act_as_etcds() {
    check("monitoring");
}

#[test]
fn flags_of_logging_act_as_etcds() {
    check("logging");
}

#[test]
fn flags_of_features_act_as_etcds() {
    check("features");
}

#[test]
fn feature_gates_act_as_etcds() {
    check("gates");
}

#[test]
fn arguments_that_are_not_flags_act_as_etcds() {
    check("words");
}
