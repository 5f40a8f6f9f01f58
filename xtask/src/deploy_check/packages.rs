//! `cargo xtask dist-check`: installs and runs what `dist` made for this machine's architecture.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::image::{RootFs, check_programs};
use super::network::Network;
use super::notify_socket::NotifySocket;
use super::sandbox::{LaunchSpec, Role, SandboxedProcess};
use super::systemd_unit::{Unit, environment};
use super::{chart, clear, scenarios};
use crate::checkout::Checkout;
use crate::debootstrap::Debootstrap;
use crate::dist::oci::IMAGE_PATH;
use crate::dist::{find, find_by_end, verify_checksums};
use crate::subprocess::{output, run_checked};
use crate::timings::Timings;

const TIMEOUT: Duration = Duration::from_secs(120);
const PUT: &str = "etcdctl --command-timeout=60s put key value";
const GET: &str = "etcdctl --command-timeout=60s get key --print-value-only";

/// Options of `dist-check`.
#[derive(clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    debian: Debootstrap,
    /// Leave out the fresh Debian, which takes most of the time.
    #[arg(long)]
    without_debootstrap: bool,
}

/// Checks the archive, the image, the chart and the Debian package.
pub(crate) fn run(checkout: &Checkout, options: &Options) -> Result<()> {
    ensure!(rustix::process::geteuid().is_root(), "debootstrap needs root: run this with sudo");
    let dist = checkout.target.join("dist");
    verify_checksums(&dist)?;
    let scratch = checkout.target.join("dist-check");
    clear(&scratch)?;
    let network = Network::new(&[Ipv4Addr::new(192, 0, 2, 1)])?;
    let system = |name| System {
        root: RootFs { host_path: scratch.join(name) },
        namespace: network.name(0),
    };
    Timings::run_and_report(|timings| {
        timings.part("archive", || archive(&find(&dist, "tar.gz")?, &system("archive")))?;
        timings.part("image", || image(&find(&dist, "oci")?, &system("bundle/rootfs")))?;
        timings.part("chart", || chart::check_archive(checkout, &find_by_end(&dist, ".tgz")?))?;
        // The page names the files for amd64.
        if cfg!(target_arch = "x86_64") {
            timings.part("commands", || {
                scenarios::run_packages(checkout, &dist, &scratch.join("commands"))
            })?;
        }
        if options.without_debootstrap {
            return Ok(());
        }
        timings.part("debootstrap", || {
            options.debian.install(&scratch.join("debian"), &["systemd"])
        })?;
        timings.part("package", || package(&find(&dist, "deb")?, &system("debian")))
    })?;
    fs::remove_dir_all(&scratch).context("removing the installed systems")
}

/// Unpacks the archive into an empty root, where a member must run and be found by its name.
fn archive(file: &Path, system: &System<'_>) -> Result<()> {
    system.root.create_directory("/bin", (0, 0), 0o755)?;
    system.root.create_directory("/proc", (0, 0), 0o755)?;
    let mut tar = Command::new("tar");
    tar.arg("xzf").arg(file).arg("--strip-components=1");
    run_checked(tar.current_dir(system.root.path("/bin")))?;
    system.root.write_file("/etc/hosts", "127.0.0.1 localhost member\n", (0, 0), 0o644)?;
    // The programs must not depend on the modules of another glibc.
    system.root.write_file("/etc/nsswitch.conf", "hosts: foreign\n", (0, 0), 0o644)?;
    let member = system.start(LaunchSpec {
        role: Role::Container,
        namespace: system.namespace,
        root: &system.root.host_path,
        directory: "/",
        user: (0, 0),
        command: &["/bin/etcd".to_owned()],
        environment: &BTreeMap::new(),
    })?;
    system.run(&format!("{PUT} --endpoints=member:2379"))?;
    system.run("etcdutl follow --copy-only --cut-over --from=member:2379 --data-dir=/copy")?;
    member.stop(TIMEOUT)
}

