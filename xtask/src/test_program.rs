//! `cargo xtask parity`, `simulate`, `sweep` and `torture`: build the server, and run the binary of
//! etcd-tests with that name. `torture` also runs the simulation of etcd-raft.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};

use crate::cargo::{self, Profile};
use crate::checkout::Checkout;
use crate::{rocksdb, server_build};

/// Selects a release build of the server.
const RELEASE: &str = "--release";

/// Migrates data between etcd and this server, which needs etcdutl.
const MIGRATE: &str = "--migrate";

/// Tells etcd-tests which server to run.
const SERVER: &str = "ETCD_SERVER";

/// Runs only the simulation.
const SIMULATION: &str = "--simulation";

/// The number of new seeds for the simulation.
const ROUNDS: &str = "ETCD_TEST_ROUNDS";

/// Runs the simulation with new seeds, and then real processes. Arguments for one of them leave
/// out the other.
pub(crate) fn torture(checkout: &Checkout, arguments: &[String]) -> Result<()> {
    let has = |flag| arguments.iter().any(|argument| argument == flag);
    if arguments.iter().all(|argument| argument == RELEASE || argument == SIMULATION) {
        rocksdb::provide(checkout)?;
        let mut test = vec!["test", "--workspace", "--test", "simulation"];
        test.extend(has(RELEASE).then_some(RELEASE));
        test.extend(["--", "random_faults", "a_write_that_a_majority_has", "--nocapture"]);
        let rounds = std::env::var_os(ROUNDS).unwrap_or_else(|| "10".into());
        cargo::run_with(&checkout.root, &test, &BTreeMap::from([(ROUNDS, rounds)]))?;
    } else {
        ensure!(!has(SIMULATION), "{SIMULATION} can be combined only with {RELEASE}");
    }
    if has(SIMULATION) { Ok(()) } else { run(checkout, "torture", arguments) }
}

/// Builds both programs and runs the binary `name` with the user's arguments. Without `--release`, a server in
/// `ETCD_SERVER` takes the place of the built one.
pub(crate) fn run(checkout: &Checkout, name: &str, arguments: &[String]) -> Result<()> {
    let is_release = arguments.iter().any(|argument| argument == RELEASE);
    let profile = if is_release { Profile::Release } else { Profile::Dev };
    // The faults of torture and of the simulation include what an operator does with the tools.
    let needs_tools =
        matches!(name, "torture" | "simulate") || arguments.iter().any(|it| it == MIGRATE);
    let server = match std::env::var_os(SERVER) {
        Some(server) if !is_release => {
            rocksdb::provide(checkout)?;
            say!("Testing {}, which {SERVER} names", server.display());
            if needs_tools {
                // They are used unless others lie beside that server.
                cargo::build(&checkout.root, Profile::Dev, &["etcdctl", "etcdutl"])?;
            }
            std::path::absolute(server)?
        }
        _ if needs_tools => server_build::with_tools(checkout, profile)?,
        _ => server_build::run(checkout, profile)?,
    };
    let mut program = cargo::build_program(&checkout.root, name)?;
    program.args(arguments.iter().filter(|argument| *argument != RELEASE));
    let status = program.env(SERVER, server).status()?;
    ensure!(status.success(), "{name} failed: {status}");
    Ok(())
}
