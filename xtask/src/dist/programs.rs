//! Builds and strips the three programs of a release.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail, ensure};
use serde_json::json;

use super::builder_paths::BuilderPaths;
use super::elf::Elf;
use super::file_tree::FileTree;
use super::inputs;
use super::pgo::{self, Profdata};
use crate::checkout::Checkout;
use crate::subprocess::{output, run_checked};
use crate::target::Target;
use crate::{cargo, rocksdb};

/// Cargo's packages, each with a binary of its name.
pub(super) const PACKAGES: [&str; 3] = ["etcd-server", "etcdctl", "etcdutl"];
/// The names of these binaries in a release.
pub(super) const NAMES: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];

/// The argument with which cargo links statically.
const STATIC: &str = "--config=.cargo/static.toml";

/// The stripped programs of one architecture.
pub(super) struct Programs {
    pub(super) target: Target,
    /// The name that Debian, OCI and etcd's releases use.
    pub(super) architecture: &'static str,
    /// The programs, and the link `etcd-server`.
    pub(super) files: FileTree,
}

impl Programs {
    /// Makes stripped copies of the programs in `directory`.
    pub(super) fn strip(directory: &Path, work: &FileTree) -> Result<Programs> {
        let shown = directory.display();
        for package in PACKAGES {
            ensure!(directory.join(package).is_file(), "{shown} has no {package}");
        }
        let server = Elf::read(&directory.join(PACKAGES[0]))?;
        let (target, architecture) = match server.machine() {
            "Advanced Micro Devices X86-64" => (Target::linux("x86_64"), "amd64"),
            "AArch64" => (Target::linux("aarch64"), "arm64"),
            other => bail!("releases are for amd64 and arm64, but {shown} is for {other}"),
        };
        ensure!(!work.path(architecture).exists(), "two directories are for {architecture}");
        let files = work.subtree(architecture)?;
        for (package, name) in PACKAGES.into_iter().zip(NAMES) {
            let built = directory.join(package);
            let elf = Elf::read(&built)?;
            ensure!(elf.is_static(), "{} is not static: build it with {STATIC}", built.display());
            let is_same = elf.machine() == server.machine();
            ensure!(is_same, "{} is not for {architecture}, as the server is", built.display());
            // /debug/pprof/profile needs the names of the server's functions.
            let level = if name == "etcd" { "--strip-debug" } else { "--strip-all" };
            let mut strip = Command::new(target.tool("strip"));
            run_checked(strip.args([level, "-o"]).arg(files.path(name)).arg(built))?;
        }
        std::os::unix::fs::symlink("etcd", files.path("etcd-server"))?;
        Ok(Programs { target, architecture, files })
    }

    /// Runs a command line such as `etcdctl get --help`, and returns what it prints.
    pub(super) fn output(&self, line: &str) -> Result<String> {
        let mut words = line.split(' ');
        let program = self.files.path(words.next().unwrap_or_default());
        output(Command::new(program).env_clear().args(words))
    }
}

/// Builds for this machine, and for arm64 if it can, unless the last build had the same inputs. Returns the
/// directories of the programs, and a line that says how they were built.
pub(super) fn build(checkout: &Checkout, use_pgo: bool) -> Result<(Vec<PathBuf>, &'static str)> {
    for name in ["RUSTFLAGS", "CARGO_ENCODED_RUSTFLAGS"] {
        ensure!(
            std::env::var_os(name).is_none(),
            "{name} would override a release's flags: unset it"
        );
    }
    rocksdb::provide(checkout)?;
    let compiler = output(Command::new("rustc").arg("-vV"))?;
    let profdata = if use_pgo { Profdata::provide()? } else { None };
    let host = Target::host()?;
    let native = keep(checkout, &host, &format!("{compiler}{}", profdata.is_some()), || {
        build_for_host(checkout, &host, profdata.as_ref())
    })?;
    // The manual installs them from there. A file that is already there is a link to one of cargo's.
    copy_programs(&native, &checkout.target.join("release"))?;
    let mut directories = vec![native];
    let arm = Target::linux("aarch64");
    if !arm.is_host && has_cross_compilers(&arm) {
        directories.push(keep(checkout, &arm, &compiler, || compile(checkout, &arm, &[], &[]))?);
    } else if !arm.is_host {
        say!("No arm64: that needs {} and `rustup target add {}`", arm.tool("g++"), arm.triple);
    }
    let method = match profdata {
        Some(_) => "Programs with profile-guided optimization for the builder's architecture",
        None => "Programs without profile-guided optimization",
    };
    Ok((directories, method))
}

