//! `cargo xtask test`: every check and every test, as CI runs them.

mod privileges;
mod job;
mod programs;
mod report;
mod scheduler;
mod features;
mod checks;

use std::num::NonZeroUsize;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::checkout::Checkout;
use crate::timings::Timings;
use crate::{cargo, host, rocksdb, subprocess};
use job::Job;
use privileges::Privileges;
use programs::{CLUSTER_TESTS, TestProgram};
use scheduler::Load;

/// Options of `test`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Run only the tests whose names start so, such as `disk`, `tls::rotation` or `etcd-raft::`,
    /// and no checks.
    suites: Vec<String>,
    /// Run the lints, and only the tests of the crates with uncommitted changes, or else of those
    /// that the last commit changed.
    #[arg(long, conflicts_with_all = ["suites", "full"])]
    quick: bool,
    /// Run each test this often beside a busy loop, to find those that fail by chance. Without
    /// names, that is all cluster tests.
    #[arg(long, value_name = "TIMES", conflicts_with_all = ["quick", "release"])]
    repeat: Option<NonZeroUsize>,
    /// Run all rounds of the random tests, and the slow tests.
    #[arg(long)]
    full: bool,
    /// Also run all else that a release needs. This takes hours, and needs root.
    #[arg(long, requires = "full", conflicts_with = "suites")]
    release: bool,
}

/// The commands of xtask that `--release` adds.
const RELEASE_COMMANDS: [&str; 9] = [
    "torture",
    "sweep",
    "parity",
    "suites",
    "compatibility",
    "upgrade",
    "deploy-check --control-plane",
    "dist",
    "dist-check",
];

/// Runs the checks and then the tests, and prints how long each part took.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    host::provide(host::BUILD)?;
    if !options.quick {
        host::provide(host::TESTS)?;
    }
    let privileges = Privileges::probe();
    privileges.print_left_out();
    let result = Timings::run_and_report(|timings| parts(checkout, options, &privileges, timings));
    privileges.print_left_out();
    result
}

fn parts(
    checkout: &Checkout,
    options: &Options,
    privileges: &Privileges,
    timings: &mut Timings,
) -> Result<()> {
    let has_suites = !options.suites.is_empty();
    let has_checks = !has_suites && options.repeat.is_none();
    timings.part("rocksdb", || rocksdb::provide(checkout))?;
    if has_checks {
        checks::lints(checkout, timings)?;
    }
    if has_checks && !options.quick {
        timings.part("features", || features::check_each(checkout))?;
    }
    if has_checks && options.full {
        timings.part("crates alone", || features::check_crates_alone(checkout))?;
    }
    let names_a_crate = options.suites.iter().any(|suite| suite.starts_with("etcd-"));
    let targets = if has_checks || names_a_crate { "--tests" } else { "--test=cluster" };
    let mut programs = timings.part("build", || TestProgram::build(checkout, targets))?;
    let mut jobs = Vec::new();
    if options.quick {
        let changed = changed_files(&checkout.root)?;
        programs.retain(|program| {
            let is_in_package = |file| checkout.root.join(file).starts_with(&program.directory);
            program.package != CLUSTER_TESTS && changed.lines().any(is_in_package)
        });
    } else {
        // The tests have no network from which they could fetch these.
        let mut fetch = Command::new(checkout.target.join("debug/fetch_programs"));
        fetch.envs(options.full.then_some(("ETCD_TEST_FULL", "1")));
        timings.part("etcd's programs", || subprocess::run_checked(&mut fetch))?;
        if has_checks {
            jobs = checks::jobs(checkout, privileges)?;
        }
    }
    for _ in 0..options.repeat.map_or(1, NonZeroUsize::get) {
        for program in &programs {
            jobs.extend(program.jobs(privileges, options.full)?);
        }
    }
    if has_suites {
        jobs.retain(|job| options.suites.iter().any(|suite| job.name.starts_with(suite)));
        ensure!(!jobs.is_empty(), "no test has such a name; tests/tests/main.rs lists the suites");
    }
    jobs.retain(|job| privileges.allow(&job.name));
    let load = if options.repeat.is_some() { Load::BusyLoop } else { Load::None };
    timings.part("tests", || run_jobs(checkout, jobs, load))?;
    if options.release { check_release(checkout, timings) } else { Ok(()) }
}

fn run_jobs(checkout: &Checkout, jobs: Vec<Job>, load: Load) -> Result<()> {
    let outcomes = scheduler::run(jobs, load, &checkout.target.join("test-logs"))?;
    say!("{}", report::summary(&outcomes));
    let failed = outcomes.iter().filter(|outcome| outcome.failure.is_some()).count();
    ensure!(failed == 0, "{failed} of {} tests failed", outcomes.len());
    Ok(())
}

fn check_release(checkout: &Checkout, timings: &mut Timings) -> Result<()> {
    timings.part("large models", || {
        let arguments = ["test", "--profile=trial", "--package=etcd-raft", "--lib", "model"];
        let variable = ("ETCD_TEST_LARGE_MODELS", "1".into());
        cargo::run_with(&checkout.root, &arguments, &[variable].into())
    })?;
    RELEASE_COMMANDS.into_iter().try_for_each(|command| {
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
