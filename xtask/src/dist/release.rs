//! What all packages of a release have in common: the version, the time and the documents.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use super::file_tree::FileTree;
use super::programs::Programs;
use super::{manuals, sbom};
use crate::checkout::Checkout;
use crate::subprocess::output;

/// The directory with the licences of glibc and libstdc++, which the programs contain.
pub(super) const SYSTEM_LICENSES: &str = "system-licenses";

pub(super) struct Release<'a> {
    /// The root of the checkout.
    pub(super) sources: &'a Path,
    pub(super) work: &'a FileTree,
    /// etcd's version and this project's, with a hyphen between them.
    pub(super) version: String,
    /// The time of all files, in seconds since 1970.
    pub(super) time: u64,
    /// Man pages and completions, as below `/usr/share`.
    pub(super) manuals: FileTree,
}

impl<'a> Release<'a> {
    /// `native` must run on this machine.
    pub(super) fn new(
        checkout: &'a Checkout,
        native: &Programs,
        work: &'a FileTree,
    ) -> Result<Self> {
        let printed = native.output("etcd --version")?;
        let version = |label: &str| {
            let found = printed.lines().find_map(|line| line.strip_prefix(label));
            let found = found.and_then(|rest| rest.split_whitespace().next());
            found.with_context(|| format!("`etcd --version` prints no {label:?}"))
        };
        let version = format!("{}-{}", version("etcd Version:")?, version("etcd-server Version:")?);
        let sources = &checkout.root;
        let time = std::env::var("SOURCE_DATE_EPOCH").or_else(|_| {
            output(Command::new("git").args(["log", "-1", "--format=%ct"]).current_dir(sources))
                .context("outside of a git checkout, set SOURCE_DATE_EPOCH")
        })?;
        let time = time.trim().parse().context("SOURCE_DATE_EPOCH is not a number of seconds")?;
        let manuals = work.subtree("manuals")?;
        manuals::write(native, &version, &manuals)?;
        Ok(Release { sources, work, version, time, manuals })
    }

    /// Lays out the `pages` of the manual, the licences and the bill of materials of these programs.
    pub(super) fn documents(&self, programs: &Programs, pages: &Path) -> Result<FileTree> {
        let documents = self.work.subtree("documents")?;
        documents.copy(pages, "")?;
        // The manual's commands name their files by the paths in the checkout.
        std::os::unix::fs::symlink("Documentation", documents.path("deploy"))?;
        for (package, ..) in sbom::SYSTEM {
            let copyright = Path::new("/usr/share/doc").join(package).join("copyright");
            documents.copy(&copyright, &format!("{SYSTEM_LICENSES}/{package}"))?;
        }
        sbom::write(self.sources, &programs.target, &self.version, &documents)?;
        Ok(documents)
    }
}
