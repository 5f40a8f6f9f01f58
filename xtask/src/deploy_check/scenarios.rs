//! Runs the scenarios of `tests/deploy`, which execute the commands of the manual as they are
//! written. They are shell scripts because those commands share one shell's variables and jobs.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::subprocess::run_checked;
use super::{Options, RunContext, chart, command_blocks, kubernetes_programs, tools};
use crate::checkout::Checkout;
use crate::timings::Timings;

/// The files of `tests/deploy/scenarios`, except the one that needs a release.
pub(crate) const NAMES: [&str; 10] = [
    "procedures",
    "launchers",
    "real_launchers",
    "hosts",
    "moving",
    "helm",
    "manifests",
    "scaling",
    "undo",
    "backup",
];
/// Ends a scenario in which a documented loop never does.
const TIMEOUT: &str = "30m";

/// Runs the selected scenarios. If that is all of them, they must cover every block of commands.
pub(crate) fn run(
    checkout: &Checkout,
    context: &RunContext,
    options: &Options,
    timings: &mut Timings,
) -> Result<()> {
    let programs = timings.part("Kubernetes and Helm", || {
        kubernetes_programs::provide(checkout, options, kubernetes_programs::ALL)
    })?;
    timings.part("chart", || chart::check_output(&context.deploy, &programs[0]))?;
    let directory = context.scratch.join("scenarios");
    lay_out(checkout, context, &programs, &directory)?;
    let mut blocks = write_blocks(&context.deploy, &directory.join("blocks"))?;
    let is_selected =
        |name: &str| options.scenario.is_empty() || options.scenario.iter().any(|one| one == name);
    if is_selected("procedures") || is_selected("backup") {
        provide_s3_server(checkout, &directory.join("bin"))?;
    }
    for name in NAMES.into_iter().filter(|name| is_selected(name)) {
        timings.part(name, || run_scenario(&directory, name))?;
    }
    if options.scenario.is_empty() {
        for covered in fs::read_to_string(directory.join("covered"))?.lines() {
            blocks.remove(covered);
        }
        ensure!(blocks.is_empty(), "no scenario in tests/deploy covers the commands {blocks:?}");
    }
    Ok(())
}

/// Runs the procedures for hosts and the imitations of launchers, with `server` and the programs beside it.
pub(super) fn run_manual(checkout: &Checkout, server: &Path, directory: &Path) -> Result<()> {
    let bin = directory.join("bin");
    fs::create_dir(&bin)?;
    fs::copy(server, bin.join("etcd-server")).context("copying the server")?;
    std::os::unix::fs::symlink("etcd-server", bin.join("etcd"))?;
    for name in ["etcdctl", "etcdutl"] {
        fs::copy(server.with_file_name(name), bin.join(name)).context(name)?;
    }
    fs::copy(tools::go_etcdutl(checkout)?, bin.join("go-etcdutl"))?;
    for (from, to) in [("deploy", "deploy"), ("tests/deploy", "scripts")] {
        let paths = [checkout.root.join(from), directory.join(to)];
        run_checked(Command::new("cp").arg("--archive").args(paths))?;
    }
    // The members run as their own user, whatever the umask was.
    run_checked(Command::new("chmod").args(["--recursive", "a+rX"]).arg(directory))?;
    write_blocks(&checkout.root.join("deploy"), &directory.join("blocks"))?;
    run_scenario(directory, "procedures")?;
    run_scenario(directory, "launchers")
}

/// Runs the scenario that installs the release in `dist` on a private copy of this machine.
pub(super) fn run_packages(checkout: &Checkout, dist: &Path, directory: &Path) -> Result<()> {
    let deploy = checkout.root.join("deploy");
    write_blocks(&deploy, &directory.join("blocks"))?;
    let mut copy = Command::new("cp");
    run_checked(copy.args(["--archive", "/var/lib/dpkg"]).args([dist, &deploy, directory]))?;
    let scripts = [checkout.root.join("tests/deploy"), directory.join("scripts")];
    run_checked(Command::new("cp").arg("--archive").args(scripts))?;
    run_scenario(directory, "packages")
}

/// Gathers all that the scenarios need. Their mounts may hide the originals.
fn lay_out(
    checkout: &Checkout,
    context: &RunContext,
    programs: &[PathBuf],
    directory: &Path,
) -> Result<()> {
    context.image.root(&directory.join("image"))?;
    fs::create_dir(directory.join("bin"))?;
    fs::create_dir(directory.join("definitions"))?;
    let copy = |from: &Path, to: &str| {
        let mut copy = Command::new("cp");
        run_checked(copy.args(["--recursive", "--dereference"]).arg(from).arg(directory.join(to)))
    };
    programs.iter().try_for_each(|program| copy(program, "bin"))?;
    context.tools.definitions.iter().try_for_each(|crds| copy(crds, "definitions"))?;
    copy(&context.tools.etcd, "bin/go-etcd")?;
    copy(&tools::go_etcdutl(checkout)?, "bin/go-etcdutl")?;
    copy(&context.deploy, "deploy")?;
    copy(&checkout.root.join("tests/deploy"), "scripts")
}

/// Copies conda-forge's SeaweedFS to `bin`. The cluster tests install it in the same directory.
fn provide_s3_server(checkout: &Checkout, bin: &Path) -> Result<()> {
    let prefix = checkout.target.join("seaweedfs");
    let program = prefix.join("bin/weed");
    if !program.is_file() {
        if run_checked(Command::new("micromamba").arg("--version")).is_err() {
            say!("Left out: backups to S3. Install micromamba, which fetches SeaweedFS");
            return Ok(());
        }
        let mut install = Command::new("micromamba");
        install.args(["create", "--yes", "--channel=conda-forge", "seaweedfs", "--prefix"]);
        run_checked(install.arg(&prefix))?;
    }
    fs::copy(program, bin.join("weed")).context("copying SeaweedFS")?;
    Ok(())
}

/// Writes each block to a file `PAGE/HEADING-N`, and returns these names.
fn write_blocks(deploy: &Path, directory: &Path) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    let manual = deploy.join("manual");
    for entry in fs::read_dir(&manual)? {
        let file = entry?.file_name();
        let Some(page) = file.to_str().and_then(|name| name.strip_suffix(".md")) else { continue };
        fs::create_dir_all(directory.join(page))?;
        for (block, commands) in command_blocks::extract(&fs::read_to_string(manual.join(&file))?) {
            let name = format!("{page}/{block}");
            fs::write(directory.join(&name), commands)?;
            names.insert(name);
        }
    }
    Ok(names)
}

fn run_scenario(directory: &Path, name: &str) -> Result<()> {
    let mut command = Command::new("setpriv");
    command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    command.envs(std::env::var_os("ETCD_TEST_KEYS").map(|keys| ("KEYS", keys)));
    // Each program dies with its parent, and the namespaces with the last of them.
    command.args(["--pdeathsig=KILL", "timeout", "--foreground", "--signal=KILL", TIMEOUT]);
    command.args(["setpriv", "--pdeathsig=KILL"]);
    command.args(["unshare", "--net", "--pid", "--mount-proc", "--kill-child"]);
    command.args(["bash", "scripts/machine.sh", name]).current_dir(directory);
    let status = command.stdin(Stdio::null()).status().context("running setpriv")?;
    ensure!(status.success(), "{status}; the logs are in {}", directory.join(name).display());
    Ok(())
}
