//! Draws the plan of a run from its seed.
//!
//! Each run has only a few kinds of faults and of clients. A state that needs one kind several times, or the absence of
//! another, is then reached far more often than if each run had all kinds.

use std::time::Duration;

use clap::ValueEnum as _;
use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};

use super::options::Scenario;
use crate::torture::{Defect, Fault, Plan, Workload};

/// A single member is cheap to run, and has no peers that would make up for what its disk loses.
const MEMBERS: [usize; 8] = [1, 1, 3, 3, 3, 3, 3, 5];
/// With few entries between snapshots, a short absence is enough for an install. With many, members catch up from the log.
const SNAPSHOT_COUNTS: [u32; 6] = [10, 20, 20, 40, 80, 200];
const MAX_KINDS: usize = 5;
/// Each kind of fault happens once in a round. No round takes less, so the plan lasts until its time limit.
const SHORTEST_ROUND_MS: u64 = 100;

/// A planted defect gets the cluster and the clients of torture, all of whose checkers run.
const PAUSE_WITH_DEFECT: Duration = Duration::from_millis(20);
const MEMBERS_WITH_DEFECT: usize = 3;

/// Draws the clients.
pub(super) fn workload(scenario: &Scenario, random: &mut StdRng) -> Workload {
    match scenario.defect {
        Some(_) => Workload::usual(PAUSE_WITH_DEFECT),
        None => Workload::draw(random),
    }
}

/// Draws the cluster and the faults. The faults come last, so a shorter run of a seed begins with the same ones.
pub(super) fn draw(scenario: &Scenario, workload: &Workload, random: &mut StdRng) -> Plan {
    let is_enough = |size: &usize| scenario.faults.iter().all(|fault| fault.min_members() <= *size);
    let sizes = Vec::from_iter(MEMBERS.into_iter().filter(is_enough));
    let drawn = *sizes.choose(random).expect("each fault can happen among five members");
    let members =
        scenario.members.or(scenario.defect.map(|_| MEMBERS_WITH_DEFECT)).unwrap_or(drawn);
    let is_free = scenario.faults.is_empty() && scenario.defect.is_none();
    let has_replica = random.random_ratio(1, 8) && members > 1 && is_free;
    let is_grown = random.random_ratio(1, 8) && is_free;
    let spoils_backup = scenario.faults.iter().any(|fault| fault.spoils_backup());
    let has_backup = random.random_ratio(1, 3) && scenario.defect.is_none() && !spoils_backup;
    let mut plan = Plan {
        members,
        replicas: usize::from(has_replica),
        founders: if is_grown { 1 } else { members },
        faults: Vec::new(),
        time_limit: Some(Duration::from_secs(scenario.seconds)),
        leader_percent: random.random_range(20..=80),
        fault_ms: 0..=*[500, 3000, 3000, 12_000].choose(random).expect("there are durations"),
        calm_ms: 0..=*[0, 2000, 6000].choose(random).expect("there are durations"),
        snapshot_count: *SNAPSHOT_COUNTS.choose(random).expect("there are counts"),
        flags: [draw_flags(random), workload.flags()].concat(),
        restores: if has_backup { random.random_range(1..=3) } else { 0 },
        defect: scenario.defect,
    };
    if scenario.defect == Some(Defect::LostSync) {
        plan.flags.push("--unsafe-no-fsync".to_owned());
    }
    let mut kinds = draw_kinds(scenario, &plan, random);
    for _ in 0..scenario.seconds * 1000 / SHORTEST_ROUND_MS {
        kinds.shuffle(random);
        plan.faults.extend(&kinds);
    }
    plan
}

/// Flags that change the paths through a member, and no guarantee.
fn draw_flags(random: &mut StdRng) -> Vec<String> {
    let progress_ms = random.random_range(200..5000);
    let mut flags = vec![format!("--watch-progress-notify-interval={progress_ms}ms")];
    if random.random_ratio(1, 4) {
        flags.push(format!("--corrupt-check-time={}s", random.random_range(1..10)));
    }
    flags
}

fn draw_kinds(scenario: &Scenario, plan: &Plan, random: &mut StdRng) -> Vec<Fault> {
    let named = scenario.named_faults();
    if !named.is_empty() {
        return named;
    }
    let is_possible = |fault: &Fault| fault.is_possible(plan.members, plan.replicas, plan.restores);
    let possible = Vec::from_iter(Fault::value_variants().iter().copied().filter(is_possible));
    let count = random.random_range(1..=MAX_KINDS);
    let draw = |_| *possible.choose_weighted(random, weight).expect("a member can be killed");
    (0..count).map(draw).collect()
}

/// Faults that replace or lose a part of a member's state are drawn more often, since silent losses hide there.
fn weight(fault: &Fault) -> u32 {
    match fault {
        Fault::SnapshotWhileServing => 30,
        // These stand for many faults, since each also draws a file and a harm, or a moment.
        Fault::DamagedFile | Fault::FlakyDisk => 16,
        Fault::RepeatedPowerCut => 8,
        Fault::Kill | Fault::Pause | Fault::Partition => 4,
        Fault::LostQuorum => 6,
        _ if fault.is_of_disk() || fault.is_recovery() => 4,
        _ if fault.is_operator_act() => 1,
        _ => 2,
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use rand::SeedableRng as _;

    use super::super::options::Options;
    use super::*;

    #[test]
    fn each_seed_draws_a_cluster_in_which_the_named_faults_can_happen() {
        let options = Options::parse_from(["simulate", "--faults=partition,force-new-cluster"]);
        for seed in 0..50 {
            let random = &mut StdRng::seed_from_u64(seed);
            let plan = draw(&options.scenario, &workload(&options.scenario, random), random);
            for fault in [Fault::Partition, Fault::ForceNewCluster] {
                assert!(plan.faults.contains(&fault), "seed {seed} lacks {fault:?}");
                assert!(fault.is_possible(plan.members, plan.replicas, plan.restores), "{seed}");
            }
        }
    }
}
