//! Divides the files of the repository by who reads them.

use std::path::Path;

/// Files that the same parts read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Area {
    /// What the programs are made of, and any file outside of the known directories. All parts read it.
    Product,
    /// Files of xtask and of the tests that no other area claims. All parts read them, except the build of the programs.
    Tools,
    /// The tests, examples and pages of the crates.
    CrateTests,
    /// What all tests on clusters share.
    Harness,
    /// The tests on clusters. A part reads only some of these files.
    Suites,
    /// The chart, the manifests and the files of the packages.
    Deploy,
    /// What all deployment scenarios share.
    DeployChecks,
    /// The deployment scenarios. A part reads only some of these files.
    Scenarios,
    /// The manual. A part reads only some of its pages.
    Manual,
    /// The README, and the code of commands that no other check uses.
    Other,
    /// Files that only lints and packages read.
    Notes,
}

/// The first row whose start fits gives a path its area.
const STARTS: &[(&str, Area)] = &[
    (".github/", Area::Notes),
    ("deploy/CHANGELOG.md", Area::Notes),
    ("deploy/README.md", Area::Notes),
    ("tests/README.md", Area::Notes),
    ("xtask/README.md", Area::Notes),
    ("xtask/bench/README.md", Area::Notes),
    (".ci/", Area::Other),
    (".clippy.toml", Area::Tools),
    (".deny.toml", Area::Other),
    (".rustfmt.toml", Area::Other),
    ("README.md", Area::Other),
    ("deploy/manual/", Area::Manual),
    // The harness reads the alerts.
    ("deploy/helm/monitoring/", Area::Tools),
    ("deploy/", Area::Deploy),
    ("tests/deploy/scenarios/", Area::Scenarios),
    ("tests/deploy/", Area::DeployChecks),
    ("tests/fixtures/", Area::Harness),
    ("tests/fuzz/", Area::Other),
    ("tests/scripts/", Area::Harness),
    ("tests/src/", Area::Harness),
    ("tests/tests/main.rs", Area::Harness),
    ("tests/tests/", Area::Suites),
    ("tests/tiers.yaml", Area::Harness),
    ("tests/", Area::Tools),
    // The benchmark gives the optimizer its profile, but cannot change what the programs do.
    ("xtask/bench/", Area::Other),
    ("xtask/monitoring/", Area::DeployChecks),
    ("xtask/src/cargo.rs", Area::Product),
    ("xtask/src/deploy_check", Area::DeployChecks),
    ("xtask/src/dist/pgo.rs", Area::Product),
    ("xtask/src/dist/programs.rs", Area::Product),
    ("xtask/src/figures", Area::Other),
    ("xtask/src/native_config.rs", Area::Product),
    ("xtask/src/readme_check", Area::Other),
    // A part's key has its command.
    ("xtask/src/release", Area::Other),
    ("xtask/src/rocksdb", Area::Product),
    ("xtask/src/target.rs", Area::Product),
    ("xtask/src/test_all", Area::Harness),
    ("xtask/src/tidy", Area::Other),
    ("xtask/", Area::Tools),
];

impl Area {
    pub(super) const ALL: [Area; 11] = [
        Area::Product,
        Area::Tools,
        Area::CrateTests,
        Area::Harness,
        Area::Suites,
        Area::Deploy,
        Area::DeployChecks,
        Area::Scenarios,
        Area::Manual,
        Area::Other,
        Area::Notes,
    ];

    pub(super) fn of(path: &str) -> Area {
        if let Some(path) = path.strip_prefix("crates/") {
            return if is_beside_the_code(path) { Area::CrateTests } else { Area::Product };
        }
        let row = STARTS.iter().find(|(start, _)| path.starts_with(start));
        row.map_or(Area::Product, |(_, area)| *area)
    }
}

/// Whether no build of the programs reads this path below `crates`.
fn is_beside_the_code(path: &str) -> bool {
    let inside = path.split_once('/').map_or(path, |(_, inside)| inside);
    match inside.split_once('/') {
        Some(("src", file)) => file.ends_with("_tests.rs"),
        Some((directory, _)) => ["tests", "examples"].contains(&directory),
        None => Path::new(inside).extension().is_some_and(|extension| extension == "md"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_in_doubt_is_read() {
        for (path, area) in [
            ("rust-toolchain.toml", Area::Product),
            ("Cargo.lock", Area::Product),
            (".cargo/static.toml", Area::Product),
            ("crates/a/build.rs", Area::Product),
            ("crates/a/src/tests/help.md", Area::Product),
            ("crates/a/README.md", Area::CrateTests),
            ("crates/a/src/store_tests.rs", Area::CrateTests),
            ("crates/a/tests/main.rs", Area::CrateTests),
            ("tests/new/file", Area::Tools),
            ("xtask/src/new.rs", Area::Tools),
        ] {
            assert_eq!(Area::of(path), area, "{path}");
        }
    }

    #[test]
    fn each_row_can_apply_and_each_area_is_among_all() {
        for (start, area) in STARTS {
            assert_eq!(Area::of(start), *area, "{start}");
            assert!(Area::ALL.contains(area));
        }
    }
}
