//! Makes the root file system of a fresh Debian.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::subprocess::run_checked;

const SUITE: &str = "bookworm";

/// Which Debian to install, and from where.
#[derive(clap::Args)]
pub(crate) struct Debootstrap {
    /// The Debian release.
    #[arg(long, default_value = SUITE)]
    suite: String,
    /// The Debian mirror, instead of debootstrap's default.
    #[arg(long, value_name = "URL")]
    mirror: Option<String>,
}

impl Debootstrap {
    /// This release, from the default mirror.
    pub(crate) fn of(suite: &str) -> Debootstrap {
        Debootstrap { suite: suite.to_owned(), mirror: None }
    }

    /// Installs the minimal system and these packages into `root`.
    pub(crate) fn install(&self, root: &Path, packages: &[&str]) -> Result<()> {
        // In a namespace of its own, an interrupted run leaves nothing mounted.
        let mut command = Command::new("unshare");
        command.args(["--mount", "debootstrap", "--variant=minbase"]);
        command.arg(format!("--include={}", packages.join(",")));
        run_checked(command.arg(&self.suite).arg(root).args(&self.mirror))
    }
}
