//! The image's file system. It comes from an image that docker or podman builds. Without them it is
//! laid out as the Dockerfile specifies, with the host's libraries instead of the base image.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};

use super::dockerfile::Dockerfile;
use super::subprocess::{output, run_checked};
use super::{Options, clear};
use crate::checkout::Checkout;
use crate::dist::oci::NSS_FILES;

/// Container engines, in order of preference.
const ENGINES: [&str; 2] = ["docker", "podman"];
const TAG: &str = "etcd-rust:deploy-check";
/// The ports of etcd's own images.
const PORTS: [&str; 2] = ["2379", "2380"];
/// Each program, and the argument with which it prints its version.
const PROGRAMS: [(&str, &str); 4] = [
    ("etcd", "--version"),
    ("etcd-server", "--version"),
    ("etcdctl", "version"),
    ("etcdutl", "version"),
];

/// An image's files.
pub(crate) struct Image {
    pub(crate) files: PathBuf,
}

impl Image {
    /// Builds the image, or assembles its files without a container engine.
    pub(crate) fn provide(
        checkout: &Checkout,
        scratch: &Path,
        server: &Path,
        options: &Options,
    ) -> Result<Image> {
        let file = checkout.root.join("deploy/Dockerfile");
        let dockerfile =
            Dockerfile::parse(&fs::read_to_string(&file)?).context("deploy/Dockerfile")?;
        if let Some(port) =
            PORTS.iter().find(|port| !dockerfile.ports.iter().any(|exposed| exposed == *port))
        {
            bail!("deploy/Dockerfile does not expose port {port}");
        }
        let files = scratch.join("image");
        clear(&files)?;
        match ENGINES.into_iter().find(|engine| !options.without_image && is_available(engine)) {
            Some(engine) => build(checkout, engine, &file, &files)?,
            None => {
                say!(
                    "The image is not built ({}): its files are laid out as deploy/Dockerfile says, \
                     with this machine's libraries instead of {}",
                    if options.without_image {
                        "as asked"
                    } else {
                        "no docker or podman works here"
                    },
                    dockerfile.base
                );
                lay_out(scratch, server, &dockerfile, &files)?;
            }
        }
        check_programs(&files)?;
        Ok(Image { files })
    }
}

/// A member's file system.
pub(crate) struct RootFs {
    pub(crate) host_path: PathBuf,
}

impl RootFs {
    /// Maps a path inside the root file system to the path on the host.
    pub(crate) fn path(&self, inside: &str) -> PathBuf {
        self.host_path.join(inside.trim_start_matches('/'))
    }

    /// Writes a file, replacing any that the image has at that path.
    pub(crate) fn write_file(
        &self,
        inside: &str,
        text: &str,
        owner: (u32, u32),
        mode: u32,
    ) -> Result<()> {
        let path = self.path(inside);
        let parent = path.parent().context("a file has no parent directory")?;
        fs::create_dir_all(parent).with_context(|| format!("creating {}", parent.display()))?;
        // The file is a hard link, so overwriting it would change all copies.
        if path.exists() {
            fs::remove_file(&path)?;
        }
        fs::write(&path, text).with_context(|| format!("writing {}", path.display()))?;
        set_owner_and_mode(&path, owner, mode)
    }

    /// Creates an empty directory, like a newly mounted volume.
    pub(crate) fn create_directory(
        &self,
        inside: &str,
        owner: (u32, u32),
        mode: u32,
    ) -> Result<()> {
        let path = self.path(inside);
        clear(&path)?;
        set_owner_and_mode(&path, owner, mode)
    }
}

/// Checks that each program runs with only the image's files, and has no debug information.
pub(crate) fn check_programs(files: &Path) -> Result<()> {
    for (name, argument) in PROGRAMS {
        let program = format!("usr/local/bin/{name}");
        run_checked(Command::new("unshare").arg("--root").arg(files).args([&program, argument]))?;
        let sections = output(Command::new("readelf").arg("-SW").arg(files.join(&program)))?;
        if sections.contains(".debug_line") {
            bail!("/{program} in the image is not stripped");
        }
    }
    Ok(())
}

fn set_owner_and_mode(path: &Path, (user, group): (u32, u32), mode: u32) -> Result<()> {
    chown(path, Some(user), Some(group))?;
    fs::set_permissions(path, Permissions::from_mode(mode))?;
    Ok(())
}

fn is_available(engine: &str) -> bool {
    let mut info = Command::new(engine);
    let status = info.arg("info").stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.is_ok_and(|status| status.success())
}

