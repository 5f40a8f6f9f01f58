//! `cargo xtask dist`: makes the files of a release in `target/dist`.

mod file_tree;
mod elf;
mod pgo;
mod programs;
mod manuals;
mod sbom;
mod release;
pub(crate) mod debian;
pub(crate) mod oci;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::checkout::Checkout;
use crate::subprocess::output;
use file_tree::FileTree;
use programs::Programs;
use release::Release;

/// In the target directory. `--only-programs` fills it with a directory for each architecture.
pub(crate) const KEPT_PROGRAMS: &str = "dist-programs";

/// Options of `dist`.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Package the etcd-server, etcdctl and etcdutl in this directory instead of building them.
    /// Repeat it for another architecture.
    #[arg(long, value_name = "DIRECTORY")]
    programs: Vec<PathBuf>,
    /// Build without profile-guided optimization: in half the time, but the server is slower.
    #[arg(long, conflicts_with = "programs")]
    no_pgo: bool,
    /// Make no packages, and put the stripped programs into target/dist-programs, for a later `--programs`.
    #[arg(long, conflicts_with = "programs")]
    only_programs: bool,
}

/// Builds and packages the programs. Replaces the previous release only when all is done.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    let directories = match options.programs.is_empty() {
        true => programs::build(checkout, !options.no_pgo)?,
        false => options.programs.clone(),
    };
    // The modes in the packages must not depend on who makes them.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let work = FileTree::create(checkout.target.join("dist-work"))?;
    let builds = directories.iter().map(|directory| Programs::strip(directory, &work));
    let builds = builds.collect::<Result<Vec<_>>>()?;
    if options.only_programs {
        let kept = FileTree::create(checkout.target.join(KEPT_PROGRAMS))?;
        builds.iter().try_for_each(|programs| programs.keep(&kept))?;
        return fs::remove_dir_all(&work.root).context("removing the intermediate files");
    }
    let native = builds.iter().find(|programs| programs.target.is_host).context(
        "the version and the man pages come from running the programs: \
         also pass --programs for this machine's architecture",
    )?;
    let release = Release::new(checkout, native, &work)?;
    let out = work.subtree("out")?;
    for programs in &builds {
        say!("Packaging {} for {}", release.version, programs.architecture);
        let name = format!("etcd-v{}-linux-{}", release.version, programs.architecture);
        let documents = release.documents(programs)?;
        out.copy(&documents.path(sbom::FILE), &format!("{name}.cdx.json"))?;
        let archive = work.subtree("archive")?;
        archive.copy(&programs.files.root, &name)?;
        archive.copy(&documents.root, &name)?;
        archive.tar(&out.path(&format!("{name}.tar")), release.time)?;
        out.gzip(&format!("{name}.tar"))?;
        debian::package(&release, programs, &documents, &out)?;
        oci::image(&release, programs, &documents, &out.subtree(&format!("{name}.oci"))?)?;
    }
    let sums = output(Command::new("sha256sum").args(out.files()?).current_dir(&out.root))?;
    out.write("SHA256SUMS", sums)?;
    let dist = FileTree::create(checkout.target.join("dist"))?;
    fs::rename(&out.root, &dist.root)?;
    dist.entries()?.iter().for_each(|name| say!("{}", dist.root.join(name).display()));
    fs::remove_dir_all(&work.root).context("removing the intermediate files")
}
