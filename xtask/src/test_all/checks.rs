//! The checks beside the tests: lints, generated files, documentation and deployments.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::features;
use super::job::Job;
use crate::checkout::Checkout;
use crate::timings::Timings;
use crate::{cargo, left_out, subprocess, tidy};

/// A check's name and its work.
type Check<T> = (&'static str, fn(&Checkout) -> Result<T>);

/// The checks that run before the tests, the quickest first.
const LINTS: [Check<()>; 4] = [
    ("format", |checkout| cargo::run(&checkout.root, &["fmt", "--all", "--check"])),
    ("tidy", tidy::run),
    ("dependencies", |checkout| {
        cargo::check_lock(&checkout.root)?;
        features::check_dev_dependencies(checkout)
    }),
    ("clippy", |checkout| {
        let clippy = ["clippy", "--workspace", "--all-targets", "--", "--deny", "warnings"];
        cargo::run(&checkout.root, &clippy)
    }),
];
/// The checks of the sources that run beside the tests. One that this machine lacks has no command.
const BESIDE_TESTS: [Check<Option<Command>>; 9] = [
    ("actionlint", |checkout| linter(checkout, "actionlint")),
    ("shellcheck", shellcheck),
    ("manual", manual),
    ("cargo-deny", |checkout| deny(checkout, &["licenses", "bans", "sources"])),
    ("advisories", advisories),
    ("clang-tidy", clang_tidy),
    ("drivers", drivers),
    ("rustdoc", |checkout| {
        Ok(Some(rustdoc(checkout, &["doc", "--workspace", "--no-deps", "--lib", "--keep-going"])))
    }),
    ("doctests", |checkout| {
        Ok(Some(rustdoc(checkout, &["test", "--workspace", "--doc", "--no-fail-fast"])))
    }),
];
/// The checks that the full tier adds. They compile the workspace again.
const BUILDS: [Check<()>; 2] =
    [("features", features::check_each), ("crates-alone", features::check_crates_alone)];

/// Returns the names of all checks that need no built program, the quickest first.
pub(super) fn names() -> Vec<&'static str> {
    [&LINTS.map(|it| it.0)[..], &BESIDE_TESTS.map(|it| it.0), &BUILDS.map(|it| it.0)].concat()
}

/// Runs one of the checks of [`names`].
pub(super) fn run_one(checkout: &Checkout, name: &str) -> Result<()> {
    if let Some((_, run)) = LINTS.iter().chain(&BUILDS).find(|check| check.0 == name) {
        return run(checkout);
    }
    let (_, command) = BESIDE_TESTS.iter().find(|it| it.0 == name).context("no such check")?;
    let mut command =
        command(checkout)?.context(left_out::Unable("this machine cannot run that check"))?;
    let status = command.status().with_context(|| format!("starting {name}"))?;
    ensure!(status.success(), "{name} failed: {status}");
    Ok(())
}

pub(super) fn lints(checkout: &Checkout, timings: &mut Timings) -> Result<()> {
    LINTS.iter().try_for_each(|(name, run)| timings.part(name, || run(checkout)))
}

pub(super) fn builds(checkout: &Checkout, timings: &mut Timings) -> Result<()> {
    BUILDS.iter().try_for_each(|(name, run)| timings.part(name, || run(checkout)))
}

/// Returns the checks that run beside the tests of the extended tier, the slowest first.
pub(super) fn jobs(checkout: &Checkout) -> Result<Vec<Job>> {
    let mut jobs = of_programs(checkout);
    for (name, command) in BESIDE_TESTS.iter().rev() {
        jobs.extend(command(checkout)?.map(|command| Job::check(name, command)));
    }
    Ok(jobs)
}

/// Returns the checks that run the built programs.
pub(super) fn of_programs(checkout: &Checkout) -> Vec<Job> {
    let programs = checkout.target.join("debug");
    let xtask = |name, arguments: &[&str]| {
        let mut command = Command::new(programs.join("xtask"));
        command.args(arguments).arg("--server").arg(programs.join("etcd-server"));
        Job::check(name, command)
    };
    let mut proto = Command::new(programs.join("xtask-codegen"));
    proto.arg("--check").env("CARGO_MANIFEST_DIR", checkout.root.join("xtask/codegen"));
    vec![
        xtask("manual-check", &["manual-check"]),
        // Building an image would compile everything again.
        xtask("pods", &["deploy-check", "--without-image", "--control-plane", "--scenario=pods"]),
        xtask("deploy-check", &["deploy-check", "--without-image"]),
        xtask("codegen", &["codegen", "--check"]),
        Job::check("generated code", proto),
    ]
}

