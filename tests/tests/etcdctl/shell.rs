//! Runs shell commands that call etcdctl.

use etcd_tests::Etcdctl;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// An empty working directory, with one etcdctl first in the `PATH`.
pub(crate) struct Shell {
    directory: TempDir,
    endpoints: String,
}

impl Shell {
    pub(crate) fn new(etcdctl: &Etcdctl, endpoints: &str) -> Shell {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let link = directory.path().join("etcdctl");
        std::os::unix::fs::symlink(etcdctl.program(), link).expect("the directory is empty");
        Shell { directory, endpoints: endpoints.to_owned() }
    }

    /// A bash that runs `commands` with the functions of `prelude.sh`.
    pub(crate) fn command(&self, commands: &str) -> Command {
        let path = std::env::var("PATH").expect("there is a PATH");
        let mut command = Command::new("timeout");
        command
            .args(["--signal=KILL", "180", "bash", "--norc", "-c", commands])
            .current_dir(&self.directory)
            .env_clear()
            .env("PATH", format!("{}:{path}", self.directory.path().display()))
            .env("BASH_ENV", script_path("prelude"))
            .env("ETCDCTL_ENDPOINTS", &self.endpoints);
        command
    }
}

pub(crate) fn script(name: &str) -> String {
    fs::read_to_string(script_path(name)).expect("the script is there")
}

fn script_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("scripts/etcdctl-shell/{name}.sh"))
}