/// Returns a directory with the programs that `build` has made from these sources and settings, now or earlier.
fn keep(
    checkout: &Checkout,
    target: &Target,
    settings: &str,
    build: impl FnOnce() -> Result<PathBuf>,
) -> Result<PathBuf> {
    let kept = checkout.target.join("dist-programs").join(&target.triple);
    let (marker, digest) = (kept.join("inputs"), inputs::digest(&checkout.root, settings)?);
    if fs::read_to_string(&marker).is_ok_and(|earlier| earlier == digest) {
        say!("The programs' sources are unchanged: packaging those in {}", kept.display());
        return Ok(kept);
    }
    let built = build()?;
    copy_programs(&built, &FileTree::create(kept.clone())?.root)?;
    let is_unchanged = inputs::digest(&checkout.root, settings)? == digest;
    ensure!(is_unchanged, "the programs' sources have changed during the build: run this again");
    fs::write(marker, digest)?;
    Ok(kept)
}

fn copy_programs(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    let files = PACKAGES.map(|package| from.join(package));
    run_checked(Command::new("cp").arg("--remove-destination").args(files).arg(to))
}

fn build_for_host(
    checkout: &Checkout,
    host: &Target,
    profdata: Option<&Profdata>,
) -> Result<PathBuf> {
    let Some(profdata) = profdata else { return compile(checkout, host, &[], &[]) };
    let flags = pgo::GENERATE_FLAGS.map(str::to_owned);
    let instrumented = compile(checkout, host, &flags, &["--bin=etcd-server"])?;
    let profile = profdata.train(checkout, &instrumented.join("etcd-server"))?;
    compile(checkout, host, &pgo::use_flags(&profile), &[])
}

/// Returns the directory of the programs. The packages are the same for each build, since their features go into the
/// names of functions, by which a profile is applied.
fn compile(
    checkout: &Checkout,
    target: &Target,
    more_flags: &[String],
    more_arguments: &[&str],
) -> Result<PathBuf> {
    let paths = BuilderPaths::find(checkout)?;
    let mut flags = paths.rust_flags();
    flags.extend_from_slice(more_flags);
    // Unlike RUSTFLAGS, this adds to the flags of `.cargo/static.toml`.
    let config = format!("--config=target.{}.rustflags={}", target.triple, json!(flags));
    // With `--target`, the compiler's flags do not apply to build scripts and macros.
    let mut arguments = vec!["build", "--release", "--locked", "--target", &target.triple];
    arguments.extend([STATIC, config.as_str()]);
    arguments.extend(PACKAGES.iter().flat_map(|package| ["--package", package]));
    arguments.extend(more_arguments);
    let mut environment = BTreeMap::from([("CFLAGS", paths.c_flags().into())]);
    if target.cpu() == "aarch64" {
        // jemalloc does not start on larger pages than it was built for, and arm64 has up to 64 KiB.
        environment.insert("JEMALLOC_SYS_WITH_LG_PAGE", "16".into());
    }
    if !target.is_host {
        let library = rocksdb::library_directory(checkout, &cargo::graph(&checkout.root)?, target)?;
        environment.extend([
            ("ROCKSDB_LIB_DIR", library.into_os_string()),
            ("ROCKSDB_STATIC", "1".into()),
            ("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", target.tool("gcc").into()),
        ]);
    }
    cargo::run_with(&checkout.root, &arguments, &environment)?;
    Ok(checkout.target.join(&target.triple).join("release"))
}

fn has_cross_compilers(target: &Target) -> bool {
    let arguments = ["--print=target-libdir", "--target", &target.triple];
    output(Command::new("rustc").args(arguments)).is_ok_and(|path| Path::new(path.trim()).is_dir())
        && run_checked(Command::new(target.tool("g++")).arg("--version")).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_programs_are_built_again_only_for_other_inputs() {
        let directory = tempfile::tempdir().unwrap();
        let tree = FileTree::create(directory.path().join("root")).unwrap();
        inputs::PATHS.iter().for_each(|path| tree.write(path, "").unwrap());
        let (root, target) = (tree.root.clone(), tree.path("target"));
        let checkout = Checkout { root, target, cache: PathBuf::new() };
        let server = |settings, text: &str| {
            let kept = keep(&checkout, &Target::linux("x86_64"), settings, || {
                let built = tree.subtree("built")?;
                PACKAGES.iter().try_for_each(|package| built.write(package, text))?;
                tree.write("Cargo.lock", if text == "amid an edit" { "edited" } else { "" })?;
                Ok(built.root)
            });
            kept.map(|kept| fs::read_to_string(kept.join("etcd-server")).unwrap()).ok()
        };
        assert_eq!(server("plain", "first").unwrap(), "first");
        tree.write("README.md", "new").unwrap();
        assert_eq!(server("plain", "second").unwrap(), "first");
        assert_eq!(server("optimized", "third").unwrap(), "third");
        tree.write("Cargo.toml", "new").unwrap();
        assert_eq!(server("optimized", "fourth").unwrap(), "fourth");
        assert_eq!(server("plain", "amid an edit"), None);
    }
}
