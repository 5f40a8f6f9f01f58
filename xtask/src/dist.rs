//! `cargo xtask dist`: makes the files of a release in `target/dist`.

mod file_tree;
mod elf;
mod builder_paths;
mod inputs;
mod pgo;
mod programs;
mod manuals;
mod sbom;
mod chart;
mod release;
pub(crate) mod origin;
pub(crate) mod debian;
pub(crate) mod oci;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::checkout::Checkout;
use crate::manual;
use crate::subprocess::{output, run_checked};
use builder_paths::BuilderPaths;
use file_tree::FileTree;
use programs::Programs;
use release::Release;

/// This machine's, as the packages name it.
pub(crate) const ARCHITECTURE: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
const CHECKSUMS: &str = "SHA256SUMS";
/// `cargo xtask release` adds this file, which repeats the checksums.
const REPORT: &str = "REPORT";
const NO_RELEASE: &str = "there is no release yet; `cargo xtask dist` makes one";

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
}

/// Builds and packages the programs. Replaces the previous release only when all is done.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    // This comes first, so that a dead link is reported before the long build.
    let pages = manual::write(checkout)?;
    let (directories, method) = match options.programs.is_empty() {
        true => programs::build(checkout, !options.no_pgo)?,
        false => (options.programs.clone(), "Programs that were given with --programs"),
    };
    // The modes in the packages must not depend on who makes them.
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let work = FileTree::create(checkout.target.join("dist-work"))?;
    let builds = directories.iter().map(|directory| Programs::strip(directory, &work));
    let builds = builds.collect::<Result<Vec<_>>>()?;
    if options.programs.is_empty() {
        let paths = BuilderPaths::find(checkout)?;
        let files = builds.iter().flat_map(|it| programs::NAMES.map(|name| it.files.path(name)));
        for file in files {
            paths.check(&file)?;
        }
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
        let documents = release.documents(programs, &pages)?;
        out.copy(&documents.path(sbom::FILE), &format!("{name}.cdx.json"))?;
        let archive = work.subtree("archive")?;
        archive.copy(&programs.files.root, &name)?;
        archive.copy(&documents.root, &name)?;
        archive.tar(&out.path(&format!("{name}.tar")), release.time)?;
        out.gzip(&format!("{name}.tar"))?;
        debian::package(&release, programs, &documents, &out)?;
        oci::image(&release, programs, &documents, &out.subtree(&format!("{name}.oci"))?)?;
    }
    package_site(&release, &pages.join(manual::SITE), &out)?;
    chart::package(&checkout.root, release.time, &work, &out)?;
    out.write(origin::FILE, origin::text(&checkout.root, method))?;
    let sums = output(Command::new("sha256sum").args(out.files()?).current_dir(&out.root))?;
    out.write(CHECKSUMS, sums)?;
    let dist = FileTree::create(checkout.target.join("dist"))?;
    fs::rename(&out.root, &dist.root)?;
    dist.entries()?.iter().for_each(|name| say!("{}", dist.root.join(name).display()));
    fs::remove_dir_all(&work.root).context("removing the intermediate files")
}

/// Writes the manual's site to `out` as an archive of its own, for a web server.
fn package_site(release: &Release<'_>, site: &Path, out: &FileTree) -> Result<()> {
    let name = format!("etcd-v{}-manual", release.version);
    let archive = release.work.subtree("archive")?;
    archive.copy(site, &name)?;
    archive.tar(&out.path(&format!("{name}.tar")), release.time)?;
    out.gzip(&format!("{name}.tar"))
}

/// Checks the files in the directory `dist` against their checksums, and returns those. Fails if a file has none,
/// since it would be published unchecked.
pub(crate) fn verify_checksums(dist: &Path) -> Result<String> {
    let checksums = fs::read_to_string(dist.join(CHECKSUMS)).context(NO_RELEASE)?;
    run_checked(Command::new("sha256sum").args(["--check", CHECKSUMS]).current_dir(dist))?;
    let listed = checksums.lines().filter_map(|line| Some(line.split_once("  ")?.1));
    let known = BTreeSet::from_iter(listed.chain([CHECKSUMS, REPORT]));
    let arguments = [".", "-not", "-type", "d", "-printf", "%P\\n"];
    let found = output(Command::new("find").args(arguments).current_dir(dist))?;
    if let Some(name) = found.lines().find(|name| !known.contains(name)) {
        bail!("{CHECKSUMS} lacks {name}: remove that file from {}", dist.display());
    }
    Ok(checksums)
}

/// Returns the package in `dist` that has this extension and this machine's architecture.
pub(crate) fn find(dist: &Path, extension: &str) -> Result<PathBuf> {
    find_by_end(dist, &format!("{ARCHITECTURE}.{extension}"))
}

/// Returns the file in `dist` whose name ends so.
pub(crate) fn find_by_end(dist: &Path, end: &str) -> Result<PathBuf> {
    let mut paths = fs::read_dir(dist).context(NO_RELEASE)?.flatten().map(|entry| entry.path());
    let found = paths.find(|path| path.to_string_lossy().ends_with(end));
    found.with_context(|| format!("{} has no *{end}", dist.display()))
}

/// Unpacks the programs of the tarball in `dist` into `directory`, and returns the path of `etcd`.
pub(crate) fn unpack(dist: &Path, directory: &Path) -> Result<PathBuf> {
    let mut tar = Command::new("tar");
    tar.args(["--extract", "--strip-components=1", "--file"]).arg(find(dist, "tar.gz")?);
    tar.args(["--wildcards", "--no-wildcards-match-slash", "*/etcd", "*/etcdctl", "*/etcdutl"]);
    fs::create_dir_all(directory)?;
    run_checked(tar.current_dir(directory))?;
    Ok(directory.join("etcd"))
}
