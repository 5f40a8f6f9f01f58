//! `cargo xtask bench`: builds and runs the xtask-bench crate in release mode.

use std::ffi::OsString;
use std::path::Path;

use anyhow::Result;

use crate::cargo::{self, Profile};
use crate::checkout::Checkout;
use crate::server_build;

/// Builds the server and benchmarks it with the user's arguments.
pub(crate) fn run(checkout: &Checkout, arguments: &[String]) -> Result<()> {
    let server = server_build::run(checkout, Profile::Release)?;
    let arguments: Vec<OsString> = arguments.iter().map(OsString::from).collect();
    run_benchmark(checkout, &server, &arguments)
}

/// Builds the benchmark and runs it against `server`.
pub(crate) fn run_benchmark(
    checkout: &Checkout,
    server: &Path,
    arguments: &[OsString],
) -> Result<()> {
    let scratch = checkout.target.join("bench");
    let mut cargo_arguments: Vec<OsString> =
        ["run", "--release", "--quiet", "--package", "xtask-bench", "--"]
            .map(OsString::from)
            .into();
    cargo_arguments.extend([OsString::from("--server"), server.into()]);
    cargo_arguments.extend([OsString::from("--scratch"), scratch.into_os_string()]);
    cargo_arguments.extend(arguments.iter().cloned());
    cargo::run(&checkout.root, &cargo_arguments)
}
