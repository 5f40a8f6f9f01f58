//! The features of tenants meet each other. A round draws a team's limits, its job, its way to the
//! member, who has a keyspace, and what a neighbour or an operator does meanwhile.
//!
//! - A job that fits its limits finishes.
//! - A job that does not fit changes nothing, or says what stopped it.
//! - No call of a quiet tenant fails.

mod round;
mod world;
mod disturbances;
mod jobs;

use std::sync::Mutex;
use std::thread;

use etcd_tests::process::server_is_ours;
use etcd_tests::random::{rng, rounds, usual_or_full};

use round::Round;
use world::World;

/// A round mostly waits for its rates.
const ROUNDS_AT_ONCE: usize = 3;

#[test]
fn a_job_within_its_limits_finishes_and_no_call_of_a_quiet_tenant_fails() {
    if !server_is_ours() {
        return;
    }
    let count = rounds(usual_or_full(1, 10) * round::JOBS_AND_WAYS);
    let waiting = Mutex::new(round::draw(&mut rng(), count));
    let next = || waiting.lock().expect("no panic under the lock").pop();
    let failures = || Vec::from_iter(std::iter::from_fn(next).filter(|round| !passes(round)));
    let failed: Vec<Round> = thread::scope(|scope| {
        let lanes = Vec::from_iter((0..ROUNDS_AT_ONCE).map(|_| scope.spawn(failures)));
        lanes.into_iter().flat_map(|lane| lane.join().expect("a lane catches panics")).collect()
    });
    assert!(failed.is_empty(), "{} of {count} rounds failed: {failed:#?}", failed.len());
}

/// The thread is named after the round, so that a panic says which round has failed.
fn passes(round: &Round) -> bool {
    thread::scope(|scope| {
        let named = thread::Builder::new().name(format!("{round:?}"));
        let running = named.spawn_scoped(scope, || {
            let world = World::start(round);
            disturbances::around(&world, || jobs::run(&world));
        });
        running.expect("a thread").join().is_ok()
    })
}
