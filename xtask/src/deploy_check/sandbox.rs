//! Runs a member's process with its own root file system, user and network namespace.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};

use crate::dist::oci::IMAGE_PATH;
use crate::rocksdb::tail;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How much of a log is shown.
const LOG_LINES: usize = 20;

/// How the process is deployed, which determines how it must react to SIGTERM.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// PID 1 of a container. It exits with status 0 on SIGTERM.
    Container,
    /// A systemd service. It terminates by the signal itself.
    Service,
}

/// The program to run, and where.
pub(crate) struct LaunchSpec<'a> {
    pub(crate) role: Role,
    /// The network namespace.
    pub(crate) namespace: &'a str,
    pub(crate) root: &'a Path,
    /// The working directory, inside `root`.
    pub(crate) directory: &'a str,
    /// User and group.
    pub(crate) user: (u32, u32),
    pub(crate) command: &'a [String],
    /// The complete environment; nothing is inherited.
    pub(crate) environment: &'a BTreeMap<String, String>,
}

/// A running member. It is killed when this is dropped.
pub(crate) struct SandboxedProcess {
    role: Role,
    child: Child,
    log: PathBuf,
}

impl SandboxedProcess {
    /// Starts the process with its output redirected to `log`.
    pub(crate) fn start(launch: &LaunchSpec<'_>, log: &Path) -> Result<SandboxedProcess> {
        let output = File::create(log).with_context(|| format!("creating {}", log.display()))?;
        let mut command = Command::new("setpriv");
        command.env_clear().env("PATH", IMAGE_PATH).envs(launch.environment);
        command.args(["--pdeathsig", "KILL", "--", "ip", "netns", "exec", launch.namespace]);
        command.args(["unshare", "--mount", "--mount-proc"]);
        if launch.role == Role::Container {
            command.args(["--pid", "--fork"]);
        }
        command.arg("--root").arg(launch.root).args(["--wd", launch.directory]);
        command.arg(format!("--setgid={}", launch.user.1));
        command.arg(format!("--setuid={}", launch.user.0));
        command.arg("--").args(launch.command);
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let child = command.spawn().with_context(|| format!("running {command:?}"))?;
        Ok(SandboxedProcess { role: launch.role, child, log: log.to_path_buf() })
    }

    /// Fails with the end of the log if the process has exited.
    pub(crate) fn check_running(&mut self) -> Result<()> {
        match self.child.try_wait()? {
            None => Ok(()),
            Some(status) => bail!("the member exited unexpectedly: {status}. {}", self.log_tail()),
        }
    }

    /// Sends SIGTERM, waits for the exit, and checks that the exit status fits the role.
    pub(crate) fn stop(mut self, timeout: Duration) -> Result<()> {
        self.check_running()?;
        let process = self.process().context("the process is not there")?;
        kill_process(process, Signal::TERM).context("sending SIGTERM to the member")?;
        let status = self.wait_for_exit(timeout)?;
        let exited_cleanly = match self.role {
            Role::Container => status.code() == Some(0),
            Role::Service => status.signal() == Some(Signal::TERM.as_raw()),
        };
        if !exited_cleanly {
            bail!("unexpected exit status after SIGTERM: {status}. {}", self.log_tail());
        }
        Ok(())
    }

    /// Returns the log's path and last lines, for an error message.
    pub(crate) fn log_tail(&self) -> String {
        let text = fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text).into_owned();
        format!("Its log {} ends with\n{}", self.log.display(), tail(&text, LOG_LINES))
    }

    fn wait_for_exit(&mut self, timeout: Duration) -> Result<ExitStatus> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            if Instant::now() > deadline {
                bail!("the member has not exited within {timeout:?}. {}", self.log_tail());
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the member's PID. In a PID namespace, the member is the child of `unshare`.
    fn process(&self) -> Option<Pid> {
        let child_pid = self.child.id();
        let number = match self.role {
            Role::Service => i32::try_from(child_pid).ok()?,
            Role::Container => {
                let children =
                    fs::read_to_string(format!("/proc/{child_pid}/task/{child_pid}/children"));
                children.ok()?.split_whitespace().next()?.parse().ok()?
            }
        };
        Pid::from_raw(number)
    }
}

impl Drop for SandboxedProcess {
    fn drop(&mut self) {
        // The process may have exited already.
        if let Ok(None) = self.child.try_wait() {
            if let Some(process) = self.process() {
                let _ = kill_process(process, Signal::KILL);
            }
            let _ = self.child.kill();
        }
        let _ = self.child.wait();
    }
}