/// Has umoci verify and unpack the image, and runs the process that umoci derives from it.
fn image(layout: &Path, system: &System<'_>) -> Result<()> {
    let bundle = system.root.host_path.parent().context("a root has no parent directory")?;
    let tag = output(Command::new("umoci").args(["list", "--layout"]).arg(layout))?;
    let image = format!("{}:{}", layout.display(), tag.trim());
    run_checked(Command::new("umoci").args(["unpack", "--image", &image]).arg(bundle))?;
    check_programs(&system.root.host_path)?;
    let config: Value = serde_json::from_slice(&fs::read(bundle.join("config.json"))?)?;
    let process = &config["process"];
    ensure!(process["user"]["uid"] == 0, "the image forces a user");
    // A container runtime provides these.
    system.root.create_directory("/proc", (0, 0), 0o755)?;
    system.root.write_file("/etc/hosts", "127.0.0.1 localhost\n", (0, 0), 0o644)?;
    let member = system.start(LaunchSpec {
        role: Role::Container,
        namespace: system.namespace,
        root: &system.root.host_path,
        directory: process["cwd"].as_str().context("the image has no working directory")?,
        user: (0, 0),
        command: &serde_json::from_value::<Vec<String>>(process["args"].clone())?,
        environment: &BTreeMap::new(),
    })?;
    system.run(PUT)?;
    system.run("etcdctl snapshot save /tmp/snapshot")?;
    system.run("etcdutl snapshot status /tmp/snapshot")?;
    member.stop(TIMEOUT)
}

/// A key must survive removing, purging and reinstalling the package.
fn package(file: &Path, system: &System<'_>) -> Result<()> {
    fs::copy(file, system.root.path("/package.deb"))?;
    system.root.write_file("/etc/hosts", "127.0.0.1 localhost\n", (0, 0), 0o644)?;
    system.run("dpkg --install /package.deb")?;
    system.run("systemd-analyze verify --man=no etcd.service etcd-backup-verify.timer")?;
    system.run("systemctl enable etcd")?;
    let member = start_unit(system)?;
    system.run(PUT)?;
    member.stop(TIMEOUT)?;
    let exists = |path| system.root.path(path).symlink_metadata().is_ok();
    system.run("dpkg --remove etcd-rust")?;
    ensure!(!exists("/usr/bin/etcd"), "removal left the server");
    ensure!(exists("/etc/etcd/etcd.conf"), "removal took the configuration");
    system.run("dpkg --purge etcd-rust")?;
    for path in ["/etc/etcd", "/etc/systemd/system/multi-user.target.wants/etcd.service"] {
        ensure!(!exists(path), "purging left {path}");
    }
    system.run("dpkg --install /package.deb")?;
    let member = start_unit(system)?;
    ensure!(system.run(GET)? == "value\n", "the data did not survive the removal");
    member.stop(TIMEOUT)
}

/// Runs the installed unit's command line as its user, with the installed configuration.
fn start_unit(system: &System<'_>) -> Result<SandboxedProcess> {
    let unit = Unit::parse(&system.run("cat /lib/systemd/system/etcd.service")?)?;
    let id = |flag| -> Result<u32> {
        Ok(system.run(&format!("id {flag} {}", unit.only("User")?))?.trim().parse()?)
    };
    system.start(LaunchSpec {
        role: Role::Service,
        namespace: system.namespace,
        root: &system.root.host_path,
        directory: "/",
        user: (id("--user")?, id("--group")?),
        command: &unit.command()?,
        environment: &environment(&system.run("cat /etc/etcd/etcd.conf")?)?,
    })
}

/// A root file system and a network namespace.
struct System<'a> {
    root: RootFs,
    namespace: &'a str,
}

impl System<'_> {
    /// Runs a command line inside, and returns what it prints.
    fn run(&self, line: &str) -> Result<String> {
        let mut command = Command::new("ip");
        command.env_clear().env("PATH", IMAGE_PATH).args(["netns", "exec", self.namespace]);
        command.args(["unshare", "--pid", "--fork", "--mount-proc", "--root"]);
        output(command.arg(&self.root.host_path).args(line.split(' ')))
    }

    /// Starts a member, and waits until it reports that it serves.
    fn start(&self, launch: LaunchSpec<'_>) -> Result<SandboxedProcess> {
        self.root.create_directory("/run/check", (0, 0), 0o755)?;
        let notify = NotifySocket::listen(&self.root.path("/run/check"), "notify")?;
        let mut environment = launch.environment.clone();
        environment.insert("NOTIFY_SOCKET".to_owned(), "/run/check/notify".to_owned());
        let launch = LaunchSpec { environment: &environment, ..launch };
        let member = SandboxedProcess::start(&launch, &self.root.host_path.with_extension("log"))?;
        notify.wait(TIMEOUT).with_context(|| member.log_tail())?;
        Ok(member)
    }
}
