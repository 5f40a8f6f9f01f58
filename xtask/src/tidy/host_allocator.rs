//! A program that embeds etcd-server keeps its `malloc`.
//!
//! Linking jemalloc replaces `malloc`, and rustc links a crate only if some code names it. So with the default
//! features only etcd-server's binary may name jemalloc, and no other crate may depend on it.

use std::path::Path;

use anyhow::Result;

use crate::{cargo, subprocess};

const ALLOWED: [&str; 4] =
    ["tikv-jemalloc-sys", "tikv-jemalloc-ctl", "tikv-jemallocator", "etcd-server"];

pub(super) fn check(root: &Path) -> Result<Vec<String>> {
    let mut tree = cargo::command(root);
    tree.args(["tree", "--package=etcd-server", "--edges=normal", "--prefix=none"]);
    let users = subprocess::output(tree.arg("--invert=tikv-jemalloc-sys"))?;
    let mut names = users.lines().filter_map(|line| line.split(' ').next());
    let problem = |name| format!("{name} links jemalloc into programs that embed etcd-server");
    Ok(names.find(|name| !ALLOWED.contains(name)).map(problem).into_iter().collect())
}
