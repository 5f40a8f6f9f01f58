//! Provides what the scenarios need to boot hosts: a Debian with systemd and its own etcd, and this project's package.

use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::kubernetes_programs::fetch_once;
use super::subprocess::run_checked;
use crate::checkout::Checkout;
use crate::debootstrap::Debootstrap;
use crate::dist::debian;
use crate::left_out;

const PACKAGES: &[&str] = &["systemd", "etcd-server", "etcd-client"];

/// Puts `debian` and a package of `programs` into the scenarios' `directory`. Returns `false`, and says why, if this
/// machine cannot boot a host.
pub(super) fn provide(checkout: &Checkout, programs: &Path, directory: &Path) -> Result<bool> {
    let probe = directory.join("scripts/host_probe.sh");
    if let Err(reason) = run_checked(Command::new("bash").arg(probe)) {
        left_out::note(&format!(
            "the procedures for hosts. This machine cannot boot one with systemd: {reason}"
        ))?;
        return Ok(false);
    }
    let install = |root: &Path| Debootstrap::default().install(root, PACKAGES);
    let root = fetch_once(checkout, "debian", PACKAGES, install)?;
    // The hosts write only to overlays.
    run_checked(Command::new("cp").args(["--archive", "--link"]).arg(root).arg(directory))?;
    debian::test_package(
        &checkout.root.join("deploy"),
        programs,
        &directory.join("etcd-rust_0.deb"),
    )?;
    Ok(true)
}