fn rustdoc(checkout: &Checkout, arguments: &[&str]) -> Command {
    let mut command = cargo::command(&checkout.root);
    command.args(arguments).env("RUSTDOCFLAGS", "--deny=warnings");
    command
}

fn deny(checkout: &Checkout, checks: &[&str]) -> Result<Option<Command>> {
    let Some(mut deny) = linter(checkout, "cargo-deny")? else { return Ok(None) };
    deny.arg("check").args(checks);
    Ok(Some(deny))
}

fn advisories(checkout: &Checkout) -> Result<Option<Command>> {
    let Some(mut fetch) = linter(checkout, "cargo-deny")? else { return Ok(None) };
    if subprocess::run_checked(fetch.args(["fetch", "db"])).is_err() {
        left_out::note("security advisories, since their database cannot be fetched")?;
        return Ok(None);
    }
    deny(checkout, &["advisories"])
}

/// Builds the manual's site, and checks its links and those of the packages' pages.
fn manual(checkout: &Checkout) -> Result<Option<Command>> {
    let mut xtask = Command::new(checkout.target.join("debug/xtask"));
    xtask.arg("manual");
    Ok(Some(xtask))
}

/// Lints the shell files that name their shell in a directive.
fn shellcheck(checkout: &Checkout) -> Result<Option<Command>> {
    let Some(mut lint) = linter(checkout, "shellcheck")? else { return Ok(None) };
    let mut search = Command::new("git");
    search.current_dir(&checkout.root);
    search.args(["grep", "--untracked", "--files-with-matches", "^# shellcheck shell="]);
    lint.args(subprocess::output(&mut search)?.lines());
    Ok(Some(lint))
}

/// Lints the simulation's library. The package `clang-22` has the compiler's own headers.
fn clang_tidy(checkout: &Checkout) -> Result<Option<Command>> {
    if !cfg!(target_arch = "x86_64") {
        left_out::note("clang-tidy, since the simulation's library is for x86-64")?;
        return Ok(None);
    }
    let packages = ["clang-tools=22", "clang-22"];
    let Some(mut lint) = linter_from(checkout, "clang-tidy-22", &packages)? else {
        return Ok(None);
    };
    let mut list = Command::new("git");
    list.current_dir(&checkout.root);
    list.args(["ls-files", "--cached", "--others", "--exclude-standard", "tests/simulation/*.c"]);
    // The last argument says that there is no compilation database.
    lint.arg("--quiet").args(subprocess::output(&mut list)?.lines()).arg("--");
    Ok(Some(lint))
}

/// Runs the linters and type checkers of the programs that drive client libraries in other languages.
fn drivers(checkout: &Checkout) -> Result<Option<Command>> {
    let has_micromamba = subprocess::run_checked(Command::new("micromamba").arg("--version"));
    if has_micromamba.is_err() || !cfg!(target_arch = "x86_64") {
        left_out::note("the linters of tests/clients. They need micromamba on x86-64")?;
        return Ok(None);
    }
    let mut lint = Command::new("bash");
    lint.arg(checkout.root.join("tests/clients/drivers.sh"));
    lint.arg(checkout.target.join("clients")).arg("lint");
    lint.env("PATH", xtask_launcher::go::search_path()?);
    Ok(Some(lint))
}

/// Finds a linter on the search path, or else installs conda-forge's into the target directory.
fn linter(checkout: &Checkout, name: &str) -> Result<Option<Command>> {
    linter_from(checkout, name, &[name])
}

/// The same for a linter whose packages have other names.
fn linter_from(checkout: &Checkout, name: &str, packages: &[&str]) -> Result<Option<Command>> {
    let prefix = checkout.target.join("linters").join(name);
    let find = || {
        let runs = |program: &_| subprocess::run_checked(Command::new(program).arg("--version"));
        [name.into(), prefix.join("bin").join(name)].into_iter().find(|it| runs(it).is_ok())
    };
    let install = || {
        let mut install = Command::new("micromamba");
        install.args(["create", "--yes", "--channel=conda-forge", "--prefix"]).arg(&prefix);
        install.args(packages);
        subprocess::run_checked(&mut install).ok().and_then(|()| find())
    };
    let Some(program) = find().or_else(install) else {
        left_out::note(&format!("{name}. Install it, or micromamba, which fetches it"))?;
        return Ok(None);
    };
    let mut command = Command::new(program);
    command.current_dir(&checkout.root);
    Ok(Some(command))
}
