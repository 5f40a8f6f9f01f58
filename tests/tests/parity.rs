//! The server responds to random operations as etcd does, alone and as a cluster of three.
//!
//! `cargo xtask parity` runs more of them. `ETCD_TEST_SEED` chooses others.

use etcd_tests::parity::{self, Options, Outcome, Program, Progress, Subject};
use etcd_tests::process::server_is_ours;
use etcd_tests::random::{given_seed, usual_or_full};
use std::time::Duration;

/// Operations in a sequence.
const OPERATIONS: usize = 100;

struct Silent;

impl Progress for Silent {
    fn operation(&self) {}

    fn difference(&self, _: u64) {}
}

fn run(subject: Subject, sequences: u64) -> Outcome {
    // This test does not check timing, but must not disturb tests that do.
    let options = Options {
        seed: given_seed().unwrap_or(1),
        first: 0,
        sequences,
        operations: OPERATIONS,
        subject,
        program: Program::find(),
        // Most of the time is spent waiting for leases to expire.
        lanes: 4,
        shrink_limit: Duration::from_secs(240),
        max_differences: 1,
    };
    parity::run(&options, &Silent)
}

#[track_caller]
fn assert_equal(outcome: &Outcome, sequences: u64) {
    assert_equal_in_keys_and_leases(outcome, sequences);
    assert_mostly_accepted(outcome, "hash-kv");
    for kind in ["auth_enable", "authenticate", "role_grant_permission"] {
        assert!(outcome.counts.succeeded(kind) > 0, "no {kind}");
    }
}

#[track_caller]
fn assert_equal_in_keys_and_leases(outcome: &Outcome, sequences: u64) {
    let counterexample: Vec<String> = outcome
        .cases
        .iter()
        .map(|case| {
            format!(
                "sequence {}: {}\n{}",
                case.sequence, case.counterexample.difference, case.counterexample.script
            )
        })
        .collect();
    assert!(counterexample.is_empty(), "{}", counterexample.join("\n"));
    assert_eq!(outcome.operations, sequences * OPERATIONS as u64);
    for kind in ["put", "range", "txn", "delete-range"] {
        assert_mostly_accepted(outcome, kind);
    }
    for kind in ["compact", "lease_grant", "lease_revoke", "lock", "campaign"] {
        assert!(outcome.counts.succeeded(kind) > 0, "no {kind}");
    }
    assert!(outcome.counts.responses as u64 > 10 * sequences, "too few watch responses");
}

/// Guards against a generator whose operations are nearly all rejected.
#[track_caller]
fn assert_mostly_accepted(outcome: &Outcome, kind: &str) {
    let succeeded = outcome.counts.succeeded(kind);
    let rejected = outcome.counts.rejected(kind);
    // Half of the sequences run as users with limited permissions.
    assert!(2 * succeeded > rejected, "{kind}: {succeeded} succeeded, {rejected} did not");
}

#[test]
fn one_member_matches_etcd() {
    let sequences = usual_or_full(12, 40);
    assert_equal(&run(Subject::Members(1), sequences), sequences);
}

#[test]
fn each_of_three_members_matches_etcd() {
    let sequences = usual_or_full(12, 20);
    assert_equal(&run(Subject::Members(3), sequences), sequences);
}

#[test]
fn a_keyspace_on_three_members_matches_etcd() {
    if !server_is_ours() {
        return;
    }
    let sequences = usual_or_full(12, 40);
    assert_equal_in_keys_and_leases(&run(Subject::Keyspace(3), sequences), sequences);
}

#[test]
fn data_migrated_back_and_forth_matches_etcd() {
    if !server_is_ours() {
        return;
    }
    let sequences = usual_or_full(12, 20);
    assert_equal(&run(Subject::Migrated, sequences), sequences);
}

/// Tests the harness: it must tolerate all nondeterminism of etcd, and expect only what etcd does.
#[test]
fn etcd_matches_itself() {
    let sequences = usual_or_full(12, 20);
    assert_equal(&run(Subject::Reference, sequences), sequences);
}
