//! The parts of a release, and those that it leaves to the nights.

use super::part::Part;

macro_rules! parts {
    ($($name:literal => $line:expr,)*) => { &[$(Part { name: $name, line: $line }),*] };
}

/// Without `--without-image`, a container engine would build other programs.
macro_rules! scenario {
    ($name:literal) => {
        concat!(
            "cargo xtask deploy-check --control-plane --without-image --server=$SERVER --scenario=",
            $name
        )
    };
}

/// These fill the processors, or compare times, so they run one after the other. The first two also build and fetch
/// what later parts share.
pub(super) const ALONE: &[Part] = parts![
    "base-tier" => "cargo xtask test --server=$SERVER",
    "clients" => "cargo xtask test --server=$SERVER clients::",
    "parity" => "ETCD_SERVER=$SERVER cargo xtask parity",
    "torture" => "ETCD_SERVER=$SERVER cargo xtask torture --rounds=1",
    "upgrade" => "ETCD_SERVER=$SERVER cargo xtask upgrade",
    "kubernetes" => "cargo xtask suites --server=$SERVER --only=kubernetes",
    "robustness" => "ETCD_TEST_ROUNDS=1 cargo xtask suites --server=$SERVER --only=robustness",
    "client-suites" => "cargo xtask suites --server=$SERVER --only=rust,python",
    // A Kubernetes node has a higher CPU weight, so it would starve the ten API servers of this scenario.
    "keyspaces" => scenario!("keyspaces"),
];

/// These mostly wait, so they run side by side. The long ones start early.
pub(super) const WAITING: &[Part] = parts![
    "helm" => scenario!("helm"),
    "kubeadm_move" => scenario!("kubeadm_move"),
    "procedures" => scenario!("procedures"),
    "undo" => scenario!("undo"),
    "packages" => "cargo xtask dist-check",
    "debian_move" => scenario!("debian_move"),
];
pub(super) const WAITING_AT_ONCE: usize = 3;

/// What `cargo xtask test --full` and [`SIMULATION`] add each night.
pub(super) const EACH_NIGHT: &str = "the slower tests, those that preload a library, \
    jumps of the clock, an hour of the simulation, full rounds, the sweeps of hosts and routines, the crates' compatibility, \
    and the advisories";

/// This runs first in each night, on a release build. The `dev` build spends half of its time in the thread of
/// Raft, with the assertions of openraft, which the fixed seeds and the simulation of Raft have.
pub(super) const SIMULATION: &[Part] =
    parts!["simulation" => "cargo xtask simulate --release --minutes=60 --failures=10",];

/// One of these lists runs each night, on the `dev` build.
pub(super) const NIGHTS: [&[Part]; 4] = [
    parts!["all-scenarios" => "cargo xtask deploy-check --control-plane --without-image",],
    parts![
        "endurance" => "ETCD_TEST_ROUNDS=60 cargo xtask deploy-check --control-plane --without-image --scenario=endurance",
    ],
    parts![
        "slow-sweep" => "cargo xtask sweep --only=slow:",
        "large-models" => "ETCD_TEST_LARGE_MODELS=1 cargo test --profile=trial --package=etcd-raft --lib model",
    ],
    parts![
        "readme-12" => "cargo xtask readme-check --suite=bookworm",
        "readme-13" => "cargo xtask readme-check --suite=trixie",
    ],
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use clap::Parser;

    use super::*;
    use crate::release::part::SERVER;

    fn all() -> impl Iterator<Item = &'static Part> {
        [ALONE, WAITING, SIMULATION].into_iter().chain(NIGHTS).flatten()
    }

    #[test]
    fn each_command_of_xtask_parses_and_each_scenario_exists() {
        for part in all().filter(|part| part.name != "large-models") {
            let words = part.words(Some(Path::new("/a b/etcd-server")));
            let words = Vec::from_iter(words.iter().skip_while(|word| word.contains('=')));
            assert_eq!(words[..2], ["cargo", "xtask"]);
            if let Err(error) = crate::Arguments::try_parse_from(&words[1..]) {
                panic!("{}: {error}", part.line);
            }
            for name in words.iter().filter_map(|word| word.strip_prefix("--scenario=")) {
                assert!(Path::new(&format!("../tests/deploy/scenarios/{name}.sh")).is_file());
            }
        }
    }

    #[test]
    fn each_part_has_a_log_of_its_own() {
        assert_eq!(BTreeSet::from_iter(all().map(|part| part.name)).len(), all().count());
    }

    #[test]
    fn each_part_of_a_release_takes_the_packages_and_no_night_does() {
        for part in ALONE.iter().chain(WAITING) {
            assert!(
                part.line.contains(SERVER) || part.line.ends_with("dist-check"),
                "{}",
                part.name
            );
        }
        assert!(NIGHTS.into_iter().flatten().all(|part| !part.line.contains(SERVER)));
    }

    /// Cargo also succeeds if no test has that name.
    #[test]
    fn the_large_models_exist() {
        let text = std::fs::read_to_string("../crates/etcd-raft/src/recovery/model_tests.rs");
        assert!(text.unwrap().contains(r#""ETCD_TEST_LARGE_MODELS""#));
    }
}
