//! Installs packages with apt-get, as root or through sudo.

use std::os::unix::fs::MetadataExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use crate::prerequisite::has_program;

/// Unattended upgrades of a new machine can hold apt's locks for many minutes.
const LOCK_TIMEOUT: Duration = Duration::from_hours(1);
const LOCK_RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The permission to run apt-get.
pub(crate) struct Apt {
    uses_sudo: bool,
}

impl Apt {
    /// Returns `None` if the machine has no apt-get, or the user cannot become root. On a terminal,
    /// sudo may ask for a password.
    pub(crate) fn find() -> Option<Apt> {
        let is_root = fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0);
        let may_sudo = || Command::new("sudo").arg("true").status().is_ok_and(|it| it.success());
        (has_program("apt-get") && (is_root || may_sudo())).then_some(Apt { uses_sudo: !is_root })
    }

    pub(crate) fn install(&self, packages: &[&str]) -> io::Result<()> {
        say!("Installing {}", packages.join(" "));
        // A fresh machine has no package lists.
        if let Err(error) = run_when_unlocked(self.command().arg("update"), LOCK_TIMEOUT) {
            say!("{error}\nContinuing with the existing package lists");
        }
        let mut install = self.command();
        install.args(["install", "--yes", "--no-install-recommends"]).args(packages);
        run_when_unlocked(&mut install, LOCK_TIMEOUT)
    }

    fn command(&self) -> Command {
        let mut command = Command::new(if self.uses_sudo { "sudo" } else { "env" });
        // sudo drops the caller's environment. A held lock is recognized by its English message.
        command.args(self.uses_sudo.then_some("env"));
        command.args(["DEBIAN_FRONTEND=noninteractive", "LC_ALL=C", "apt-get", "-qq"]);
        command.stdin(Stdio::null());
        command
    }
}

/// Runs the command again for as long as another process holds a lock. apt-get's own option
/// `DPkg::Lock::Timeout` waits neither for the lock of the lists nor for that of the downloads.
fn run_when_unlocked(command: &mut Command, timeout: Duration) -> io::Result<()> {
    let deadline = Instant::now() + timeout;
    let mut reported = String::new();
    loop {
        let output = command.output()?;
        if output.status.success() {
            return Ok(());
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        match errors.lines().find(|line| line.contains("Could not get lock")) {
            Some(line) if Instant::now() < deadline => {
                if line != reported {
                    say!("Waiting for another package manager. {}", line.trim_start_matches("E: "));
                    line.clone_into(&mut reported);
                }
                thread::sleep(LOCK_RETRY_INTERVAL);
            }
            _ => return Err(io::Error::other(format!("apt-get failed:\n{}", errors.trim_end()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a command that fails once with the message, and then succeeds.
    fn after_one_failure(message: &str, timeout: Duration) -> Result<(), String> {
        let directory = tempfile::tempdir().unwrap();
        let script = r#"[ -e failed ] || { touch failed; echo "$0" >&2; exit 100; }"#;
        let mut command = Command::new("sh");
        command.args(["-c", script, message]).current_dir(&directory);
        run_when_unlocked(&mut command, timeout).map_err(|error| error.to_string())
    }

    #[test]
    fn only_a_held_lock_is_waited_for_and_only_until_the_timeout() {
        let held = "E: Could not get lock /var/lib/dpkg/lock-frontend. It is held by process 7";
        assert_eq!(after_one_failure(held, LOCK_TIMEOUT), Ok(()));
        assert!(after_one_failure(held, Duration::ZERO).unwrap_err().ends_with(held));
        let unknown = "E: Unable to locate package g++";
        assert!(after_one_failure(unknown, LOCK_TIMEOUT).unwrap_err().ends_with(unknown));
    }
}
