//! `cargo xtask compatibility`: whether programs that follow the docs of the last release still work.
//!
//! That release's examples and READMEs take the place of today's in a copy of the last commit. Then the crates are
//! packaged, and a program in another workspace uses them.

mod downstream;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::cargo;
use crate::checkout::Checkout;
use crate::rocksdb;

/// The commit of the last release, 0.2.0.
pub(crate) const LAST_RELEASE: &str = "eb7813ba897160735c8e4ec96b871b34c9e1538b";
/// The crates whose docs programs can rely on.
const PUBLIC_CRATES: [&str; 6] = [
    "etcd-config",
    "etcd-membership",
    "etcd-raft",
    "etcd-server",
    "etcd-storage",
    "etcd-transport",
];

/// Builds the examples of the last release against the last commit, and runs the code blocks of its READMEs.
pub(crate) fn run(checkout: &Checkout) -> Result<()> {
    let worktree = Worktree::new(checkout)?;
    rocksdb::provide(&worktree.checkout)?;
    let docs = PUBLIC_CRATES
        .map(|name| [format!("crates/{name}/README.md"), format!("crates/{name}/examples")]);
    let mut list = vec!["ls-tree", "-r", "--name-only", LAST_RELEASE, "--"];
    list.extend(docs.iter().flatten().map(String::as_str));
    let files = git(&checkout.root, &list)?;
    let take = ["checkout", "--quiet", LAST_RELEASE, "--"].into_iter().chain(files.lines());
    git(&worktree.checkout.root, &Vec::from_iter(take))?;
    say!("Building the examples of commit {LAST_RELEASE:.8}, and running its READMEs");
    worktree.cargo(&["build", "--workspace", "--examples", "--keep-going"])?;
    worktree.cargo(&["test", "--workspace", "--doc", "--no-fail-fast"])?;
    downstream::run(checkout)
}

/// Builds the server of the last release, and returns its path.
pub(crate) fn build_release(checkout: &Checkout) -> Result<PathBuf> {
    let worktree = Worktree::new(checkout)?;
    git(&worktree.checkout.root, &["checkout", "--quiet", "--force", LAST_RELEASE])?;
    rocksdb::provide(&worktree.checkout)?;
    worktree.cargo(&["build", "--locked", "--package", "etcd-server"])?;
    Ok(worktree.checkout.target.join("debug/etcd-server"))
}

/// A git worktree with the last commit. It is removed when it is dropped.
struct Worktree<'c> {
    original: &'c Path,
    checkout: Checkout,
}

impl Worktree<'_> {
    fn new(checkout: &Checkout) -> Result<Worktree<'_>> {
        let release =
            git(&checkout.root, &["rev-parse", "--verify", &format!("{LAST_RELEASE}^{{commit}}")]);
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

    fn cargo(&self, arguments: &[&str]) -> Result<()> {
        let target = ("CARGO_TARGET_DIR", self.checkout.target.clone().into_os_string());
        cargo::run_with(&self.checkout.root, arguments, &BTreeMap::from([target]))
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

fn git(folder: &Path, arguments: &[&str]) -> Result<String> {
    let output = Command::new("git").current_dir(folder).args(arguments).output();
    let output = output.context("running git")?;
    if !output.status.success() {
        bail!("`git {}` failed: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    }
    String::from_utf8(output.stdout).context("git prints UTF-8")
}
