//! Whole clusters run under a seed: fixed seeds find no violation, a seed repeats its run exactly, and planted
//! defects are found.

use std::process::Command;

use etcd_tests::process::server_is_ours;
use etcd_tests::simulation::check_library;

/// Stalls need the disassembled server, which takes longer than these tests.
const WITHOUT_STALLS: &str = "--without-stalls";

#[test]
fn a_cluster_keeps_its_guarantees_through_kills_partitions_and_installs() {
    check_seed(
        "--seed=2 --members=3 --faults=kill,kill-all,stop,partition,snapshot-while-serving",
        &["Kill, leader", "Partition, leader", "install-while-serving"],
    );
}

#[test]
fn a_single_member_keeps_its_guarantees_on_a_failing_disk() {
    let faults = "repeated-power-cut,full-disk,flaky-disk,damaged-file";
    check_seed(
        &format!("--seed=3 --members=1 --faults={faults}"),
        &["Replays, Churn", "Users, Tenants"],
    );
}

#[test]
fn clients_go_on_after_a_restore_from_the_backup() {
    check_seed(
        "--seed=4 --members=1 --faults=lost-disks",
        &["archive-restored", "restores were right"],
    );
}

/// Each fault happens once. The seed was chosen for a plan with which the output has the `expected` parts. If a change of
/// the draws has removed one, choose another seed.
#[track_caller]
fn check_seed(scenario: &str, expected: &[&str]) {
    if server_is_ours() {
        let run = Run::of(&format!("{scenario} --seconds=1 {WITHOUT_STALLS}"));
        assert!(run.has_passed, "{}", run.output);
        let (happened, _) = run.output.split_once("never reached").unwrap_or((&run.output, ""));
        for part in expected {
            assert!(happened.contains(part), "no {part:?} in {happened}");
        }
    }
}

#[test]
fn the_simulated_disk_loses_what_linux_may_lose_and_nothing_else() {
    check_library("disk").unwrap();
}

#[test]
fn the_simulated_network_behaves_as_tcp_does() {
    check_library("network").unwrap();
}

#[test]
fn a_seed_repeats_its_trace() {
    if server_is_ours() {
        let scenario = format!("--seconds=1 --members=3 --faults=power-cut {WITHOUT_STALLS}");
        // The first time it runs beside another seed.
        let both = Run::of(&format!("--seed=1 --seeds=2 --jobs=2 {scenario}"));
        let again = Run::of(&format!("--seed=2 {scenario}"));
        assert!(both.has_passed && again.has_passed, "{}{}", both.output, again.output);
        assert_eq!(both.trace(2), again.trace(2));
        assert_ne!(both.trace(1), both.trace(2));
    }
}

#[test]
fn a_failure_prints_the_command_that_repeats_it() {
    if server_is_ours() {
        let failed =
            Run::of(&format!("--seed=5 --seconds=1 --defect=duplicate-event {WITHOUT_STALLS}"));
        assert!(!failed.has_passed, "{}", failed.output);
        // Only xtask knows this flag. Here `ETCD_SERVER` has the same effect.
        let repeated =
            Run::of(failed.after("cargo xtask simulate ").trim_end_matches(" --release"));
        assert_eq!(repeated.after("seed 5 has failed"), failed.after("seed 5 has failed"));
    }
}

#[test]
fn planted_defects_of_reads_and_writes_are_found() {
    check_defect("stale-read", &["RealTimeOrder"]);
    check_defect("lost-write", &["ResponseMatchesHistory"]);
    check_defect("duplicate-write", &["AtMostOnce"]);
    check_defect("ignored-compare", &["ResponseMatchesHistory"]);
}

#[test]
fn planted_defects_of_syncs_are_found() {
    check_defect(
        "lost-sync",
        &["Recovery", "LeaseLifetime", "ResponseMatchesHistory", "WatchOrder"],
    );
}

#[test]
fn planted_defects_of_watches_are_found() {
    check_defect("skipped-event", &["WatchOrder", "WatchProgress"]);
    check_defect("duplicate-event", &["WatchOrder"]);
    check_defect("early-progress", &["WatchProgress"]);
}

#[test]
fn planted_defects_of_leases_and_locks_are_found() {
    check_defect("early-expiry", &["LeaseLifetime"]);
    check_defect("shared-lock", &["MutualExclusion"]);
}

/// A seed may miss a defect that hits only some calls, so further seeds follow until one fails.
#[track_caller]
fn check_defect(defect: &str, properties: &[&str]) {
    if server_is_ours() {
        let seeds = "--seed=10 --seeds=10 --jobs=1 --seconds=5";
        let run = Run::of(&format!("{seeds} --defect={defect} {WITHOUT_STALLS}"));
        let is_violated = |property| run.output.contains(&format!("{property} is violated"));
        assert!(properties.iter().any(is_violated), "{defect}: {}", run.output);
    }
}

/// One call of the program behind `cargo xtask simulate`.
struct Run {
    has_passed: bool,
    output: String,
}

impl Run {
    fn of(arguments: &str) -> Run {
        let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
        let output = command.args(arguments.split(' ')).output().expect("cargo has built it");
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        Run { has_passed: output.status.success(), output: text }
    }

    /// The rest of the first line that has `part`.
    #[track_caller]
    fn after(&self, part: &str) -> &str {
        let rest = self.output.lines().find_map(|line| Some(line.split_once(part)?.1));
        rest.unwrap_or_else(|| panic!("no line has {part:?}: {}", self.output))
    }

    /// The hash of the trace of a seed that has passed.
    #[track_caller]
    fn trace(&self, seed: u64) -> &str {
        let rest = self.after(&format!("seed {seed} has passed, with trace "));
        rest.split_once(':').expect("the counts follow").0
    }
}
