//! Runs the scenarios of `tests/deploy`, which execute the commands of the manual as they are
//! written. They are shell scripts because those commands share one shell's variables and jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use super::image::Image;
use super::subprocess::run_checked;
use super::{chart, command_blocks, kubernetes_programs, systemd_hosts, tools};
use crate::checkout::Checkout;
use crate::compatibility::LAST_RELEASE;
use crate::dist::oci;
use crate::left_out;
use crate::timings::Timings;

pub(super) const BARE_ROOTS: &str = "bare_roots";
pub(super) const PACKAGES: &str = "packages";
pub(super) const PURGE: &str = "purge";
/// The scenarios that need a release, which only `dist-check` runs.
const OF_RELEASE: [&str; 3] = [BARE_ROOTS, PACKAGES, PURGE];
/// The file to which scenarios add the name of each block of commands that they cover.
const COVERED: &str = "covered";
/// A scenario that sources one of these scripts runs a kubelet.
const NODE_SCRIPTS: [&str; 2] = ["scripts/control_plane.sh", "scripts/kubeadm_hosts.sh"];
/// A scenario that sources one of these scripts boots hosts with systemd.
const HOST_SCRIPTS: [&str; 2] = ["scripts/member_hosts.sh", "scripts/systemd_hosts.sh"];
/// The scenarios of `manual-check` that do.
const ON_HOSTS: [&str; 6] =
    ["procedures", "debian_move", "debian_13", "debian_back", "debian_slips", "units"];
/// Ends a scenario in which a documented loop never does.
const TIMEOUT_MINUTES: u64 = 30;
/// Added to that for each of `ETCD_TEST_ROUNDS`.
const ROUND_MINUTES: u64 = 3;

/// Runs the selected scenarios in `directory`. Without a selection all run, and must cover every
/// block of commands.
pub(crate) fn run(
    checkout: &Checkout,
    image: &Image,
    directory: &Path,
    selected: &[String],
    timings: &mut Timings,
) -> Result<()> {
    let all = names(&checkout.root)?;
    for name in selected {
        ensure!(all.contains(name), "there is no scenario {name}, only {all:?}");
    }
    let names = if selected.is_empty() { &all } else { selected };
    timings.part("programs", || lay_out(checkout, image, names, directory))?;
    let deploy = checkout.root.join("deploy");
    if selected.is_empty() {
        timings.part("chart", || chart::check_output(&deploy, &directory.join("bin/helm")))?;
    }
    write_blocks(&deploy, &directory.join("blocks"))?;
    fs::write(directory.join(COVERED), "")?;
    let probe = run_checked(Command::new("bash").arg(directory.join("scripts/node/probe.sh")));
    let mut has_run_all = selected.is_empty();
    let mut hosts = None;
    for name in names {
        if hosts.is_none() && sources(directory, name, &HOST_SCRIPTS)? {
            let programs = image.files.join("usr/local/bin");
            hosts = Some(
                timings.part("hosts", || systemd_hosts::provide(checkout, &programs, directory))?,
            );
        }
        match &probe {
            _ if hosts == Some(false) && sources(directory, name, &HOST_SCRIPTS)? => {
                left_out::note(name)?;
                has_run_all = false;
            }
            Err(reason) if sources(directory, name, &NODE_SCRIPTS)? => {
                left_out::note(&format!(
                    "{name}. This machine cannot run a Kubernetes node: {reason}"
                ))?;
                has_run_all = false;
            }
            _ => timings.part(name, || run_scenario(directory, name))?,
        }
    }
    if has_run_all {
        check_coverage(&deploy, &fs::read_to_string(directory.join(COVERED))?)?;
    }
    Ok(())
}

/// Pages repeat commands, so a block also counts as covered if a covered one has the same text.
fn check_coverage(deploy: &Path, covered: &str) -> Result<()> {
    let blocks = blocks(deploy)?;
    let covered = BTreeSet::from_iter(covered.lines().filter_map(|name| blocks.get(name)));
    let missing = blocks.iter().filter(|(_, commands)| !covered.contains(commands));
    let names = Vec::from_iter(missing.map(|(name, _)| name));
    ensure!(names.is_empty(), "no scenario in tests/deploy covers the commands {names:?}");
    Ok(())
}

