//! `cargo xtask upgrade`: rolling upgrades from the last release and rollbacks to it, under the
//! clients and checkers of the torture run.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::checkout::Checkout;
use crate::{cargo, compatibility, rocksdb, test_program};

/// Options of `upgrade`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// The server of the earlier release. By default the last release is built.
    #[arg(long, value_name = "PATH")]
    from: Option<PathBuf>,
}

/// Checks the upgrade from the given server, or from the last release.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    if let Some(path) = &options.from {
        let earlier = path.canonicalize().with_context(|| format!("finding {}", path.display()))?;
        return check(checkout, &earlier);
    }
    check(checkout, &compatibility::build_release(checkout)?)
}

/// Checks that each release installs a snapshot of the other, and that the earlier one starts on the data of this one.
/// Then upgrades a cluster and rolls it back, twice, and upgrades one in each faulty network of the sweep.
fn check(checkout: &Checkout, earlier: &Path) -> Result<()> {
    let earlier = format!("--upgrade-from={}", earlier.display());
    rocksdb::provide(checkout)?;
    cargo::build_program(&checkout.root, "etcdutl")?;
    test_program::run(checkout, "upgrade_snapshots", std::slice::from_ref(&earlier))?;
    let arguments = ["--faults=rolling-restart", "--rounds=4", &earlier].map(str::to_owned);
    test_program::run(checkout, "torture", &arguments)?;
    test_program::run(checkout, "sweep", &["--only=routine upgrade".to_owned(), earlier])
}
