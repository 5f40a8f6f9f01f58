//! The image's file system. It comes from an image that docker or podman builds. Without them it is
//! laid out as the Dockerfile specifies, with the host's libraries instead of the base image.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

use super::subprocess::{output, run_checked};
use super::{Options, clear};
use crate::checkout::Checkout;
use crate::dist::oci::NSS_FILES;

/// Container engines, in order of preference.
const ENGINES: [&str; 2] = ["docker", "podman"];
const TAG: &str = "etcd-rust:deploy-check";
/// In the Dockerfile, the command that lays out the image's files follows this.
const LAYOUT_STAGE: &str = " AS files\nWORKDIR /image\nRUN ";
/// Where that command finds the programs.
const BUILT: &str = "/src/target/release";
/// All instructions of the Dockerfile's last stage. The users of etcd's image rely on these ports, and on it having no
/// `USER` and no `ENTRYPOINT`.
const LAST_STAGE: [&str; 5] = [
    "COPY --from=files /image/usr /usr",
    "COPY --from=files /image/var /var",
    "WORKDIR /var/lib/etcd",
    "EXPOSE 2379 2380",
    r#"CMD ["/usr/local/bin/etcd"]"#,
];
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
        let dockerfile = fs::read_to_string(&file)?;
        check_last_stage(&dockerfile)?;
        let files = scratch.join("image");
        clear(&files)?;
        match ENGINES.into_iter().find(|engine| !options.without_image && is_available(engine)) {
            Some(engine) => build(checkout, engine, &file, &files)?,
            None => {
                say!(
                    "The image is not built ({}): its files are laid out as deploy/Dockerfile says, \
                     with this machine's libraries instead of the base image",
                    if options.without_image {
                        "as asked"
                    } else {
                        "no docker or podman works here"
                    }
                );
                lay_out(scratch, server, &dockerfile, &files)?;
            }
        }
        check_programs(&files)?;
        Ok(Image { files })
    }
}

fn check_last_stage(dockerfile: &str) -> Result<()> {
    let (_, stage) = dockerfile.rsplit_once("\nFROM ").context("deploy/Dockerfile has no stage")?;
    let lines = stage.lines().skip(1);
    let instructions = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    ensure!(instructions.eq(LAST_STAGE), "deploy/Dockerfile must end with only {LAST_STAGE:?}");
    Ok(())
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

/// Runs the Dockerfile's layout command on the programs beside `server`, and takes what [`LAST_STAGE`] copies.
fn lay_out(scratch: &Path, server: &Path, dockerfile: &str, files: &Path) -> Result<()> {
    let layout = scratch.join("layout");
    clear(&layout)?;
    let built = server.parent().context("the server has no parent directory")?;
    let line = layout_command(dockerfile)?.replace(BUILT, "\"$BUILT\"");
    let mut shell = Command::new("sh");
    run_checked(shell.args(["-euc", &line]).env("BUILT", built).current_dir(&layout))?;
    run_checked(Command::new("mv").args(["usr", "var"]).arg(files).current_dir(&layout))?;
    add_libraries(server, files)?;
    for (name, text) in NSS_FILES {
        let path = files.join(name);
        fs::create_dir_all(path.parent().context("a file has no parent directory")?)?;
        fs::write(path, text)?;
    }
    Ok(())
}

/// The command ends at an empty line. The shell joins its continued lines as Docker does.
fn layout_command(dockerfile: &str) -> Result<&str> {
    let stage = dockerfile.split_once(LAYOUT_STAGE).and_then(|(_, rest)| rest.split_once("\n\n"));
    let (command, _) =
        stage.with_context(|| format!("deploy/Dockerfile lacks {LAYOUT_STAGE:?}"))?;
    Ok(command)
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
    fn the_layout_command_is_read_to_its_end() {
        let text = format!("FROM build{LAYOUT_STAGE}one \\\n && two\n\nFROM base\n");
        assert_eq!(layout_command(&text).unwrap(), "one \\\n && two");
        assert!(layout_command(&text.replace("/image", "/other")).is_err());
    }

    #[test]
    fn a_forced_user_or_program_and_a_missing_port_are_rejected() {
        let text = format!("FROM a\nUSER 1\n\nFROM base\n# why\n{}\n", LAST_STAGE.join("\n"));
        check_last_stage(&text).unwrap();
        for line in ["USER 1:2", "ENTRYPOINT [\"/usr/p\"]"] {
            assert!(check_last_stage(&format!("{text}{line}")).is_err());
        }
        assert!(check_last_stage(&text.replace(" 2380", "")).is_err());
    }
}
