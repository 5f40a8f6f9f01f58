//! Provides what the scenarios need to boot hosts: Debian 12 and 13 with systemd and their own etcd, and this project's package.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::kubernetes_programs::prefix;
use super::subprocess::run_checked;
use crate::checkout::Checkout;
use crate::debootstrap::Debootstrap;
use crate::dist::debian;
use crate::{fetch, left_out};

const PACKAGES: &[&str] = &["systemd", "etcd-server", "etcd-client"];
/// The names of the roots, and their suites.
const ROOTS: [(&str, &str); 2] = [("debian-12", "bookworm"), ("debian-13", "trixie")];

/// Puts the roots and a package of `programs` into the scenarios' `directory`. Returns `false`, and says why, if this
/// machine cannot boot a host.
pub(super) fn provide(checkout: &Checkout, programs: &Path, directory: &Path) -> Result<bool> {
    let probe = directory.join("scripts/host_probe.sh");
    if let Err(reason) = run_checked(Command::new("bash").arg(probe)) {
        left_out::note(&format!(
            "the procedures for hosts. This machine cannot boot one with systemd: {reason}"
        ))?;
        return Ok(false);
    }
    for (name, suite) in ROOTS {
        let install = |root: &Path| Debootstrap::of(suite).install(root, PACKAGES);
        let root = fetch::once(prefix(checkout, name), PACKAGES, install)?;
        // The hosts write only to overlays.
        run_checked(Command::new("cp").args(["--archive", "--link"]).arg(root).arg(directory))?;
    }
    debian::test_package(
        &checkout.root.join("deploy"),
        programs,
        &directory.join("etcd-rust_0.deb"),
    )?;
    Ok(true)
}
