//! Makes the Debian package from `deploy/debian` and `deploy/systemd`.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::file_tree::FileTree;
use super::programs::{NAMES, PACKAGES, Programs};
use super::release::Release;
use crate::subprocess::{output, run_checked};

/// Paths below `deploy`, and their places in the package.
const FILES: [(&str, &str); 8] = [
    ("debian/etcd.conf", "etc/etcd/etcd.conf"),
    ("debian/conffiles", "DEBIAN/conffiles"),
    ("debian/preinst", "DEBIAN/preinst"),
    ("debian/postinst", "DEBIAN/postinst"),
    ("debian/prerm", "DEBIAN/prerm"),
    ("debian/postrm", "DEBIAN/postrm"),
    ("systemd/etcd.sysusers", "usr/lib/sysusers.d/etcd.conf"),
    ("systemd/etcd-backup-verify.timer", "lib/systemd/system/etcd-backup-verify.timer"),
];

/// Writes the package to `out`.
pub(super) fn package(
    release: &Release<'_>,
    programs: &Programs,
    documents: &FileTree,
    out: &FileTree,
) -> Result<()> {
    let deploy = release.sources.join("deploy");
    let tree = release.work.subtree("debian")?;
    tree.copy(&programs.files.root, "usr/bin")?;
    tree.copy(&release.manuals.root, "usr/share")?;
    let doc = tree.subtree("usr/share/doc/etcd-rust")?;
    doc.copy(&documents.root, "")?;
    fs::rename(doc.path("LICENSE"), doc.path("copyright"))?;
    // The README links to the licence by this name.
    std::os::unix::fs::symlink("copyright", doc.path("LICENSE"))?;
    let mut build = dpkg_deb(&deploy, &tree, &release.version, programs.architecture)?;
    build.env("SOURCE_DATE_EPOCH", release.time.to_string());
    run_checked(build.args(["-Zgzip", "-z6", "--build"]).arg(&tree.root).arg(&out.root))
}

/// Writes a package of these programs to the file `out`, without documents and compression.
pub(crate) fn test_package(deploy: &Path, programs: &Path, out: &Path) -> Result<()> {
    let tree = FileTree::create(out.with_extension("tree"))?;
    let bin = tree.subtree("usr/bin")?;
    for (package, name) in PACKAGES.into_iter().zip(NAMES) {
        let mut strip = Command::new("strip");
        run_checked(
            strip.args(["--strip-all", "-o"]).arg(bin.path(name)).arg(programs.join(package)),
        )?;
    }
    std::os::unix::fs::symlink("etcd", bin.path("etcd-server"))?;
    let architecture = output(Command::new("dpkg").arg("--print-architecture"))?;
    let mut build = dpkg_deb(deploy, &tree, "0", architecture.trim())?;
    // The members run as their own user, whatever the umask was.
    run_checked(Command::new("chmod").args(["--recursive", "u=rwX,go=rX"]).arg(&tree.root))?;
    run_checked(build.args(["-Znone", "--build"]).arg(&tree.root).arg(out))?;
    Ok(fs::remove_dir_all(&tree.root)?)
}

/// Adds the units, the settings and the package's own files to `tree`. Returns the start of the command that packs it.
fn dpkg_deb(deploy: &Path, tree: &FileTree, version: &str, architecture: &str) -> Result<Command> {
    for (source, name) in FILES {
        tree.copy(&deploy.join(source), name)?;
    }
    // Keeps the settings of a machine that had Debian's own package.
    let start = "EnvironmentFile=-/etc/default/etcd\nExecStart=/usr/bin/";
    for name in ["etcd.service", "etcd-backup-verify.service"] {
        let unit = fs::read_to_string(deploy.join("systemd").join(name))?;
        let unit = unit.replace("ExecStart=/usr/local/bin/", start);
        tree.write(&format!("lib/systemd/system/{name}"), unit)?;
    }

    let mut files = tree.files()?;
    files.retain(|name| !name.starts_with("DEBIAN/"));
    let sums = output(Command::new("md5sum").args(&files).current_dir(&tree.root))?;
    tree.write("DEBIAN/md5sums", sums)?;
    let sizes = files.iter().map(|name| Ok(fs::metadata(tree.path(name))?.len().div_ceil(1024)));
    let control = fs::read_to_string(deploy.join("debian/control"))?
        .replace("@VERSION@", version)
        .replace("@ARCHITECTURE@", architecture)
        .replace("@KIB@", &sizes.sum::<Result<u64>>()?.to_string());
    tree.write("DEBIAN/control", control)?;

    let mut build = Command::new("dpkg-deb");
    build.arg("--root-owner-group");
    Ok(build)
}
