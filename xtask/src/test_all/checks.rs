//! The checks beside the tests: lints, generated files, documentation and deployments.

use std::process::Command;

use anyhow::Result;

use super::features;
use super::job::Job;
use crate::checkout::Checkout;
use crate::timings::Timings;
use crate::{cargo, subprocess, tidy};

/// Runs the checks that need no built program, the quickest first.
pub(super) fn lints(checkout: &Checkout, timings: &mut Timings) -> Result<()> {
    let root = &checkout.root;
    timings.part("format", || cargo::run(root, &["fmt", "--all", "--check"]))?;
    timings.part("tidy", || tidy::run(checkout))?;
    timings.part("dependencies", || {
        cargo::check_lock(root)?;
        features::check_dev_dependencies(checkout)
    })?;
    timings.part("clippy", || {
        cargo::run(root, &["clippy", "--workspace", "--all-targets", "--", "--deny", "warnings"])
    })
}

/// Returns the checks that run beside the tests of the extended tier.
pub(super) fn jobs(checkout: &Checkout) -> Vec<Job> {
    let programs = checkout.target.join("debug");
    let xtask = |name, arguments: &[&str]| {
        let mut command = Command::new(programs.join("xtask"));
        command.args(arguments).arg("--server").arg(programs.join("etcd-server"));
        Job::check(name, command)
    };
    let cargo = |name, arguments: &[&str]| {
        let mut command = cargo::command(&checkout.root);
        command.args(arguments).env("RUSTDOCFLAGS", "--deny=warnings");
        Job::check(name, command)
    };
    let mut proto = Command::new(programs.join("xtask-codegen"));
    proto.arg("--check").env("CARGO_MANIFEST_DIR", checkout.root.join("xtask/codegen"));
    let mut jobs = vec![
        cargo("doctests", &["test", "--workspace", "--doc", "--no-fail-fast"]),
        xtask("manual-check", &["manual-check"]),
        // Building an image would compile everything again.
        xtask("pods", &["deploy-check", "--without-image", "--control-plane", "--scenario=pods"]),
        xtask("deploy-check", &["deploy-check", "--without-image"]),
        xtask("codegen", &["codegen", "--check"]),
        Job::check("generated code", proto),
        cargo("rustdoc", &["doc", "--workspace", "--no-deps", "--lib", "--keep-going"]),
    ];
    jobs.extend(deny(checkout));
    jobs.extend(linter(checkout, "actionlint").map(|command| Job::check("actionlint", command)));
    jobs
}

fn deny(checkout: &Checkout) -> Option<Job> {
    let mut check = linter(checkout, "cargo-deny")?;
    check.args(["check", "licenses", "bans", "sources"]);
    match subprocess::run_checked(linter(checkout, "cargo-deny")?.args(["fetch", "db"])) {
        Ok(()) => _ = check.arg("advisories"),
        Err(_) => say!("Left out: security advisories, since their database cannot be fetched"),
    }
    Some(Job::check("cargo-deny", check))
}

/// Finds a linter on the search path, or else installs conda-forge's into the target directory.
fn linter(checkout: &Checkout, name: &str) -> Option<Command> {
    let prefix = checkout.target.join("linters").join(name);
    let find = || {
        let runs = |program: &_| subprocess::run_checked(Command::new(program).arg("--version"));
        [name.into(), prefix.join("bin").join(name)].into_iter().find(|it| runs(it).is_ok())
    };
    let install = || {
        let mut install = Command::new("micromamba");
        install.args(["create", "--yes", "--channel=conda-forge", name, "--prefix"]).arg(&prefix);
        subprocess::run_checked(&mut install).ok().and_then(|()| find())
    };
    let Some(program) = find().or_else(install) else {
        say!("Left out: {name}. Install it, or micromamba, which fetches it");
        return None;
    };
    let mut command = Command::new(program);
    command.current_dir(&checkout.root);
    Some(command)
}