/// Returns the scenarios of `deploy-check --control-plane`.
fn names(root: &Path) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(root.join("tests/deploy/scenarios"))? {
        names.extend(entry?.file_name().to_string_lossy().strip_suffix(".sh").map(str::to_owned));
    }
    names.retain(|name| !OF_RELEASE.contains(&name.as_str()));
    names.sort();
    Ok(names)
}

fn sources(directory: &Path, name: &str, scripts: &[&str]) -> Result<bool> {
    let text = fs::read_to_string(directory.join(format!("scripts/scenarios/{name}.sh")))?;
    Ok(scripts.iter().any(|script| text.contains(script)))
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
    // The first run mostly waits for Debian's packages.
    let (has_hosts, launchers) = std::thread::scope(|scope| {
        let launchers = scope.spawn(|| run_scenario(directory, "launchers"));
        (systemd_hosts::provide(checkout, &bin, directory), launchers.join())
    });
    launchers.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
    if has_hosts? {
        ON_HOSTS.iter().try_for_each(|name| run_scenario(directory, name))?;
    }
    Ok(())
}

/// Gathers what the scenarios of the release in `dist` need. One installs it on a private copy of this machine.
pub(super) fn lay_out_release(checkout: &Checkout, dist: &Path, directory: &Path) -> Result<()> {
    let deploy = checkout.root.join("deploy");
    write_blocks(&deploy, &directory.join("blocks"))?;
    let mut copy = Command::new("cp");
    run_checked(copy.args(["--archive", "/var/lib/dpkg"]).args([dist, &deploy, directory]))?;
    let scripts = [checkout.root.join("tests/deploy"), directory.join("scripts")];
    run_checked(Command::new("cp").arg("--archive").args(scripts))
}

/// Gathers all that the scenarios need. Their mounts may hide the originals.
fn lay_out(checkout: &Checkout, image: &Image, names: &[String], directory: &Path) -> Result<()> {
    let chart = fs::read_to_string(checkout.root.join("deploy/helm/Chart.yaml"))?;
    let tag = chart.lines().find_map(|line| line.strip_prefix("appVersion: "));
    let tag = tag.context("the chart has no appVersion")?.trim_matches('"');
    oci::test_image(&image.files, tag, &directory.join("image.tar"))?;
    let bin = directory.join("bin");
    fs::create_dir(&bin)?;
    kubernetes_programs::link(checkout, directory)?;
    // Checkouts may share these through a mount, which no hard link crosses.
    fs::copy(tools::go_etcd(checkout)?, bin.join("go-etcd"))?;
    fs::copy(tools::go_etcdutl(checkout)?, bin.join("go-etcdutl"))?;
    let is_selected = |wanted: &str| names.iter().any(|name| name == wanted);
    if ["procedures", "backup", "values"].into_iter().any(is_selected) {
        provide_s3_server(checkout, &bin)?;
    }
    if is_selected("values") {
        fs::copy(tools::steady(checkout)?, bin.join("steady"))?;
    }
    if is_selected("endurance") {
        fs::hard_link(kubernetes_programs::prometheus(checkout)?, bin.join("prometheus"))?;
    }
    if ["upgraded_chart", "lost_volumes"].into_iter().any(is_selected) {
        let mut archive = Command::new("git");
        archive.current_dir(&checkout.root).args(["archive", "--output"]);
        run_checked(archive.arg(directory.join("released.tar")).args([LAST_RELEASE, "deploy"]))?;
    }
    if is_selected("real_launchers") {
        kubernetes_programs::build_client(checkout, "envtest-check", &bin)?;
    }
    if is_selected("undo") {
        kubernetes_programs::build_client(checkout, "informers", &bin)?;
    }
    let copy = |from: &Path, to: &str| {
        let mut copy = Command::new("cp");
        run_checked(copy.args(["--recursive", "--dereference"]).arg(from).arg(directory.join(to)))
    };
    fs::create_dir(directory.join("definitions"))?;
    let definitions = tools::all_definitions(&checkout.target.join("deploy-check"))?;
    definitions.iter().try_for_each(|crds| copy(crds, "definitions"))?;
    copy(&checkout.root.join("deploy"), "deploy")?;
    copy(&checkout.root.join("tests/deploy"), "scripts")
}

