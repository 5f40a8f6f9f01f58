//! Renders the plain manifests from the Helm chart.
//!
//! Not every machine can fetch Helm. So each manifest opens with a checksum of the chart, Helm's
//! arguments and its output, and the usual check needs only that.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use sha1::{Digest, Sha1};

use super::kubernetes_programs;
use super::subprocess::output;
use super::yaml_documents::Documents;
use crate::checkout::Checkout;
use crate::left_out::{self, Unable};

const RENDER: &str = "`cargo xtask deploy-check --render`";
/// Each manifest, relative to `deploy/`, with its arguments of `helm template`.
const MANIFESTS: [(&str, &str); 5] = [
    ("kubernetes/base/etcd.yaml", "--set insecure=true"),
    ("kubernetes/overlays/tls-secret/etcd.yaml", "--set tls.enabled=true"),
    (
        "kubernetes/overlays/tls-cert-manager/etcd.yaml",
        "--set tls.enabled=true,tls.certManager.enabled=true --show-only templates/certificates.yaml",
    ),
    (
        "kubernetes/overlays/monitoring/etcd.yaml",
        "--set metrics.serviceMonitor.enabled=true,metrics.prometheusRule.enabled=true \
         --set metrics.dashboard.enabled=true,tls.enabled=true --show-only templates/monitoring.yaml",
    ),
    (
        "kubernetes/snapshots/etcd.yaml",
        "--set tls.enabled=true,snapshots.enabled=true --show-only templates/snapshots.yaml",
    ),
];

pub(crate) fn write_manifests(deploy: &Path, helm: &Path) -> Result<()> {
    for (file, arguments) in MANIFESTS {
        fs::write(deploy.join(file), render(deploy, &deploy.join("helm"), helm, arguments)?)
            .context(file)?;
    }
    Ok(())
}

/// Fails unless the manifests equal Helm's output.
pub(crate) fn check_output(deploy: &Path, helm: &Path) -> Result<()> {
    compare(deploy, |arguments, _| render(deploy, &deploy.join("helm"), helm, arguments))
}

/// Fails unless the manifests equal Helm's output for this archive of the chart.
pub(super) fn check_archive(checkout: &Checkout, archive: &Path) -> Result<()> {
    let helm = match kubernetes_programs::helm(checkout) {
        Err(error) if error.is::<Unable>() => {
            return left_out::note("the chart. Install micromamba, which fetches Helm");
        }
        helm => helm?,
    };
    let deploy = checkout.root.join("deploy");
    compare(&deploy, |arguments, _| render(&deploy, archive, &helm, arguments))
}

/// Fails if the chart or a manifest was edited after the last rendering.
pub(crate) fn check_checksums(deploy: &Path) -> Result<()> {
    compare(deploy, |arguments, body| with_header(deploy, arguments, body))
}

pub(crate) fn check_same_stateful_set(one: &Documents, other: &Documents) -> Result<()> {
    let same = one.only("StatefulSet")? == other.only("StatefulSet")?;
    ensure!(same, "tls-secret and tls-cert-manager render different StatefulSets");
    Ok(())
}

/// Fails if the NetworkPolicy keeps the pods from a DNS cache on their node, which no selector matches.
pub(crate) fn check_dns_egress(documents: &Documents) -> Result<()> {
    let rules = documents.only("NetworkPolicy")?["spec"]["egress"].as_array().into_iter().flatten();
    let to_anywhere = rules.filter(|rule| rule["to"].is_null());
    let ports: Vec<_> = to_anywhere.filter_map(|rule| rule["ports"].as_array()).flatten().collect();
    for protocol in ["UDP", "TCP"] {
        let is_open = ports.iter().any(|port| port["port"] == 53 && port["protocol"] == protocol);
        ensure!(is_open, "the NetworkPolicy blocks node-local DNS over {protocol}");
    }
    Ok(())
}

/// Compares each manifest with what `expected` makes of its arguments and its text after the header.
fn compare(deploy: &Path, expected: impl Fn(&str, &str) -> Result<String>) -> Result<()> {
    for (file, arguments) in MANIFESTS {
        let text = fs::read_to_string(deploy.join(file)).context(file)?;
        let (_, body) = text.split_once('\n').unwrap_or_default();
        ensure!(
            text == expected(arguments, body)?,
            "deploy/{file} is not the output of deploy/helm: edit only the chart, and run {RENDER}"
        );
    }
    Ok(())
}

fn render(deploy: &Path, chart: &Path, helm: &Path, arguments: &str) -> Result<String> {
    let mut template = Command::new(helm);
    template.args(["template", "--namespace", "etcd", "--skip-tests", "etcd"]).arg(chart);
    let text = output(template.args(arguments.split_whitespace()))?;
    // Helm's versions differ in the empty lines between documents.
    let body: String = text.split_inclusive('\n').filter(|line| *line != "\n").collect();
    with_header(deploy, arguments, &body)
}

fn with_header(deploy: &Path, arguments: &str, body: &str) -> Result<String> {
    let mut hash = Sha1::new().chain_update(arguments).chain_update(body);
    hash_directory(&deploy.join("helm"), &mut hash)?;
    let checksum: String = hash.finalize()[..8].iter().map(|byte| format!("{byte:02x}")).collect();
    let origin = format!("# Generated from deploy/helm by {RENDER}, with `{arguments}`");
    Ok(format!("{origin}. Checksum: {checksum}\n{body}"))
}

fn hash_directory(directory: &Path, hash: &mut Sha1) -> Result<()> {
    let mut entries = fs::read_dir(directory)?.collect::<Result<Vec<_>, _>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        hash.update(entry.file_name().as_encoded_bytes());
        if entry.path().is_dir() {
            hash_directory(&entry.path(), hash)?;
        } else {
            hash.update(fs::read(entry.path())?);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_of_the_chart_or_of_a_manifest_is_detected() {
        let directory = tempfile::tempdir().unwrap();
        let deploy = directory.path();
        let mut files = vec![deploy.join("helm/templates/a.yaml")];
        files.extend(MANIFESTS.map(|(file, _)| deploy.join(file)));
        for file in &files {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
        for file in &files {
            write_manifests(deploy, Path::new("echo")).unwrap();
            check_checksums(deploy).unwrap();
            fs::write(file, fs::read_to_string(file).unwrap() + "edited").unwrap();
            assert!(check_checksums(deploy).unwrap_err().to_string().contains("--render"));
        }
    }
}
