//! `cargo xtask compatibility`: whether programs written against an earlier release still compile.
//!
//! The release's own examples and integration tests are such programs. They take the place of today's in a
//! copy of the last commit. Then cargo-semver-checks compares all public items. Finally the crates are packaged, and
//! a program in another workspace uses them.

mod downstream;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

use crate::cargo;
use crate::checkout::Checkout;
use crate::rocksdb;

/// The commits of all releases, the oldest first.
pub(crate) const RELEASES: [&str; 8] = [
    "77cd4f6f04cc5ae7fc3d07285102178e5eae1a73",
    "e6717778daef562aa4e7f9756cda9a78e5afb3bd",
    "b9b355094b252af8620f8e6e9fdc71b5f23b8198",
    "5bea508254bf120271a5b3ac13bc120fcba94a8c",
    "2939160010285748513ecabc8bee0a547c40943f",
    "495c045f8b2b5c14cb99fc17967eafaa1f8e3de6",
    "60ed97d2c711c1422f67005dca17ba5945900d32",
    "32425c7b614b36293d695a29f36f61ad6fb9f545",
];
/// The folders of a crate with programs that use it from outside.
const PROGRAMS: [&str; 2] = ["examples", "tests"];
/// Releases up to 0.1.2 have an unpublished stand-in for this library. Its interface is the registry's.
const PATCHED_LIBRARY: &str = "base2histogram";
const SEMVER_CHECKS: &str = "cargo-semver-checks";
/// Items that are re-exported from another crate. The tool reads one crate at a time, and reports
/// them as missing, so a program that imports them is compiled instead.
const RE_EXPORTS: &[&str] = &[
    "etcd_api::Detail",
    "etcd_api::ResponseBody",
    "etcd_api::Sent",
    "etcd_api::proxy::convert_stream_status",
    "etcd_api::proxy::fragments",
    "etcd_api::proxy::is_unary",
    "etcd_config::Scheme",
    "etcd_server::CLUSTER_VERSION",
    "etcd_server::ETCD_VERSION",
    "etcd_server::Error",
    "etcd_server::MIN_CLUSTER_VERSION",
    "etcd_server::logging::FATAL",
    "etcd_server::logging::init",
    "etcd_server::logging::init_stderr",
];
/// The earlier and the current names of crates. The earlier one re-exports all of the current one.
const RENAMED: [(&str, &str); 2] =
    [("etcd_figures", "etcd_metrics"), ("etcd_visitors", "etcd_test_certificates")];
/// Crates and the dev-dependencies that only the programs of releases need, as TOML tables.
const DROPPED_DEPENDENCIES: [(&str, &str); 2] = [
    ("etcd-apply", "[dev-dependencies.tikv-jemallocator]\nworkspace = true\n"),
    ("etcd-transport", "[dev-dependencies.etcd-visitors]\npath = '../deprecated/etcd-visitors'\n"),
];
/// The JSON format is unstable. A wrapper enables it for rustdoc alone, since build scripts that saw
/// the variable would have everything compiled again. Without its private fields, a struct would seem
/// open to literals.
const RUSTDOC_JSON: &str = r#"#!/bin/sh
RUSTC_BOOTSTRAP=1 exec rustdoc -Zunstable-options --output-format=json \
    --document-hidden-items --document-private-items "$@"
"#;

/// Options of `compatibility`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Only compile the release's programs.
    #[arg(long)]
    programs: bool,
    /// Check only the release of this commit. The program of another workspace belongs to the newest one.
    #[arg(long, value_parser = release)]
    commit: Option<String>,
}

/// Returns the commit among the [`RELEASES`] that begins so.
pub(crate) fn release(start: &str) -> Result<String> {
    let found = Vec::from_iter(RELEASES.into_iter().filter(|commit| commit.starts_with(start)));
    let [commit] = found[..] else {
        bail!("the releases are {}", RELEASES.map(|commit| &commit[..8]).join(", "));
    };
    Ok(commit.to_owned())
}

/// Returns the given release, or else all.
pub(crate) fn selected(commit: Option<&str>) -> Vec<&str> {
    commit.map_or(RELEASES.into(), |commit| vec![commit])
}

/// Compiles each release's programs against the last commit, and compares the public items.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    let worktree = Worktree::new(checkout)?;
    rocksdb::provide(&worktree.checkout)?;
    worktree.add_dependencies()?;
    let releases = selected(options.commit.as_deref());
    for release in &releases {
        worktree.take_programs(release)?;
        worktree.add_imports()?;
        say!("Compiling the examples and tests of commit {release:.7}");
        worktree.cargo(&["check", "--workspace", "--examples", "--tests", "--keep-going"], &[])?;
    }
    if options.programs {
        return Ok(());
    }
    if !cargo::has_command("semver-checks") {
        cargo::run(&checkout.root, &["install", "--locked", SEMVER_CHECKS])?;
    }
    let current = worktree.document("HEAD")?;
    restore_names(&current)?;
    for release in releases.iter().rev() {
        say!("Comparing the public items with those of commit {release:.7}");
        compare_items(checkout, release, &worktree.document(release)?, &current)?;
    }
    if releases.last() == RELEASES.last() { downstream::run(checkout) } else { Ok(()) }
}

