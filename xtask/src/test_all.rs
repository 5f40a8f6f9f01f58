//! `cargo xtask test`: the tests of one tier, and in the wider tiers also the lints and checks.

mod namespaces;
mod job;
mod programs;
mod tiers;
mod plan;
mod report;
mod disturbance;
mod scheduler;
mod features;
mod checks;

use std::env;
use std::num::NonZeroUsize;
use std::ops::RangeInclusive;
use std::path::{self, Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Result, ensure};
use clap::builder::PossibleValuesParser;

use crate::checkout::Checkout;
use crate::timings::Timings;
use crate::{cargo, left_out, rocksdb, subprocess};
use job::Job;
use plan::Plan;
use programs::{CLUSTER_TESTS, TestProgram};
use scheduler::Load;
use tiers::Tier;

/// Options of `test`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Run only the tests whose names start so, such as `disk`, `tls::rotation` or `etcd-raft::`,
    /// whatever their tier, and no checks.
    suites: Vec<String>,
    /// Run the lints, and only the base tests of the crates with uncommitted changes, or else of
    /// those that the last commit changed.
    #[arg(long, conflicts_with_all = ["suites", "extended", "full"])]
    quick: bool,
    /// Run the second tier instead of the first: the lints, the comparisons with etcd, and the
    /// deployments. It fetches Go and other programs, and parts of it need root.
    #[arg(long, conflicts_with_all = ["suites", "full"])]
    extended: bool,
    /// Run each test this often, beside a busy loop for each processor and with stalls of up to two
    /// seconds, to find those that fail by chance.
    #[arg(long, value_name = "TIMES", conflicts_with = "quick")]
    repeat: Option<NonZeroUsize>,
    /// Run all three tiers, with a new seed and all rounds of the random tests. Then run `torture`,
    /// the hosts and routines of `sweep`, `upgrade`, `compatibility`, and the `suites` of Kubernetes and etcd.
    #[arg(long)]
    full: bool,
    /// Run only the tests on clusters, with this packaged etcd-server and the tools beside it. Static programs
    /// ignore preloaded libraries, so the tests that need one are left out.
    #[arg(long, value_name = "PATH", conflicts_with_all = ["quick", "extended", "full"])]
    server: Option<PathBuf>,
    /// Run only this check of the sources, and no tests.
    #[arg(long, exclusive = true, value_parser = PossibleValuesParser::new(checks::names()))]
    check: Option<String>,
}

impl Options {
    fn tiers(&self) -> RangeInclusive<Tier> {
        if self.full || !self.suites.is_empty() {
            Tier::Base..=Tier::Full
        } else if self.extended {
            Tier::Extended..=Tier::Extended
        } else {
            Tier::Base..=Tier::Base
        }
    }

    /// Whether the run is of whole tiers, and not of chosen tests.
    fn has_whole_tiers(&self) -> bool {
        self.suites.is_empty() && self.repeat.is_none() && !self.quick
    }

    fn has_checks(&self) -> bool {
        self.has_whole_tiers() && (self.extended || self.full)
    }

    /// Whether the run needs the test programs of all packages, and not only the cluster tests.
    fn needs_all_programs(&self) -> bool {
        let is_package = |suite: &String| {
            suite.starts_with("xtask")
                || suite.starts_with("etcd") && !suite.starts_with("etcdctl::")
        };
        self.server.is_none() && (self.suites.is_empty() || self.suites.iter().any(is_package))
    }

    /// The harness would take the tools of the `dev` build for those that are missing.
    fn server(&self) -> Result<Option<PathBuf>> {
        let Some(server) = &self.server else { return Ok(None) };
        ensure!(server.ends_with("etcd-server"), "the server's file must be named etcd-server");
        for program in ["etcd-server", "etcdctl", "etcdutl"].map(|it| server.with_file_name(it)) {
            ensure!(program.is_file(), "there is no {}", program.display());
        }
        Ok(Some(path::absolute(server)?))
    }

    fn names(&self, test: &str) -> bool {
        self.suites.is_empty() || self.suites.iter().any(|suite| test.starts_with(suite))
    }
}

/// Repeats a run of the random tests.
const SEED_VARIABLE: &str = "ETCD_TEST_SEED";

/// Runs the checks and then the tests, and prints how long each part took.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    if let Some(name) = &options.check {
        rocksdb::provide(checkout)?;
        return checks::run_one(checkout, name);
    }
    let plan = Plan::read(checkout, options.tiers(), options.server()?)?;
    if options.suites.is_empty() {
        plan.print_unmet_needs();
    }
    // The launcher does not know the tiers of tests that are named.
    if options.suites.iter().any(|suite| plan.tiers.may_need_programs(suite)) {
        xtask_launcher::host::provide(&["test", "--extended"])?;
    }
    Timings::run_and_report(|timings| parts(checkout, options, plan, timings))
}

