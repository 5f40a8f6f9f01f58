//! Checks the builds that the tests do not make: other features, and crates without the workspace.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use crate::checkout::Checkout;
use crate::{cargo, subprocess};

const DENY_WARNINGS: [&str; 3] = ["--", "--deny", "warnings"];

/// Lints the workspace with all features of its crates off, and with all on. The other lints have
/// the default ones.
///
/// Selecting the whole workspace keeps the features of most libraries, which then need no new check.
pub(super) fn check_each(checkout: &Checkout) -> Result<()> {
    let mut tree = cargo::command(&checkout.root);
    tree.args(["tree", "--workspace", "--no-default-features", "--depth=0", "--format={p} [{f}]"]);
    let packages = subprocess::output(&mut tree)?;
    if let Some(package) = packages.lines().find(|it| it.contains(" [") && !it.ends_with(" []")) {
        anyhow::bail!("no check turns these features off, since a crate enables them: {package}");
    }
    // The fuzzer needs compiler flags that only `cargo xtask fuzz` sets.
    let all = ["--all-features", "--exclude=etcd-fuzz"];
    [&["--no-default-features"][..], &all].into_iter().try_for_each(|features| {
        let clippy = ["clippy", "--workspace", "--all-targets"];
        cargo::run(&checkout.root, &[&clippy[..], features, &DENY_WARNINGS].concat())
    })
}

/// Checks each crate as a downstream build sees it. In the workspace, a crate can rely on a feature
/// of a library that only another crate enables.
pub(super) fn check_crates_alone(checkout: &Checkout) -> Result<()> {
    let packages = cargo::workspace(&checkout.root)?.packages;
    let is_published =
        |it: &&cargo::Package| it.directory().starts_with(checkout.root.join("crates"));
    packages
        .iter()
        .filter(is_published)
        .try_for_each(|package| cargo::run(&checkout.root, &["check", "--package", &package.id]))
}

/// Fails if a dev-dependency adds a feature, since all above it would then compile twice.
pub(super) fn check_dev_dependencies(checkout: &Checkout) -> Result<()> {
    let tree = |edges| {
        let mut tree = cargo::command(&checkout.root);
        tree.args(["tree", "--workspace", "--prefix=none", "--format={p} [{f}]", "--edges", edges]);
        subprocess::output(&mut tree).map(|text| text.replace(" (*)", ""))
    };
    let (plain, with_tests) = (tree("normal,build")?, tree("normal,build,dev")?);
    let features: BTreeMap<_, _> =
        with_tests.lines().filter_map(|it| it.split_once(" [")).collect();
    for line in plain.lines() {
        let package = line.split(" [").next().unwrap_or_default();
        ensure!(
            with_tests.contains(line),
            "with tests, {package} has the features [{}; enable them in tests/Cargo.toml",
            features.get(package).unwrap_or(&"]")
        );
    }
    Ok(())
}
