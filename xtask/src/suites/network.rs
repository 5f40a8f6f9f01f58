//! A network namespace with only a loopback interface, so that every port is free.

use std::ffi::OsStr;
use std::process::Command;

use anyhow::Result;

use super::run_checked;

/// Dropping this deletes the namespace.
pub(crate) struct Network {
    name: String,
}

impl Network {
    /// Creates the namespace. Requires root.
    pub(crate) fn new() -> Result<Network> {
        let network = Network { name: format!("etcd-suites-{}", std::process::id()) };
        run_checked(Command::new("ip").args(["netns", "add", &network.name]))?;
        run_checked(network.command("ip").args(["link", "set", "lo", "up"]))?;
        Ok(network)
    }

    /// Returns a command that runs in the namespace.
    pub(crate) fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.name]).arg(program);
        command
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // `drop` cannot handle a failure to delete the namespace.
        let _ = Command::new("ip").args(["netns", "delete", &self.name]).status();
    }
}
