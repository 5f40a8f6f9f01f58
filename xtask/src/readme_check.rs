//! `cargo xtask readme-check`: runs the README's two commands on the last commit, in a fresh Debian
//! that has only what the README names. This machine's Rust toolchain stands in for rustup's.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};

use crate::checkout::Checkout;
use crate::debootstrap::Debootstrap;
use crate::subprocess::{output, run_checked};
use crate::timings::Timings;

/// The packages that the README names.
const NAMED_PACKAGES: [&str; 4] = ["sudo", "git", "gcc", "libc6-dev"];
/// What lets the system reach the network as this machine does.
const NETWORK_FILES: [&str; 3] =
    ["etc/hosts", "etc/resolv.conf", "etc/ssl/certs/ca-certificates.crt"];
const PATH: &str = "/opt/rust/bin:/usr/bin:/bin";

/// Takes a root, a toolchain and a command. In a chroot, the tests could make no user namespaces.
const ENTER: &str = r#"
PATH=/usr/sbin:/usr/bin:/sbin:/bin
mount --bind "$1" "$1"
cd "$1"
mkdir -p opt/rust
mount --bind -o ro "$2" opt/rust
mount -t proc proc proc
mount --rbind /sys sys
mount --rbind /dev dev
pivot_root . mnt
umount --lazy /mnt
shift 2
exec "$@"
"#;
const ADD_USER: &str = "
useradd --shell /bin/bash --user-group newcomer
chown -R newcomer: /home/newcomer
echo 'newcomer ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/newcomer
echo 'Defaults env_keep += \"http_proxy https_proxy no_proxy\"' >> /etc/sudoers.d/newcomer
";

/// The first command may use sudo and the network. The second gets neither.
pub(crate) fn run(checkout: &Checkout, debian: &Debootstrap) -> Result<()> {
    ensure!(rustix::process::geteuid().is_root(), "debootstrap needs root: run this with sudo");
    let sysroot = output(Command::new("rustc").args(["--print", "sysroot"]))?;
    let system =
        System { root: checkout.target.join("readme-check"), toolchain: sysroot.trim().into() };
    if system.root.exists() {
        fs::remove_dir_all(&system.root).context("removing the system of an earlier run")?;
    }
    Timings::run_and_report(|timings| {
        let clone = timings.part("debootstrap", || system.install(checkout, debian))?;
        let readme = fs::read_to_string(clone.join("README.md"))?;
        let second = second_command(&readme).context("the README has no second command")?;
        // Without namespaces, the second command would pass without its cluster tests.
        system.run(&[], "unshare --map-root-user --net --mount true")?;
        timings.part("the first command and the tour", || system.run(&[], ".ci/tour"))?;
        fs::remove_file(system.root.join("etc/sudoers.d/newcomer"))?;
        timings.part("the second command", || system.run(&["--net"], second))
    })
    .with_context(|| format!("the system stays in {}", system.root.display()))?;
    fs::remove_dir_all(&system.root).context("removing the system")
}

fn second_command(readme: &str) -> Option<&str> {
    readme.lines().skip_while(|line| *line != "```sh").nth(2)
}

/// The fresh Debian.
struct System {
    root: PathBuf,
    toolchain: PathBuf,
}

impl System {
    /// Installs the packages, adds a user, and returns the user's clone.
    fn install(&self, checkout: &Checkout, debian: &Debootstrap) -> Result<PathBuf> {
        // rustup's installer needs the certificates, so every machine with rustup has them.
        debian.install(&self.root, &[&NAMED_PACKAGES[..], &["ca-certificates"]].concat())?;
        for file in NETWORK_FILES {
            fs::copy(Path::new("/").join(file), self.root.join(file)).context(file)?;
        }
        let clone = self.root.join("home/newcomer/etcd");
        let mut git = Command::new("git");
        run_checked(git.args(["clone", "--no-hardlinks"]).arg(&checkout.root).arg(&clone))?;
        run_checked(self.enter(&[]).args(["sh", "-ec", ADD_USER]))?;
        Ok(clone)
    }

    /// Runs a line of shell in the clone, as the user, and in these further namespaces.
    fn run(&self, namespaces: &[&str], line: &str) -> Result<()> {
        let mut command = self.enter(namespaces);
        command.args(["setpriv", "--reuid=newcomer", "--regid=newcomer", "--init-groups"]);
        command.args(["env", "--chdir=/home/newcomer/etcd", "HOME=/home/newcomer"]);
        // The shell stays the namespace's first process, which reaps the orphans.
        command.args([&format!("PATH={PATH}"), "bash", "-c", &format!("{line}\nexit")]);
        let status = command.status().context("running unshare")?;
        ensure!(status.success(), "`{line}` failed: {status}");
        Ok(())
    }

    /// Returns a command whose further arguments run as root in the system.
    fn enter(&self, namespaces: &[&str]) -> Command {
        let is_proxy = |name: &str| name.to_ascii_lowercase().ends_with("_proxy");
        let mut command = Command::new("unshare");
        command.env_clear().envs(env::vars_os().filter(|it| is_proxy(&it.0.to_string_lossy())));
        command.args(["--mount", "--pid", "--kill-child"]).args(namespaces);
        command.args(["/bin/sh", "-ec", ENTER, "sh"]).args([&self.root, &self.toolchain]);
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_readme_names_the_packages_and_has_the_tests_as_its_second_command() {
        let readme = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../README.md"));
        let readme = readme.unwrap();
        let line = readme.lines().find(|line| line.contains("rustup")).unwrap();
        assert!(NAMED_PACKAGES.iter().all(|package| line.contains(package)), "{line}");
        let second = second_command(&readme).unwrap();
        assert_eq!(second.split('#').next().unwrap().trim(), "cargo xtask test");
    }
}
