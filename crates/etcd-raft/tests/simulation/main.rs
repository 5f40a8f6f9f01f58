//! Whole clusters on one thread, with simulated network, clock and disks. A seed repeats a run exactly.

mod process;
mod network;
mod disk;
mod checker;
mod hash_chain;
mod member;
mod cluster;
mod operator;
mod slow_cluster;
mod leases;
mod nemesis;
mod scenarios;
mod recoveries;
mod plain_machine;
mod copies;
mod checksums;
mod odd_member;
mod unhealthy_follower;
mod unhealthy_leader;
mod roles;
mod slowness;
mod waits;

use cluster::Machine;
use disk::Syncs;
use nemesis::Fault;
use process::{Simulator, run_new_seeds, seconds, setting};

const FIXED_SEEDS: [u64; 5] = [1, 2, 3, 4, 6];

/// `ETCD_TEST_SEED` prints the trace of one seed, and `ETCD_TEST_ROUNDS` takes so many new seeds.
#[test]
fn random_faults_cause_no_violation() {
    let scenario = nemesis::run(seconds(), Syncs::Honest, Machine::Full);
    let simulator = Simulator::new(scenario);
    if let Some(seed) = setting("ETCD_TEST_SEED") {
        let run = simulator.run(seed);
        println!("{}", run.trace);
        assert_eq!(run.failure, None);
        return;
    }
    if let Some(rounds) = setting("ETCD_TEST_ROUNDS") {
        return run_new_seeds(&simulator, rounds, |_| format!("simulated {} s", seconds()));
    }
    let traces = FIXED_SEEDS.map(|seed| simulator.run(seed).assert_passed()).concat();
    let faults = Fault::ALL.map(|fault| format!("fault={fault:?} "));
    let effects = [
        "installed a snapshot",
        "unsynced writes are lost",
        "transfer result=Ok",
        "result=Ok(()) change=Add",
        "result=Ok(()) change=Remove",
        "wiped",
        "slowness=",
        "spikes",
        "a lease has ended",
        "is_framed: true",
        "is_framed: false",
    ];
    for event in faults.iter().map(String::as_str).chain(effects) {
        assert!(traces.contains(event), "no run had {event:?}");
    }
}

#[test]
fn a_seed_repeats_its_run() {
    let simulator = Simulator::new(nemesis::run(25, Syncs::Honest, Machine::Full));
    let [first, second, other] = [1, 1, 2].map(|seed| simulator.run(seed).assert_passed());
    let events = |trace: &str| -> Vec<String> {
        trace.lines().filter(|line| line.contains(" simulation::")).map(str::to_owned).collect()
    };
    for (first, second) in events(&first).into_iter().zip(events(&second)) {
        assert_eq!(first, second);
    }
    assert_ne!(events(&first).last(), events(&other).last());
}

#[test]
fn a_disk_that_lies_about_syncs_is_found() {
    let scenario = nemesis::run(60, Syncs::Lying, Machine::Full);
    let simulator = Simulator::new(scenario);
    // In some runs a member notices the loss before the checker does.
    let mut failures = (1..=50).filter_map(|seed| simulator.run(seed).failure);
    assert!(failures.any(|failure| failure.contains("safety: ")));
}
