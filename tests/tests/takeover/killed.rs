//! Takeover of etcd members that were killed under load.

use super::source_cluster::{ClusterSpec, SourceCluster};
use super::{successor, torn_write};
use etcd_tests::{Release, Signal, random};
use rand::RngExt;
use rand::rngs::StdRng;

/// Sets how many random clusters are taken over, one after the other.
const ROUNDS_VARIABLE: &str = "ETCD_TEST_ROUNDS";

#[test]
fn three_members_killed_at_different_times_are_taken_over_as_one_cluster() {
    let Ok(rounds) = std::env::var(ROUNDS_VARIABLE) else {
        return take_over(ClusterSpec::new(Release::V3_7, 3), 100, &mut random::rng());
    };
    for _ in 0..rounds.parse().expect("ETCD_TEST_ROUNDS is a number") {
        // Each round prints its own seed, which reproduces it as the first round of a run.
        let mut random = random::rng();
        take_over_random_cluster(&mut random);
    }
}

#[test]
fn a_member_of_etcd_3_4_is_taken_over() {
    take_over(ClusterSpec::new(Release::V3_4, 1), 300, &mut random::rng());
}

/// The member is killed before its first snapshot, so the membership is only in its WAL, which has
/// two files.
#[test]
fn a_member_of_etcd_3_5_is_taken_over() {
    let mut random = random::rng();
    let spec = ClusterSpec { flags: Vec::new(), ..ClusterSpec::new(Release::V3_5, 1) };
    let source = SourceCluster::start(spec, &mut random);
    source.fill_log();
    successor::check(source.kill(&mut random), &mut random);
}

#[test]
fn a_member_of_etcd_3_6_with_its_log_elsewhere_is_taken_over() {
    let spec = ClusterSpec { has_wal_dir: true, ..ClusterSpec::new(Release::V3_6, 1) };
    take_over(spec, 300, &mut random::rng());
}

/// The learner joins after the log was truncated, and is killed while it installs a snapshot.
#[test]
fn a_learner_killed_right_after_joining_catches_up_and_can_be_promoted() {
    let mut random = random::rng();
    let mut spec = ClusterSpec { has_learner: true, ..ClusterSpec::new(Release::V3_7, 1) };
    spec.flags.push("--snapshot-catchup-entries=20");
    let mut source = SourceCluster::start(spec, &mut random);
    source.wait_for_puts(300);
    source.add_learner();
    let learner = &mut source.cluster.members[1];
    learner.process().wait_for_line("received and saved database snapshot");
    learner.stop(Signal::KILL);
    successor::check(source.kill(&mut random), &mut random);
}

/// Kills the members after `puts` puts, adds a torn write to one WAL, and checks the takeover.
fn take_over(spec: ClusterSpec, puts: usize, random: &mut StdRng) {
    let source = SourceCluster::start(spec, random);
    source.wait_for_puts(puts);
    let killed = source.kill(random);
    torn_write::append_partial_record(&killed.wal_dir(0));
    successor::check(killed, random);
}

/// Takes over a random cluster: any release, a short or long log, possibly an added member, and
/// possibly a member that was down for long and may have restarted shortly before the end.
fn take_over_random_cluster(random: &mut StdRng) {
    let older = [Release::V3_4, Release::V3_5, Release::V3_6];
    let release = older.get(random.random_range(0..6)).copied().unwrap_or(Release::V3_7);
    let mut spec = ClusterSpec::new(release, 3);
    spec.has_learner = random.random_bool(0.3);
    spec.has_wal_dir = random.random_bool(0.3);
    if random.random_bool(0.3) {
        spec.flags.clear();
    } else if release >= Release::V3_6 && random.random_bool(0.5) {
        spec.flags.push("--snapshot-catchup-entries=20");
    }
    let has_learner = spec.has_learner;
    let mut source = SourceCluster::start(spec, random);
    source.wait_for_puts(random.random_range(1..1000));
    if random.random_bool(0.2) {
        source.fill_log();
    }
    if has_learner {
        source.add_learner();
        if random.random_bool(0.5) {
            source.cluster.members[3].wait_until_ready();
            source.promote_learner();
        }
    }
    if random.random_bool(0.4) {
        let lagging = random.random_range(0..3);
        source.cluster.members[lagging].stop(Signal::KILL);
        source.wait_for_puts(random.random_range(300..2000));
        if random.random_bool(0.5) {
            source.cluster.members[lagging].start();
            source.wait_for_puts(random.random_range(1..200));
        }
    }
    successor::check(source.kill(random), random);
}
