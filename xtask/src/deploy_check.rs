//! `cargo xtask deploy-check`: tests the contents of `deploy/`. It validates the manifests against
//! Kubernetes' schemas, and checks the alert rules and the dashboard against the exposed metrics. With
//! `--control-plane`, and as `manual-check`, it runs the manual's commands under a real kubelet and a real
//! systemd.

pub(crate) mod tools;
mod yaml_documents;
mod schemas;
mod image;
mod kubernetes_programs;
mod systemd_hosts;
mod chart;
mod command_blocks;
mod scenarios;
pub(crate) mod packages;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

use crate::cargo::Profile;
use crate::checkout::Checkout;
use crate::timings::Timings;
use crate::{server_build, subprocess};
use image::Image;
use tools::Tools;
use yaml_documents::Documents;

/// Options of `deploy-check`.
#[derive(clap::Args, Default)]
pub(crate) struct Options {
    /// A prebuilt server, with etcdctl and etcdutl in the same directory. By default all are built
    /// in the dev profile.
    #[arg(long)]
    pub(crate) server: Option<PathBuf>,
    /// Assemble the image's files without building the image, even if docker or podman is
    /// available.
    #[arg(long)]
    pub(crate) without_image: bool,
    /// Render with a kustomize built from source, even if kubectl is available.
    #[arg(long)]
    pub(crate) without_kubectl: bool,
    /// Instead of the usual checks, run the commands of the manual, on a real Kubernetes node.
    #[arg(long)]
    pub(crate) control_plane: bool,
    /// Run only these files of tests/deploy/scenarios, such as `pods`.
    #[arg(long, requires = "control_plane")]
    pub(crate) scenario: Vec<String>,
    /// Only write the manifests in deploy/kubernetes from the Helm chart.
    #[arg(long, conflicts_with = "control_plane")]
    pub(crate) render: bool,
}

/// All kustomizations that users can apply, relative to `deploy/`.
const KUSTOMIZATIONS: [&str; 5] = [
    "kubernetes/base",
    "kubernetes/overlays/tls-cert-manager",
    "kubernetes/overlays/tls-secret",
    "kubernetes/overlays/monitoring",
    "kubernetes/snapshots",
];

/// The directories and tools that all checks share.
struct RunContext {
    /// The directory `deploy`.
    deploy: PathBuf,
    /// A directory that is empty at the start.
    scratch: PathBuf,
    tools: Tools,
}

/// Runs all checks and prints how long each took.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    if options.render {
        let helm = kubernetes_programs::helm(checkout)?;
        return chart::write_manifests(&checkout.root.join("deploy"), &helm);
    }
    require_root()?;
    if options.control_plane {
        return Timings::run_and_report(|timings| on_kubernetes(checkout, options, timings));
    }
    Timings::run_and_report(|timings| parts(checkout, options, timings))
}

/// `cargo xtask manual-check`: runs the scenarios that need no Kubernetes.
pub(crate) fn run_manual(checkout: &Checkout, server: Option<PathBuf>) -> Result<()> {
    require_root()?;
    let server = self::server(checkout, &Options { server, ..Options::default() })?;
    let scratch = checkout.target.join("manual-check");
    clear(&scratch)?;
    scenarios::run_manual(checkout, &server, &scratch)?;
    clear(&scratch)
}

fn require_root() -> Result<()> {
    if !rustix::process::geteuid().is_root() {
        bail!("members run in namespaces here, which only root may make: run it with sudo");
    }
    Ok(())
}

fn on_kubernetes(checkout: &Checkout, options: &Options, timings: &mut Timings) -> Result<()> {
    // Runs of different scenarios can overlap.
    let name = format!("scenarios-{}", options.scenario.join("-"));
    let scratch = checkout.target.join("deploy-check").join(name.trim_end_matches('-'));
    clear(&scratch)?;
    let server = timings.part("server", || server(checkout, options))?;
    let image = timings.part("image", || Image::provide(checkout, &scratch, &server, options))?;
    scenarios::run(checkout, &image, &scratch, &options.scenario, timings)?;
    clear(&scratch)
}

fn parts(checkout: &Checkout, options: &Options, timings: &mut Timings) -> Result<()> {
    let work_directory = checkout.target.join("deploy-check");
    let scratch = work_directory.join("scratch");
    clear(&scratch)?;
    let deploy = checkout.root.join("deploy");
    let tools = timings.part("tools", || Tools::provide(&work_directory, options))?;
    let server = timings.part("server", || server(checkout, options))?;
    timings.part("image", || Image::provide(checkout, &scratch, &server, options))?;
    let context = RunContext { deploy, scratch, tools };
    let rendered = timings.part("manifests", || manifests(&context))?;
    let [base, with_tls, with_secrets, ..] = &rendered;
    chart::check_same_stateful_set(with_tls, with_secrets)?;
    chart::check_dns_egress(base)?;
    timings.part("rules and dashboard", || {
        let mut check = crate::cargo::build_program(&checkout.root, "xtask-monitoring")?;
        crate::subprocess::run_checked(check.arg(&context.deploy))
    })?;
    clear(&context.scratch)
}

fn clear(directory: &Path) -> Result<()> {
    if directory.exists() {
        fs::remove_dir_all(directory)
            .with_context(|| format!("removing {}", directory.display()))?;
    }
    fs::create_dir_all(directory).with_context(|| format!("creating {}", directory.display()))
}

fn server(checkout: &Checkout, options: &Options) -> Result<PathBuf> {
    if let Some(server) = &options.server {
        return Ok(std::path::absolute(server)?);
    }
    server_build::with_tools(checkout, Profile::Dev)
}

/// Renders each kustomization and checks it and the other manifests against their schemas.
fn manifests(context: &RunContext) -> Result<[Documents; KUSTOMIZATIONS.len()]> {
    chart::check_checksums(&context.deploy)?;
    let mut schemas = schemas::Schemas::read(&context.tools)?;
    let mut rendered = KUSTOMIZATIONS.map(|_| Documents::default());
    for (documents, name) in rendered.iter_mut().zip(KUSTOMIZATIONS) {
        let text = context.tools.render(&context.deploy.join(name))?;
        *documents = Documents::parse(&text).with_context(|| format!("reading deploy/{name}"))?;
        schemas.check(context, name, documents)?;
    }
    let pod = "kubeadm/etcd.yaml";
    schemas.check(context, pod, &Documents::read(&context.deploy.join(pod))?)?;
    Ok(rendered)
}
