//! External programs and schemas. Each is found on the machine, or fetched once into the target
//! directory at a pinned version.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use super::Options;
use super::subprocess::{output, run_checked};
use crate::checkout::Checkout;

/// Used only without kubectl, which includes kustomize.
const KUSTOMIZE: &str = "sigs.k8s.io/kustomize/kustomize/v5@v5.7.1";
/// The Python packages with Kubernetes' schemas and the validator.
const VALIDATOR: &[&str] = &["kubernetes-validate==1.37.0", "jsonschema==4.26.0"];
/// The sources of CRDs: a Go module, and a directory in it.
const CRD_MODULES: [(&str, &str); 2] = [
    ("github.com/cert-manager/cert-manager@v1.21.2", "deploy/crds"),
    (
        "github.com/prometheus-operator/prometheus-operator@v0.85.0",
        "example/prometheus-operator-crd",
    ),
];

pub(crate) struct Tools {
    /// The command that renders a kustomization. The directory is appended as its last argument.
    kustomize: Vec<PathBuf>,
    /// The interpreter of a virtual environment that has the validator.
    pub(crate) python: PathBuf,
    /// Directories with CRDs.
    pub(crate) definitions: Vec<PathBuf>,
}

impl Tools {
    /// Finds or fetches the tools. Downloads are cached in `work_directory`.
    pub(crate) fn provide(work_directory: &Path, options: &Options) -> Result<Tools> {
        Ok(Tools {
            kustomize: kustomize(work_directory, options)?,
            python: python(work_directory)?,
            definitions: all_definitions(work_directory)?,
        })
    }

    /// Renders the kustomization in `directory` to YAML.
    pub(crate) fn render(&self, directory: &Path) -> Result<String> {
        output(Command::new(&self.kustomize[0]).args(&self.kustomize[1..]).arg(directory))
    }
}

fn kustomize(work_directory: &Path, options: &Options) -> Result<Vec<PathBuf>> {
    let mut kubectl = Command::new("kubectl");
    let has_kubectl = kubectl.args(["kustomize", "--help"]).output();
    if !options.without_kubectl && has_kubectl.is_ok_and(|output| output.status.success()) {
        return Ok(["kubectl", "kustomize"].map(PathBuf::from).into());
    }
    let program = work_directory.join("go/kustomize");
    if !program.is_file() {
        say!("Building {KUSTOMIZE}");
        run_checked(
            Command::new("go").args(["install", KUSTOMIZE]).env("GOBIN", work_directory.join("go")),
        )?;
    }
    Ok(vec![program, PathBuf::from("build")])
}

/// Returns the interpreter of a virtual environment, which is recreated when [`VALIDATOR`] changes.
fn python(work_directory: &Path) -> Result<PathBuf> {
    let directory = work_directory.join("python");
    let python = directory.join("bin/python");
    let marker = directory.join("installed");
    let wanted = VALIDATOR.join("\n");
    if fs::read_to_string(&marker).is_ok_and(|installed| installed == wanted) {
        return Ok(python);
    }
    say!("Installing {}", VALIDATOR.join(", "));
    run_checked(Command::new("python3").args(["-m", "venv", "--clear"]).arg(&directory))?;
    let mut install = Command::new(&python);
    install.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check"]);
    run_checked(install.args(VALIDATOR))?;
    fs::write(&marker, wanted).with_context(|| format!("writing {}", marker.display()))?;
    Ok(python)
}

/// Returns the directories with CRDs.
pub(super) fn all_definitions(work_directory: &Path) -> Result<Vec<PathBuf>> {
    // The extended tier runs two checks side by side.
    let lock = fs::File::create(work_directory.join("definitions.lock"))?;
    lock.lock()?;
    CRD_MODULES.iter().map(|(module, path)| definitions(work_directory, module, path)).collect()
}

/// Downloads a module with Go, which verifies its checksum, and copies the CRDs out of it.
fn definitions(work_directory: &Path, module: &str, directory: &str) -> Result<PathBuf> {
    let destination = work_directory.join("definitions").join(module.replace('/', "_"));
    if destination.is_dir() {
        return Ok(destination);
    }
    say!("Fetching the definitions of {module}");
    let mut download = Command::new("go");
    // Runs outside of any module, so that Go does not record the download there.
    download.args(["mod", "download", "-json", module]).current_dir(work_directory);
    let metadata: Value = serde_json::from_str(&output(&mut download)?)?;
    let module_directory = metadata["Dir"]
        .as_str()
        .with_context(|| format!("Go reports no directory for {module}"))?;
    let temporary = work_directory.join("definitions").join("unfinished");
    super::clear(&temporary)?;
    let source = Path::new(module_directory).join(directory);
    for entry in fs::read_dir(&source).with_context(|| format!("reading {}", source.display()))? {
        let entry = entry?;
        if entry.path().extension().is_some_and(|extension| extension == "yaml") {
            // `fs::copy` would keep the read-only mode of Go's module cache.
            fs::write(temporary.join(entry.file_name()), fs::read(entry.path())?)?;
        }
    }
    fs::rename(&temporary, &destination)?;
    Ok(destination)
}

pub(crate) fn go_etcd(checkout: &Checkout) -> Result<PathBuf> {
    etcd(checkout, "3.7", "go.etcd.io/etcd/server/v3", "etcd-3.7.5")
}

pub(crate) fn go_etcdctl(checkout: &Checkout) -> Result<PathBuf> {
    etcd(checkout, "3.7", "go.etcd.io/etcd/etcdctl/v3", "etcdctl-3.7.5")
}

/// etcd's own etcdutl, whose code launchers restore with.
pub(crate) fn go_etcdutl(checkout: &Checkout) -> Result<PathBuf> {
    etcd(checkout, "3.7", "go.etcd.io/etcd/etcdutl/v3", "etcdutl-3.7.5")
}

/// A client of etcd's Go library that reports each failed call.
pub(super) fn steady(checkout: &Checkout) -> Result<PathBuf> {
    etcd(checkout, "3.7", "./steady", "steady-3.7.5")
}

/// Builds one of etcd's programs with the versions that a module in `tests/go` pins. The cluster
/// tests use the same output directory.
fn etcd(checkout: &Checkout, module: &str, package: &str, name: &str) -> Result<PathBuf> {
    let program = checkout.target.join("etcdctl").join(name);
    if !program.is_file() {
        say!("Building {name}");
        let temporary = program.with_extension(std::process::id().to_string());
        let mut build = Command::new("go");
        let module = checkout.root.join("tests/go").join(module);
        build.current_dir(module).env("GOFLAGS", "-mod=mod");
        build.env("GOTOOLCHAIN", xtask_launcher::go::ETCD_TOOLCHAIN);
        build.args(["build", "-o"]).arg(&temporary).arg(package);
        run_checked(&mut build)?;
        fs::rename(&temporary, &program)?;
    }
    Ok(program)
}