/// Compares two directories of rustdoc's JSON.
fn compare_items(
    checkout: &Checkout,
    release: &str,
    baseline: &Path,
    current: &Path,
) -> Result<()> {
    let mut broken = Vec::new();
    for package in
        git(&checkout.root, &["ls-tree", "-d", "--name-only", &format!("{release}:crates")])?
            .lines()
    {
        let file = format!("{}.json", package.replace('-', "_"));
        // A crate may be only a program.
        if !baseline.join(&file).exists() || package == PATCHED_LIBRARY {
            continue;
        }
        let mut command = cargo::command(&checkout.root);
        // With the version 0.1 the tool would allow every break.
        command.args(["semver-checks", "--release-type", "minor"]);
        command.arg("--baseline-rustdoc").arg(baseline.join(&file));
        command.arg("--current-rustdoc").arg(current.join(&file));
        say!("{package}");
        let output = command.arg("--color=never").output().context("running cargo")?;
        let report = String::from_utf8_lossy(&output.stdout);
        if !output.status.success() && !has_only_re_exports(&report) {
            say!("{report}{}", String::from_utf8_lossy(&output.stderr));
            broken.push(package.to_owned());
        }
    }
    ensure!(broken.is_empty(), "the interfaces of {} have changed", broken.join(", "));
    Ok(())
}

/// Builds the server of one of the [`RELEASES`], and returns its path. The next build replaces it.
pub(crate) fn build_release(checkout: &Checkout, commit: &str) -> Result<PathBuf> {
    let worktree = Worktree::new(checkout)?;
    git(&worktree.checkout.root, &["checkout", "--quiet", "--force", commit])?;
    rocksdb::provide(&worktree.checkout)?;
    worktree.cargo(&["build", "--locked", "--package", "etcd-server"], &[])?;
    Ok(worktree.checkout.target.join("debug/etcd-server"))
}

/// Gives the documentation of each renamed crate its earlier name, so that all its items are compared.
fn restore_names(documentation: &Path) -> Result<()> {
    for (earlier, current) in RENAMED {
        let file = |name| documentation.join(format!("{name}.json"));
        let text =
            fs::read_to_string(file(current)).with_context(|| format!("reading {current}"))?;
        fs::write(file(earlier), text.replace(current, earlier))?;
    }
    Ok(())
}

/// Whether a report has findings, and all of them are in [`RE_EXPORTS`].
fn has_only_re_exports(report: &str) -> bool {
    let sections = report.split("Failed in:\n").skip(1);
    let mut findings =
        sections.flat_map(|text| text.lines().take_while(|line| !line.is_empty())).peekable();
    findings.peek().is_some() && findings.all(is_re_export)
}

/// A missing item is reported by its path, but a missing constant only by its name and its file.
fn is_re_export(finding: &str) -> bool {
    RE_EXPORTS.iter().any(|path| {
        let (package, name) = (path.split("::").next(), path.rsplit("::").next());
        let folder = format!("crates/{}/", package.unwrap_or_default().replace('_', "-"));
        finding.contains(&format!(" {path}, previously"))
            || finding.trim_start().split(" in file ").next() == name && finding.contains(&folder)
    })
}

/// A git worktree with the last commit. It is removed when it is dropped.
struct Worktree<'c> {
    original: &'c Path,
    checkout: Checkout,
}

