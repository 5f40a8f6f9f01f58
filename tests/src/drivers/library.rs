//! The client libraries, and the programs that drive them.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::golang;
use crate::process::command_without_etcd_env;
use crate::tier::Tier;

/// A client library at a pinned version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Library {
    /// The npm package `etcd3`.
    Node,
    /// Java's client.
    Jetcd,
    /// Python's client for asyncio.
    Aetcd,
    /// Patroni's client of the JSON API.
    Patroni,
    /// Erlang's client, as RabbitMQ ships it.
    Eetcd,
    /// etcd's Go client 3.5.0, with a newer gRPC.
    Go,
}

impl Library {
    /// Fetches all libraries and builds their drivers, unless that is done. Does nothing without micromamba on x86-64.
    ///
    /// # Panics
    ///
    /// When a download or a build fails.
    pub fn install_all() {
        Tier::Full.require("client libraries");
        let has_micromamba = Command::new("micromamba").arg("--version").output().is_ok();
        if !has_micromamba || !cfg!(target_arch = "x86_64") {
            return;
        }
        go_driver();
        let output = Command::new("bash").args(script()).arg("install").output();
        let output = output.expect("bash runs");
        let printed = [output.stdout, output.stderr].concat();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
    }

    /// The command that starts the library's driver.
    pub(super) fn command(self) -> Command {
        if self == Library::Go {
            return command_without_etcd_env(go_driver());
        }
        let mut command = command_without_etcd_env("bash");
        command.args(script()).arg("run").arg(format!("{self:?}").to_lowercase());
        command
    }
}

/// The script that installs and starts the drivers, and its directory.
fn script() -> [PathBuf; 2] {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("clients/drivers.sh");
    [script, golang::target_folder().join("clients")]
}

fn go_driver() -> PathBuf {
    golang::build_in("3.5.0", "./driver", "driver-3.5.0")
}
