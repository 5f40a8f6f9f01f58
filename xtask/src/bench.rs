//! `cargo xtask bench`: builds and runs the xtask-bench crate in release mode.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;

use anyhow::Result;

use crate::cargo::{self, Profile};
use crate::checkout::Checkout;
use crate::server_build;

const SERVER: &str = "--server";

/// Builds the server and benchmarks it with the user's arguments.
pub(crate) fn run(checkout: &Checkout, arguments: &[String]) -> Result<()> {
    if arguments.iter().any(|word| ["--help", "-h"].contains(&word.as_str())) {
        // The launcher has installed nothing that the server's build needs.
        let mut benchmark = cargo::build_program(&checkout.root, "xtask-bench")?;
        return Err(benchmark.args(arguments).exec().into());
    }
    let has_server = arguments.iter().any(|word| word.split('=').next() == Some(SERVER));
    let server =
        (!has_server).then(|| server_build::run(checkout, Profile::Release)).transpose()?;
    let arguments: Vec<OsString> = arguments.iter().map(OsString::from).collect();
    run_benchmark(checkout, server.as_deref(), &arguments, &BTreeMap::new())
}

/// Builds the benchmark and runs it against `server`, or the one in `arguments`. It inherits `environment`.
pub(crate) fn run_benchmark(
    checkout: &Checkout,
    server: Option<&Path>,
    arguments: &[OsString],
    environment: &BTreeMap<&str, OsString>,
) -> Result<()> {
    let scratch = checkout.target.join("bench");
    let mut cargo_arguments: Vec<OsString> =
        ["run", "--release", "--quiet", "--package", "xtask-bench", "--"]
            .map(OsString::from)
            .into();
    if let Some(server) = server {
        cargo_arguments.extend([OsString::from(SERVER), server.into()]);
    }
    cargo_arguments.extend([OsString::from("--scratch"), scratch.into_os_string()]);
    cargo_arguments.extend(arguments.iter().cloned());
    cargo::run_with(&checkout.root, &cargo_arguments, environment)
}
