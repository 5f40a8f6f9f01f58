//! Runs cargo and reads the workspace's metadata.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use serde::Deserialize;
use serde_json::Value;

use crate::native_config;

/// The parts of the output of `cargo metadata` that xtask uses.
#[derive(Deserialize)]
pub(crate) struct Metadata {
    pub(crate) packages: Vec<Package>,
    pub(crate) target_directory: PathBuf,
    pub(crate) resolve: Option<Resolve>,
}

impl Metadata {
    /// Returns the first package with this name.
    pub(crate) fn package(&self, name: &str) -> Result<&Package> {
        let found = self.packages.iter().find(|package| package.name == name);
        found.with_context(|| format!("the workspace has no package {name}"))
    }
}

/// One package of the graph.
#[derive(Deserialize)]
pub(crate) struct Package {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) manifest_path: PathBuf,
    pub(crate) dependencies: Vec<Dependency>,
    /// An SPDX expression. Old crates write `/` for `OR`.
    pub(crate) license: Option<String>,
    /// The registry; `None` for the workspace's own packages.
    pub(crate) source: Option<String>,
}

impl Package {
    /// The directory of the package's sources.
    pub(crate) fn directory(&self) -> &Path {
        self.manifest_path.parent().expect("a manifest is a file in a directory")
    }
}

/// A normal, dev or build dependency of a package.
#[derive(Deserialize)]
pub(crate) struct Dependency {
    pub(crate) name: String,
}

/// The dependency graph after feature resolution.
#[derive(Deserialize)]
pub(crate) struct Resolve {
    pub(crate) nodes: Vec<Node>,
}

/// One package in the resolved graph.
#[derive(Deserialize)]
pub(crate) struct Node {
    pub(crate) id: String,
    pub(crate) features: Vec<String>,
}

/// Returns a cargo command that runs in `directory`, with the environment that the user has outside
/// of `cargo xtask`.
pub(crate) fn command(directory: &Path) -> Command {
    let mut command = xtask_launcher::cargo();
    command.current_dir(directory);
    // These variables come from `.cargo/native.toml`, which this process may rewrite.
    if native_config::is_applied(directory) {
        command.env_remove("ROCKSDB_LIB_DIR").env_remove("ROCKSDB_STATIC");
    }
    command
}

/// Cargo's target directory for the workspace at `root`.
pub(crate) fn target_directory(root: &Path) -> Result<PathBuf> {
    Ok(read_metadata(root, &["--no-deps"])?.target_directory)
}

/// Returns the workspace's packages without their dependencies.
pub(crate) fn workspace(root: &Path) -> Result<Metadata> {
    read_metadata(root, &["--no-deps"])
}

/// Returns the full dependency graph for the host platform.
pub(crate) fn graph(root: &Path) -> Result<Metadata> {
    graph_for(root, &host_target()?)
}

/// Returns the full dependency graph for one platform.
pub(crate) fn graph_for(root: &Path, triple: &str) -> Result<Metadata> {
    read_metadata(root, &["--filter-platform", triple])
}

/// Returns the full dependency graph for all platforms. Used for other workspaces.
pub(crate) fn metadata(root: &Path) -> Result<Metadata> {
    read_metadata(root, &[])
}

fn read_metadata(root: &Path, arguments: &[&str]) -> Result<Metadata> {
    let output = command(root)
        .args(["metadata", "--format-version", "1"])
        .args(arguments)
        .stderr(Stdio::inherit())
        .output()
        .context("running cargo metadata")?;
    if !output.status.success() {
        bail!("cargo metadata failed: {}", output.status);
    }
    serde_json::from_slice(&output.stdout).context("parsing the output of cargo metadata")
}

/// Returns the host's target triple, such as `x86_64-unknown-linux-gnu`.
pub(crate) fn host_target() -> Result<String> {
    let output = Command::new("rustc").arg("-vV").output().context("running rustc")?;
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines()
        .find_map(|line| line.strip_prefix("host: "))
        .map(str::to_owned)
        .context("rustc -vV names no host")
}

/// Runs cargo with inherited stdout and stderr.
pub(crate) fn run(root: &Path, arguments: &[impl AsRef<OsStr>]) -> Result<()> {
    run_with(root, arguments, &BTreeMap::new())
}

/// Like [`run`], with additional environment variables.
pub(crate) fn run_with(
    root: &Path,
    arguments: &[impl AsRef<OsStr>],
    environment: &BTreeMap<&str, OsString>,
) -> Result<()> {
    let status =
        command(root).args(arguments).envs(environment).status().context("running cargo")?;
    if !status.success() {
        let arguments: Vec<_> =
            arguments.iter().map(|argument| argument.as_ref().to_string_lossy()).collect();
        bail!("`cargo {}` failed: {status}", arguments.join(" "));
    }
    Ok(())
}

/// Returns `cargo build` for the `dev` profile. The caller selects the targets.
pub(crate) fn dev_build(root: &Path) -> Command {
    let mut build = command(root);
    // jemalloc's makefile ignores the profile, but reads this variable.
    build.args(xtask_launcher::DEV_BUILD).env("EXTRA_CFLAGS", "-Og -g0");
    // It would also compile each file for a library without PIC, which nothing links, and list its headers.
    build.env("MAKEFLAGS", "C_OBJS= CC_MM=");
    build
}

/// Builds a binary as the tests do, and returns a command that runs it.
pub(crate) fn build_program(root: &Path, name: &str) -> Result<Command> {
    Ok(Command::new(build(root, Profile::Dev, &[name])?.join(name)))
}

/// The profile that the server is built in.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Profile {
    /// For a first cluster and the tests: lightly optimized, with debug assertions.
    Dev,
    /// The optimized production build.
    Release,
}

/// Builds the programs with these names, and returns their directory. In a release build, each is
/// from the package of that name. Cargo shows its own progress.
pub(crate) fn build(root: &Path, profile: Profile, names: &[&str]) -> Result<PathBuf> {
    let list = names.join(", ");
    say!("Building {list} ({})", format!("{profile:?}").to_lowercase());
    let (mut build, selector) = match profile {
        Profile::Dev => (dev_build(root), "--bin"),
        Profile::Release => {
            let mut build = command(root);
            build.args(["build", "--release"]);
            (build, "--package")
        }
    };
    let mut build = build
        .args(names.iter().flat_map(|name| [selector, name]))
        .arg("--message-format=json-render-diagnostics")
        .stdout(Stdio::piped())
        .spawn()
        .context("running cargo build")?;
    let messages = BufReader::new(build.stdout.take().expect("the output is piped"));
    let mut directory = None;
    for line in messages.lines() {
        let message: Value = serde_json::from_str(&line?).unwrap_or_default();
        let program = message["executable"].as_str().map(Path::new);
        directory = program.and_then(Path::parent).map(Path::to_owned).or(directory);
    }
    let status = build.wait()?;
    if !status.success() {
        bail!("building {list} failed: {status}");
    }
    directory.context("cargo has built no program")
}

/// Fails when a build would have to change `Cargo.lock`.
pub(crate) fn check_lock(root: &Path) -> Result<()> {
    read_metadata(root, &["--locked"]).map(|_| ())
}