/// Builds the image and unpacks what a container of it would see.
fn build(checkout: &Checkout, engine: &str, file: &Path, files: &Path) -> Result<()> {
    say!("Building the image with {engine}; that compiles everything anew");
    let mut build = Command::new(engine);
    build.args(["build", "--tag", TAG, "--file"]).arg(file).arg(&checkout.root);
    run_checked(&mut build)?;
    let container = output(Command::new(engine).args(["create", TAG]))?;
    let container = container.trim();
    let archive = files.with_extension("tar");
    let mut export = Command::new(engine);
    export.args(["export", "--output"]).arg(&archive).arg(container);
    let exported = run_checked(&mut export);
    run_checked(Command::new(engine).args(["rm", container]))?;
    exported?;
    run_checked(Command::new("tar").arg("xf").arg(&archive).arg("-C").arg(files))?;
    fs::remove_file(&archive).context("removing the archive")
}

/// Runs the Dockerfile's layout command, then emulates its `COPY` instructions.
fn lay_out(scratch: &Path, server: &Path, dockerfile: &Dockerfile, files: &Path) -> Result<()> {
    let layout = scratch.join("layout");
    clear(&layout)?;
    // Absolute paths in the command name the binaries, which share one directory here too.
    let built = server.parent().context("the server has no parent directory")?;
    let rewrite_path = |argument: &str| match argument
        .strip_prefix('/')
        .and_then(|path| path.rsplit('/').next())
    {
        Some(program) => format!("\"$BUILT\"/{program}"),
        None => argument.to_owned(),
    };
    let line = dockerfile.layout.split(' ').map(rewrite_path).collect::<Vec<_>>().join(" ");
    let mut shell = Command::new("sh");
    run_checked(shell.args(["-euc", &line]).env("BUILT", built).current_dir(&layout))?;
    add_libraries(server, files)?;
    for (name, text) in NSS_FILES {
        let path = files.join(name);
        fs::create_dir_all(path.parent().context("a file has no parent directory")?)?;
        fs::write(path, text)?;
    }
    for copied in &dockerfile.copies {
        let from = copied.from.strip_prefix(&dockerfile.layout_directory);
        let from = from.with_context(|| format!("{} is not laid out", copied.from))?;
        let (from, to) = (layout.join(from.trim_start_matches('/')), copied.to.trim_matches('/'));
        let to = files.join(to);
        fs::create_dir_all(&to)?;
        // Copies the directory's contents, as `COPY` does, and its permissions.
        run_checked(Command::new("cp").arg("--archive").arg(from.join(".")).arg(&to))?;
        if let Some((user, group)) = copied.owner {
            let owner = format!("{user}:{group}");
            run_checked(Command::new("chown").args(["--recursive", &owner]).arg(&to))?;
        }
    }
    Ok(())
}

/// Copies the program's shared libraries and loader into `root`, unless it has them. A release has none.
fn add_libraries(program: &Path, root: &Path) -> Result<()> {
    // ldd fails on some static programs.
    let text = String::from_utf8(Command::new("ldd").arg(program).output()?.stdout)?;
    let libraries = Vec::from_iter(text.lines().filter_map(library));
    // Only with its cache does the loader find a library outside its own directories, such as a newer GCC's.
    let cache = (!libraries.is_empty()).then_some("/etc/ld.so.cache");
    for library in libraries.into_iter().chain(cache) {
        let destination = root.join(library.trim_start_matches('/'));
        if !destination.exists() {
            fs::create_dir_all(destination.parent().context("a library has no parent directory")?)?;
            fs::copy(library, &destination).with_context(|| format!("copying {library}"))?;
        }
    }
    Ok(())
}

/// Returns the path in a line of ldd's output. The vDSO has none.
fn library(line: &str) -> Option<&str> {
    line.split_whitespace().find(|argument| argument.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn library_paths_are_parsed_from_ldd() {
        assert_eq!(library("\tlibm.so.6 => /lib/x/libm.so.6 (0x7f)"), Some("/lib/x/libm.so.6"));
        assert_eq!(library("\t/lib64/ld.so.2 (0x7f)"), Some("/lib64/ld.so.2"));
        assert_eq!(library("\tlinux-vdso.so.1 (0x7f)"), None);
    }

    #[test]
    fn a_file_of_one_root_is_not_changed_in_another() {
        let directory = tempfile::tempdir().unwrap();
        let [one, two] =
            ["one", "two"].map(|name| RootFs { host_path: directory.path().join(name) });
        let me = (rustix::process::getuid().as_raw(), rustix::process::getgid().as_raw());
        one.write_file("/etc/hosts", "first", me, 0o644).unwrap();
        fs::create_dir_all(two.path("/etc")).unwrap();
        fs::hard_link(one.path("/etc/hosts"), two.path("/etc/hosts")).unwrap();
        two.write_file("/etc/hosts", "second", me, 0o600).unwrap();
        assert_eq!(fs::read_to_string(one.path("/etc/hosts")).unwrap(), "first");
        assert_eq!(fs::read_to_string(two.path("/etc/hosts")).unwrap(), "second");
    }
}
