//! `cargo xtask suites`: runs the tests of Kubernetes, of etcd and of two clients against this server.
//!
//! The suites are pinned by version and checksum, and are fetched into the target directory. Most use
//! fixed ports, so each runs in its own network namespace.

mod network;
mod server;
mod go;
mod python;
mod rust;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::cargo::Profile;
use crate::checkout::Checkout;
use crate::server_build;

/// Options of `suites`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Test this server instead. A failure with a real etcd is the suite's own fault.
    #[arg(long)]
    server: Option<PathBuf>,
    /// Run only these suites.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Suite>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Suite {
    /// The storage tests of Kubernetes' API server.
    Kubernetes,
    /// The same in a keyspace, alone and beside a busy neighbour.
    Keyspace,
    /// etcd's robustness suite.
    Robustness,
    /// The tests of the crate etcd-client.
    Rust,
    /// The tests of the package etcd3.
    Python,
}

/// The paths that all suites share.
pub(crate) struct RunContext {
    /// The root of the checkout.
    pub(crate) root: PathBuf,
    /// The server's executable.
    pub(crate) server: PathBuf,
    /// Where the suites and their servers' data are kept.
    pub(crate) work_directory: PathBuf,
}

/// Fetches and runs the suites. It skips tests that also fail with a real etcd, or on a documented difference.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    ensure!(rustix::process::geteuid().is_root(), "the suites need root, for network namespaces");
    let server = match &options.server {
        Some(server) => {
            server.canonicalize().with_context(|| format!("looking for {}", server.display()))?
        }
        None => server_build::run(checkout, Profile::Dev)?,
    };
    let work_directory = checkout.target.join("suites");
    std::fs::create_dir_all(&work_directory)
        .with_context(|| format!("creating {}", work_directory.display()))?;
    let context = RunContext { root: checkout.root.clone(), server, work_directory };
    let mut failures = Vec::new();
    for (suite, run) in [
        (Suite::Kubernetes, go::kubernetes as fn(&RunContext) -> Result<()>),
        (Suite::Keyspace, go::keyspace),
        (Suite::Robustness, go::robustness),
        (Suite::Rust, rust::run),
        (Suite::Python, python::run),
    ] {
        if (options.only.is_empty() || options.only.contains(&suite))
            && let Err(error) = run(&context)
        {
            say!("{suite:?}: {error:#}");
            failures.push(format!("{suite:?}"));
        }
    }
    if !failures.is_empty() {
        bail!("these suites failed: {}", failures.join(", "));
    }
    Ok(())
}

/// Runs a command with inherited output. Fails unless it exits successfully.
fn run_checked(command: &mut Command) -> Result<()> {
    let status = command.status().with_context(|| format!("running {command:?}"))?;
    if !status.success() {
        bail!("{} failed: {status}", Path::new(command.get_program()).display());
    }
    Ok(())
}
