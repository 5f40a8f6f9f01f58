//! Fetches the programs of a Kubernetes node into the target directory. No service is installed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::clear;
use super::subprocess::run_checked;
use crate::checkout::Checkout;
use crate::left_out::Unable;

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

/// Builds it without optimization, which saves more time than it costs.
pub(crate) fn build_envtest_check(checkout: &Checkout, bin: &Path) -> Result<()> {
    let mut go = Command::new("go");
    go.current_dir(checkout.root.join("tests/go/kubernetes")).env("CGO_ENABLED", "0");
    go.args(["build", "-buildvcs=false", "-gcflags=all=-N -l -dwarf=false", "-o"]);
    run_checked(go.arg(bin).arg("./envtest-check"))
}

fn debian(checkout: &Checkout, name: &str, packages: &[&str]) -> Result<PathBuf> {
    fetch_once(checkout, name, packages, |prefix| {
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
    fetch_once(checkout, name, packages, |prefix| {
        run_checked(Command::new("micromamba").arg("--version"))
            .context(Unable("Kubernetes and Helm need micromamba"))?;
        let mut create = Command::new("micromamba");
        create.args(["create", "--yes", "--channel=conda-forge", "--prefix"]).arg(prefix);
        run_checked(create.args(packages))
    })
}

/// Returns a directory that `fetch` has filled. It does so again if `packages` change.
pub(super) fn fetch_once(
    checkout: &Checkout,
    name: &str,
    packages: &[&str],
    fetch: impl FnOnce(&Path) -> Result<()>,
) -> Result<PathBuf> {
    let parent = checkout.target.join("deploy-check/node");
    fs::create_dir_all(&parent)?;
    let prefix = parent.join(name);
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
