//! `cargo xtask profile`: profiles the leader's CPU usage under one load.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::Result;

use crate::cargo::Profile;
use crate::checkout::Checkout;
use crate::{bench, server_build};

/// Options of `profile`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// A load as `cargo xtask bench` names it, such as "put" or "get, serializable".
    load: String,
    /// Seconds that the load runs; perf records the middle 80%.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// A prebuilt server.
    #[arg(long, hide = true)]
    server: Option<PathBuf>,
}

/// Builds the server, runs the load under perf, and prints where the profile is.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    let server = match &options.server {
        Some(server) => std::path::absolute(server)?,
        None => server_build::run(checkout, Profile::Release)?,
    };
    let directory = checkout.target.join("profile");
    let seconds = options.seconds.to_string();
    let arguments = ["--runs", "1", "--load", &options.load, "--duration", &seconds, "--profile"];
    let mut arguments: Vec<OsString> = arguments.map(OsString::from).into();
    arguments.push(directory.clone().into_os_string());
    bench::run_benchmark(checkout, Some(&server), &arguments, &BTreeMap::new())?;
    say!("A flame graph (.svg) and lists of functions (.txt) are in {}", directory.display());
    Ok(())
}
