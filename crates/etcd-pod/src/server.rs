//! The server's process.

use std::ffi::OsString;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use etcd_cli::Failure;
use etcd_client_core::log::log;
use rustix::process::{Pid, Signal, kill_process};
use tokio::signal::unix::{self, SignalKind};
use tokio::time::timeout;

use crate::Result;

/// A member stops in a second or two, and the rest lets a slow disk flush. If it is killed, it has more log to replay.
pub(super) const STOP_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Server {
    child: Child,
    child_signals: unix::Signal,
}

impl Server {
    /// It gets this process's variables, and these further ones. An empty one counts as not set.
    pub(super) fn start(command: &[OsString], variables: &[(&str, &str)]) -> Result<Server> {
        let child_signals = unix::signal(SignalKind::child())?;
        let program = Path::new(&command[0]);
        let child =
            Command::new(program).args(&command[1..]).envs(variables.iter().copied()).spawn();
        let child = child.map_err(|error| Failure::io("fork/exec", program, &error))?;
        Ok(Server { child, child_signals })
    }

    pub(super) async fn exited(&mut self) -> Result<ExitStatus> {
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            self.child_signals.recv().await;
        }
    }

    pub(super) fn has_exited(&mut self) -> Result<bool> {
        Ok(self.child.try_wait()?.is_some())
    }

    /// Makes it send its clients to other members. It keeps voting.
    pub(super) fn drain(&mut self) -> Result {
        self.signal(Signal::STKFLT)
    }

    pub(super) async fn stop(mut self) -> Result {
        self.signal(Signal::TERM)?;
        if timeout(STOP_TIMEOUT, self.exited()).await.is_err() {
            log("warn", "the server has not stopped in time, and is killed", &[]);
            self.signal(Signal::KILL)?;
        }
        self.exited().await.map(drop)
    }

    fn signal(&mut self, signal: Signal) -> Result {
        if !self.has_exited()? {
            kill_process(Pid::from_child(&self.child), signal).map_err(std::io::Error::from)?;
        }
        Ok(())
    }
}