impl Worktree<'_> {
    fn new(checkout: &Checkout) -> Result<Worktree<'_>> {
        let release =
            git(&checkout.root, &["rev-parse", "--verify", &format!("{}^{{commit}}", RELEASES[0])]);
        release.context("the history of this clone is too short: run `git fetch --unshallow`")?;
        let root = checkout.target.join("compatibility");
        // Cargo would mistake artifacts of other commits for those of the checkout.
        let target = checkout.target.join("compatibility-target");
        let copy = Checkout { root, target, cache: checkout.cache.clone() };
        let copy = Worktree { original: &checkout.root, checkout: copy };
        copy.remove()?;
        let folder =
            copy.checkout.root.to_str().context("the target folder's path is not UTF-8")?;
        git(copy.original, &["worktree", "add", "--quiet", "--detach", folder, "HEAD"])?;
        Ok(copy)
    }

    fn cargo(&self, arguments: &[&str], variables: &[(&str, &Path)]) -> Result<()> {
        let variables = variables.iter().map(|(name, value)| (*name, value.into()));
        let target = ("CARGO_TARGET_DIR", self.checkout.target.clone().into_os_string());
        cargo::run_with(&self.checkout.root, arguments, &variables.chain([target]).collect())
    }

    /// Writes rustdoc's JSON for all libraries of a commit, and returns its directory. Left to itself,
    /// cargo-semver-checks would compile all dependencies again for each crate.
    fn document(&self, commit: &str) -> Result<PathBuf> {
        git(&self.checkout.root, &["checkout", "--quiet", "--force", commit])?;
        self.take_current_profile()?;
        let rustdoc = self.checkout.target.join("rustdoc-json");
        fs::write(&rustdoc, RUSTDOC_JSON).context("writing the rustdoc wrapper")?;
        fs::set_permissions(&rustdoc, Permissions::from_mode(0o755))?;
        // With any example, dependencies have the features that they were checked with.
        let arguments = ["doc", "--workspace", "--no-deps", "--lib", "--example=ids"];
        self.cargo(&arguments, &[("RUSTDOC", &rustdoc)])?;
        let directory = self.checkout.target.join(format!("doc-{commit}"));
        if directory.exists() {
            fs::remove_dir_all(&directory).context("removing earlier documentation")?;
        }
        fs::rename(self.checkout.target.join("doc"), &directory)
            .context("moving the documentation")?;
        Ok(directory)
    }

    /// Replaces the dev profile with today's. With its own, each release would compile all dependencies again.
    fn take_current_profile(&self) -> Result<()> {
        let path = self.checkout.root.join("Cargo.toml");
        let mut manifest = fs::read_to_string(&path)?;
        let current = git(self.original, &["show", "HEAD:Cargo.toml"])?;
        let find = |text: &str| Some(text.find("[profile.dev]")?..text.find("[profile.release]")?);
        let (old, new) = find(&manifest).zip(find(&current)).context("a profile is missing")?;
        manifest.replace_range(old, &current[new]);
        Ok(fs::write(path, manifest)?)
    }

    /// Replaces today's examples and tests with those of the release.
    fn take_programs(&self, release: &str) -> Result<()> {
        let root = &self.checkout.root;
        let names = git(root, &["ls-tree", "-r", "--name-only", release, "crates"])?;
        for folder in program_folders(&names) {
            let path = root.join(&folder);
            if !path.with_file_name("Cargo.toml").is_file() {
                bail!("the crate of {} is gone", folder.display());
            }
            if path.exists() {
                fs::remove_dir_all(&path)
                    .with_context(|| format!("removing {}", path.display()))?;
            }
            let folder = folder.to_str().context("git names paths in UTF-8")?;
            git(root, &["checkout", "--quiet", release, "--", folder])?;
        }
        Ok(())
    }

    /// Adds a program that imports [`RE_EXPORTS`].
    fn add_imports(&self) -> Result<()> {
        let imports = RE_EXPORTS.join(" as _, ");
        let program = format!("//! Imports.\n#![allow(unused_imports)]\nuse {{{imports}}};\n");
        Ok(fs::write(self.checkout.root.join("crates/etcd-server/tests/re_exports.rs"), program)?)
    }

    fn add_dependencies(&self) -> Result<()> {
        for (package, table) in DROPPED_DEPENDENCIES {
            let manifest = self.checkout.root.join("crates").join(package).join("Cargo.toml");
            fs::write(&manifest, fs::read_to_string(&manifest)? + table)?;
        }
        Ok(())
    }

    fn remove(&self) -> Result<()> {
        if self.checkout.root.exists() {
            fs::remove_dir_all(&self.checkout.root)
                .with_context(|| format!("removing {}", self.checkout.root.display()))?;
        }
        git(self.original, &["worktree", "prune"]).map(drop)
    }
}

impl Drop for Worktree<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            say!("{error:#}");
        }
    }
}

/// The folders with programs among these files, each once.
fn program_folders(names: &str) -> Vec<PathBuf> {
    let mut folders: Vec<PathBuf> = names
        .lines()
        .filter_map(|name| {
            let mut parts = name.split('/');
            let (crates, name, folder) = (parts.next()?, parts.next()?, parts.next()?);
            parts.next()?;
            PROGRAMS.contains(&folder).then(|| [crates, name, folder].iter().collect())
        })
        .collect();
    folders.dedup();
    folders
}

fn git(folder: &Path, arguments: &[&str]) -> Result<String> {
    let output = Command::new("git").current_dir(folder).args(arguments).output();
    let output = output.context("running git")?;
    if !output.status.success() {
        bail!("`git {}` failed: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    }
    String::from_utf8(output.stdout).context("git prints UTF-8")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_re_export_excuses_no_other_finding() {
        let re_export = "Failed in:\n  enum etcd_config::Scheme, previously in file a\n";
        assert!(has_only_re_exports(re_export));
        assert!(!has_only_re_exports(&format!("{re_export}  enum etcd_config::Address\n")));
        assert!(!has_only_re_exports(&format!("{re_export}\nFailed in:\n  variant A:B\n")));
        assert!(!has_only_re_exports("the tool has crashed"));
    }

    #[test]
    fn programs_are_found_by_their_folders() {
        let names = "crates/README.md\ncrates/a/examples/x.rs\ncrates/a/src/tests/y.rs\n\
                     crates/a/tests/one.rs\ncrates/a/tests/two/main.rs\ncrates/b/tests/z.rs\n";
        let expected = ["crates/a/examples", "crates/a/tests", "crates/b/tests"];
        assert_eq!(program_folders(names), expected.map(PathBuf::from));
    }
}
