//! The paths of the checkout, its target directory, and the machine's cache.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// One checkout of the project.
pub(crate) struct Checkout {
    /// The directory of the root manifest.
    pub(crate) root: PathBuf,
    /// Cargo's target directory, wherever `CARGO_TARGET_DIR` or a configuration puts it.
    pub(crate) target: PathBuf,
    /// Holds artifacts that are built once per machine and shared by all checkouts.
    pub(crate) cache: PathBuf,
}

impl Checkout {
    /// The checkout that this command was started from.
    pub(crate) fn find() -> Result<Checkout> {
        // Prefers the variable that `cargo run` sets. The compile-time path may belong to another
        // checkout when several share a target directory.
        let manifest = std::env::var_os("CARGO_MANIFEST_DIR")
            .unwrap_or_else(|| OsString::from(env!("CARGO_MANIFEST_DIR")));
        let root =
            Path::new(&manifest).parent().context("xtask's directory has no parent")?.to_path_buf();
        let target = crate::cargo::target_directory(&root)?;
        let cache = xtask_launcher::cache::directory()?;
        Ok(Checkout { root, target, cache })
    }

    /// Returns the directory of the cluster that `cluster-up` starts.
    pub(crate) fn cluster(&self) -> PathBuf {
        self.target.join("cluster")
    }
}
