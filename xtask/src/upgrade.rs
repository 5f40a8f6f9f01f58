//! `cargo xtask upgrade`: rolling upgrades from an earlier release and rollbacks to it, under the
//! clients and checkers of the torture run.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::checkout::Checkout;
use crate::{cargo, compatibility, host, rocksdb, test_program};

/// Options of `upgrade`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The server of the earlier release. By default the first release is built.
    #[arg(long, value_name = "PATH")]
    from: Option<PathBuf>,
}

/// Checks that each release installs a snapshot of the other, and that the earlier one opens decompressed files.
/// Then upgrades a cluster and rolls it back, twice.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    host::provide(host::BUILD)?;
    let earlier = match &options.from {
        Some(path) => path.canonicalize().with_context(|| format!("finding {}", path.display()))?,
        None => compatibility::build_first_release(checkout)?,
    };
    let earlier = format!("--upgrade-from={}", earlier.display());
    rocksdb::provide(checkout)?;
    cargo::run(&checkout.root, &["build", "--package", "etcdutl"])?;
    test_program::run(checkout, "upgrade_snapshots", std::slice::from_ref(&earlier))?;
    let arguments = ["--faults=rolling-restart", "--rounds=4", &earlier].map(str::to_owned);
    test_program::run(checkout, "torture", &arguments)
}
