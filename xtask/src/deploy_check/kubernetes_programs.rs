//! Builds Kubernetes' programs, Helm and the kubelet's stand-in from `tests/go/kubernetes`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::Options;
use super::subprocess::{output, run_checked};
use crate::checkout::Checkout;

pub(crate) const HELM: &str = "helm.sh/helm/v4/cmd/helm";
/// The Go packages of all programs, Helm first.
pub(crate) const ALL: [&str; 8] = [
    HELM,
    "k8s.io/kubernetes/cmd/kube-apiserver",
    "k8s.io/kubernetes/cmd/kube-controller-manager",
    "k8s.io/kubernetes/cmd/kube-scheduler",
    "k8s.io/kubernetes/cmd/kubeadm",
    "k8s.io/kubernetes/cmd/kubectl",
    "./kubelet-stand-in",
    "./envtest-check",
];

/// Returns the program of each package. Those that `--programs` lacks are built without
/// optimization, which saves more time than it costs; Go skips what is up to date.
pub(crate) fn provide<const N: usize>(
    checkout: &Checkout,
    options: &Options,
    packages: [&str; N],
) -> Result<[PathBuf; N]> {
    if let Some(prebuilt) = &options.programs {
        ensure!(prebuilt.is_dir(), "--programs: {} is not a directory", prebuilt.display());
    }
    // The final slash makes Go create a directory.
    let built = checkout.target.join("deploy-check/kubernetes/");
    let mut missing = Vec::new();
    let programs = packages.map(|package| {
        let name = package.rsplit('/').next().unwrap_or(package);
        let prebuilt = options.programs.as_ref().map(|directory| directory.join(name));
        prebuilt.filter(|program| program.is_file()).unwrap_or_else(|| {
            missing.push(package);
            built.join(name)
        })
    });
    if !missing.is_empty() {
        say!("Building {}", missing.join(", "));
        let mut build = go(checkout);
        build.args(["build", "-buildvcs=false", "-gcflags=all=-N -l -dwarf=false"]);
        run_checked(build.arg(linker_flags(checkout)?).arg("-o").arg(&built).args(missing))?;
    }
    Ok(programs)
}

/// Kubernetes' programs learn their version from the linker.
fn linker_flags(checkout: &Checkout) -> Result<String> {
    let version =
        output(go(checkout).args(["list", "-m", "-f={{.Version}}", "k8s.io/kubernetes"]))?;
    let version = version.trim();
    let minor = version.split('.').nth(1).with_context(|| format!("{version} is no version"))?;
    let set = "-X k8s.io/component-base/version";
    Ok(format!("-ldflags=-s -w {set}.gitVersion={version} {set}.gitMajor=1 {set}.gitMinor={minor}"))
}

fn go(checkout: &Checkout) -> Command {
    let mut go = Command::new("go");
    go.current_dir(checkout.root.join("tests/go/kubernetes")).env("CGO_ENABLED", "0");
    go
}