fn parts(
    checkout: &Checkout,
    options: &Options,
    mut plan: Plan,
    timings: &mut Timings,
) -> Result<()> {
    let mut jobs = if options.has_checks() { checks::jobs(checkout)? } else { Vec::new() };
    timings.part("rocksdb", || rocksdb::provide(checkout))?;
    if options.has_checks() || options.quick {
        checks::lints(checkout, timings)?;
    }
    if options.has_checks() && options.full {
        checks::builds(checkout, timings)?;
    }
    let programs = timings.part("build", || build(checkout, options))?;
    let mut tests = Vec::new();
    for program in &programs {
        tests.extend(program.tests()?);
    }
    if (options.extended || options.full) && options.needs_all_programs() {
        let checks = checks::of_programs(checkout);
        let names = tests.iter().map(|test| &test.name).chain(checks.iter().map(|job| &job.name));
        plan.tiers.check_prefixes(&Vec::from_iter(names.map(String::as_str)))?;
    }
    tests.retain(|test| options.names(&test.name));
    for suite in &options.suites {
        let is_known = tests.iter().any(|test| test.name.starts_with(suite));
        ensure!(
            is_known,
            "no test's name starts with {suite}; tests/tests/main.rs lists the suites"
        );
    }
    jobs.retain(|check| plan.admit_check(&check.name));
    tests.retain(|test| plan.admit(test));

    let tier = tests.iter().map(|test| plan.tiers.programs_of(&test.name)).max();
    if let Some(tier) = tier.filter(|tier| *tier > Tier::Base) {
        let tier = if options.full { Tier::Full } else { tier };
        timings.part("etcd's programs", || fetch_programs(checkout, tier))?;
    }
    let seed = seed(options)?;
    for _ in 0..options.repeat.map_or(1, NonZeroUsize::get) {
        for test in &tests {
            let tier = if options.full { Tier::Full } else { plan.tiers.programs_of(&test.name) };
            let mut command = plan.command(test, tier);
            command.envs(options.full.then_some(("ETCD_TEST_FULL", "1")));
            command.envs(seed.iter().map(|seed| ("PROPTEST_RNG_SEED", seed)));
            // The simulation would run this seed instead of its fixed ones. `torture` draws its new seeds.
            if test.program.has_cluster_tests {
                command.envs(seed.iter().map(|seed| (SEED_VARIABLE, seed)));
            }
            jobs.push(Job::test(test.name.clone(), command));
        }
    }
    let load = if options.repeat.is_some() { Load::SharedMachine } else { Load::None };
    let has_jobs = !jobs.is_empty();
    let commands =
        if options.has_checks() && options.full { nightly(&mut plan) } else { Vec::new() };
    let result = timings.part("tests", || run_jobs(checkout, jobs, load));
    plan.print_left_out()?;
    if let Some(seed) = seed {
        say!("{SEED_VARIABLE}={seed} repeats the random tests of this run");
    }
    result?;
    ensure!(
        has_jobs || options.quick,
        left_out::Unable("this machine can run none of these tests")
    );
    run_commands(checkout, &commands, timings)
}

/// Returns the given seed, or a new one for the full tier. Without one, the tests have fixed seeds.
fn seed(options: &Options) -> Result<Option<String>> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    Ok(env::var(SEED_VARIABLE).ok().or(options.full.then(|| now.as_secs().to_string())))
}

/// The commands of xtask that the full tier adds. Those that need root run only where the tests of
/// torture can.
fn nightly(plan: &mut Plan) -> Vec<&'static str> {
    let mut commands = vec![
        "torture",
        "sweep --only=host:",
        "sweep --only=routine",
        "upgrade",
        "suites --only=kubernetes,keyspace,robustness",
    ];
    commands.retain(|_| plan.admit_check("torture::"));
    commands.push("compatibility");
    commands
}

/// Builds the test programs that the run can need.
fn build(checkout: &Checkout, options: &Options) -> Result<Vec<TestProgram>> {
    let targets = if options.needs_all_programs() { "--tests" } else { "--test=cluster" };
    let mut programs = TestProgram::build(checkout, targets)?;
    if options.quick {
        let changed = changed_files(&checkout.root)?;
        programs.retain(|program| {
            let is_in_package = |file| checkout.root.join(file).starts_with(&program.directory);
            program.package != CLUSTER_TESTS && changed.lines().any(is_in_package)
        });
    }
    Ok(programs)
}

/// The tests have no network from which they could fetch these.
fn fetch_programs(checkout: &Checkout, tier: Tier) -> Result<()> {
    let mut fetch = Command::new(checkout.target.join("debug/fetch_programs"));
    subprocess::run_checked(fetch.env(tiers::VARIABLE, tier.name()))
}

fn run_jobs(checkout: &Checkout, jobs: Vec<Job>, load: Load) -> Result<()> {
    let outcomes = scheduler::run(jobs, load, &checkout.target.join("test-logs"))?;
    say!("{}", report::summary(&outcomes));
    let failed = outcomes.iter().filter(|outcome| outcome.failure.is_some()).count();
    ensure!(failed == 0, "{failed} of {} tests failed", outcomes.len());
    Ok(())
}

fn run_commands(
    checkout: &Checkout,
    commands: &[&'static str],
    timings: &mut Timings,
) -> Result<()> {
    commands.iter().try_for_each(|&command| {
        let arguments: Vec<_> = ["xtask"].into_iter().chain(command.split(' ')).collect();
        timings.part(command, || cargo::run(&checkout.root, &arguments))
    })
}

fn changed_files(root: &Path) -> Result<String> {
    let git = |line: &str| {
        subprocess::output(Command::new("git").current_dir(root).args(line.split(' ')))
    };
    let files = git("diff --name-only HEAD")? + &git("ls-files --others --exclude-standard")?;
    if files.is_empty() { git("show --name-only --format=") } else { Ok(files) }
}