/// Copies conda-forge's SeaweedFS to `bin`. The cluster tests install it in the same directory.
fn provide_s3_server(checkout: &Checkout, bin: &Path) -> Result<()> {
    let prefix = checkout.target.join("seaweedfs");
    let program = prefix.join("bin/weed");
    if !program.is_file() {
        if run_checked(Command::new("micromamba").arg("--version")).is_err() {
            return left_out::note("backups to S3. Install micromamba, which fetches SeaweedFS");
        }
        let mut install = Command::new("micromamba");
        install.args(["create", "--yes", "--channel=conda-forge", "seaweedfs", "--prefix"]);
        run_checked(install.arg(&prefix))?;
    }
    fs::copy(program, bin.join("weed")).context("copying SeaweedFS")?;
    Ok(())
}

/// Returns the commands of each block, by its name `PAGE/HEADING-N`.
fn blocks(deploy: &Path) -> Result<BTreeMap<String, String>> {
    let mut blocks = BTreeMap::new();
    let manual = deploy.join("manual");
    for entry in fs::read_dir(&manual)? {
        let file = entry?.file_name();
        let Some(page) = file.to_str().and_then(|name| name.strip_suffix(".md")) else { continue };
        for (block, commands) in command_blocks::extract(&fs::read_to_string(manual.join(&file))?) {
            blocks.insert(format!("{page}/{block}"), commands);
        }
    }
    Ok(blocks)
}

/// Writes each block to a file of its name.
fn write_blocks(deploy: &Path, directory: &Path) -> Result<()> {
    for (name, commands) in blocks(deploy)? {
        let file = directory.join(name);
        fs::create_dir_all(file.parent().context("a block has no page")?)?;
        fs::write(file, commands)?;
    }
    Ok(())
}

pub(super) fn run_scenario(directory: &Path, name: &str) -> Result<()> {
    let mut command = Command::new("setpriv");
    command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    for name in ["KEYS", "SEED", "ROUNDS"] {
        command.envs(std::env::var_os(format!("ETCD_TEST_{name}")).map(|value| (name, value)));
    }
    if sources(directory, name, &[NODE_SCRIPTS, HOST_SCRIPTS].concat())? {
        command.args(["--pdeathsig=TERM", "bash", "scripts/node/cgroups.sh", "setpriv"]);
    }
    let rounds = std::env::var("ETCD_TEST_ROUNDS").ok().and_then(|it| it.parse().ok()).unwrap_or(0);
    let timeout = format!("{}m", TIMEOUT_MINUTES + ROUND_MINUTES * rounds);
    // Each program dies with its parent, and the namespaces with the last of them.
    command.args(["--pdeathsig=KILL", "timeout", "--foreground", "--signal=KILL", &timeout]);
    command.args(["setpriv", "--pdeathsig=KILL"]);
    command.args(["unshare", "--net", "--uts", "--ipc", "--pid", "--mount-proc", "--kill-child"]);
    command.args(["bash", "scripts/machine.sh", name]).current_dir(directory);
    let status = command.stdin(Stdio::null()).status().context("running setpriv")?;
    ensure!(status.success(), "{status}; the logs are in {}", directory.join(name).display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_block_of_the_manual_or_a_copy_of_it_must_be_covered() {
        let deploy = tempfile::tempdir().unwrap();
        fs::create_dir(deploy.path().join("manual")).unwrap();
        let page = "# A\n```sh\none\n```\n```sh\ntwo\n```\n  ```sh\n  one\n  ```\n";
        fs::write(deploy.path().join("manual/guide.md"), page).unwrap();
        let check = |covered| check_coverage(deploy.path(), covered);
        assert!(check("guide/a-1\n").unwrap_err().to_string().ends_with(r#"["guide/a-2"]"#));
        check("guide/a-1\nguide/a-2\n").unwrap();
    }
}
