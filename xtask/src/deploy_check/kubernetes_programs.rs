//! Fetches the programs of a Kubernetes node into the target directory. No service is installed.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::clear;
use super::subprocess::run_checked;
use crate::checkout::Checkout;
use crate::fetch;

/// Packages of conda-forge.
const HELM: &[&str] = &["kubernetes-helm=4.2.0"];
const KUBERNETES: &[&str] = &[
    "kubernetes-server=1.34.3",
    "kubernetes-node=1.34.3",
    "kubernetes-client=1.34.3",
    "coredns=1.8.4",
];
/// Packages of Debian 12.
const RUNTIME: &[&str] = &["containerd", "runc", "containernetworking-plugins"];

pub(crate) fn helm(checkout: &Checkout) -> Result<PathBuf> {
    Ok(conda(checkout, "helm", HELM)?.join("bin/helm"))
}

pub(crate) fn prometheus(checkout: &Checkout) -> Result<PathBuf> {
    Ok(debian(checkout, "prometheus", &["prometheus"])?.join("usr/bin/prometheus"))
}

/// Makes hard links of the programs in `directory/bin`, and of the network plugins in `directory/cni`.
pub(crate) fn link(checkout: &Checkout, directory: &Path) -> Result<()> {
    let kubernetes = conda(checkout, "kubernetes", KUBERNETES)?;
    let runtime = debian(checkout, "runtime", RUNTIME)?;
    for (from, to) in [
        (helm(checkout)?, "bin"),
        (kubernetes.join("bin/."), "bin"),
        (runtime.join("usr/bin/."), "bin"),
        (runtime.join("usr/lib/cni"), "cni"),
    ] {
        let mut link = Command::new("cp");
        link.args(["--recursive", "--link", "--dereference"]);
        run_checked(link.arg(from).arg(directory.join(to)))?;
    }
    Ok(())
}

/// Builds a program of `tests/go/kubernetes` without optimization, which saves more time than it costs.
pub(crate) fn build_client(checkout: &Checkout, name: &str, bin: &Path) -> Result<()> {
    let mut go = Command::new("go");
    go.current_dir(checkout.root.join("tests/go/kubernetes")).env("CGO_ENABLED", "0");
    go.args(["build", "-buildvcs=false", "-gcflags=all=-N -l -dwarf=false", "-o"]);
    run_checked(go.arg(bin).arg(format!("./{name}")))
}

fn debian(checkout: &Checkout, name: &str, packages: &[&str]) -> Result<PathBuf> {
    fetch::once(prefix(checkout, name), packages, |prefix| {
        clear(prefix)?;
        packages.iter().try_for_each(|package| {
            run_checked(
                Command::new("sh")
                    .args(["-ec", xtask_launcher::UNPACK_DEBIAN, "sh", package])
                    .current_dir(prefix),
            )
        })
    })
}

fn conda(checkout: &Checkout, name: &str, packages: &[&str]) -> Result<PathBuf> {
    fetch::conda(prefix(checkout, name), packages)
}

/// Returns the directory for the packages with this name.
pub(super) fn prefix(checkout: &Checkout, name: &str) -> PathBuf {
    checkout.target.join("deploy-check/node").join(name)
}
