//! Fetches pinned packages into a directory, once. No service is installed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::left_out::Unable;
use crate::subprocess::run_checked;

/// Returns `prefix` once `fetch` has filled it. It does so again if `packages` change.
pub(crate) fn once(
    prefix: PathBuf,
    packages: &[&str],
    fetch: impl FnOnce(&Path) -> Result<()>,
) -> Result<PathBuf> {
    prefix.parent().map_or(Ok(()), fs::create_dir_all)?;
    let lock = fs::File::create(prefix.with_extension("lock"))?;
    lock.lock()?;
    let marker = prefix.join("fetched");
    let wanted = packages.join(", ");
    if !fs::read_to_string(&marker).is_ok_and(|fetched| fetched == wanted) {
        say!("Fetching {wanted}");
        if prefix.exists() {
            fs::remove_dir_all(&prefix)?;
        }
        fetch(&prefix)?;
        fs::write(marker, wanted)?;
    }
    Ok(prefix)
}

/// Installs packages of conda-forge. Without micromamba, the error is [`Unable`].
pub(crate) fn conda(prefix: PathBuf, packages: &[&str]) -> Result<PathBuf> {
    once(prefix, packages, |prefix| {
        run_checked(Command::new("micromamba").arg("--version"))
            .context(Unable("packages of conda-forge need micromamba"))?;
        let mut create = Command::new("micromamba");
        create.args(["create", "--yes", "--channel=conda-forge", "--prefix"]).arg(prefix);
        run_checked(create.args(packages))
    })
}
