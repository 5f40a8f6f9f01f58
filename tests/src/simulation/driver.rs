//! The first process of a simulated run. It starts the members, and runs torture's nemesis, clients and checkers.

use std::fs;
use std::io::{self, Write as _};

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::counts::Counts;
use super::machines::{SimulatedMachines, Stalls};
use super::options::Options;
use super::{control, disks, plan};
use crate::process::is_simulated;
use crate::torture::{Nemesis, Plan, Rare, Run, Violation};
use crate::{Cluster, ClusterConfig};

/// The driver leaves its [`Counts`] in this file of the run's directory, which is its working directory.
pub(super) const COUNTS_FILE: &str = "counts";
const PANIC_STATUS: i32 = 101;

/// Whether the launcher has started this process under the library.
pub fn is_driver() -> bool {
    is_simulated()
}

/// Runs one seed. `print` gets its plan, and a description of each fault before it happens.
///
/// # Errors
///
/// The first violation.
///
/// # Panics
///
/// Without the library, before any member has started.
pub fn drive(options: &Options, print: impl Fn(String)) -> Result<(), Violation> {
    exit_at_any_panic();
    let scenario = &options.scenario;
    control::send(&format!("note seed {}", scenario.seed));
    // Each part has a generator of its own, so that the length of the plan shifts no other draw.
    let mut random = StdRng::seed_from_u64(scenario.seed);
    let workload = plan::workload(scenario, &mut StdRng::from_rng(&mut random));
    let plan = plan::draw(scenario, &workload, &mut StdRng::from_rng(&mut random));
    let has_stalls = random.random_ratio(3, 4) && !scenario.without_stalls;
    let stalls = if has_stalls { Stalls::On } else { Stalls::Off };
    print(format!("{}; stalls: {stalls:?}; {workload:?}", describe(&plan)));

    let mut cluster = Cluster::prepare(&plan.cluster_config(ClusterConfig::simulated()));
    let machines = SimulatedMachines::under(&mut cluster, stalls);
    let disks = disks::disks(&mut cluster, &mut random);
    let mut nemesis = Nemesis::new(plan, cluster, Box::new(machines), disks);
    let report = Run::start(&mut nemesis, &mut random, &print).finish(&workload)?;
    let counts = Counts {
        requests: (report.operations - report.unanswered) as u64,
        faults: report.faults as u64,
        reached: Rare::counts(),
        ..Counts::default()
    };
    fs::write(COUNTS_FILE, counts.text()).expect("the run's directory is writable");
    Ok(())
}

/// The panic of a client's task would otherwise go unnoticed. The launcher reports the last line.
fn exit_at_any_panic() {
    std::panic::set_hook(Box::new(|panic| {
        // Nobody is left to tell if that fails.
        let _ = writeln!(io::stderr(), "the driver has {}", panic.to_string().replace('\n', " "));
        std::process::exit(PANIC_STATUS);
    }));
}

fn describe(plan: &Plan) -> String {
    let Plan { members, replicas, founders, snapshot_count, restores, flags, .. } = plan;
    format!(
        "members: {members}, of which {founders} found the cluster; read replicas: {replicas}; \
         restores of a backup: {restores}; --snapshot-count={snapshot_count} {}",
        flags.join(" ")
    )
}
