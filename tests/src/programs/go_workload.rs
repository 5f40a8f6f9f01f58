//! Runs `go/3.7/workload`: clients of etcd's Go library, which check their own results.

use std::path::PathBuf;

use crate::Process;
use crate::process::command_without_etcd_env;
use crate::programs::golang;

/// A running workload. It is killed when it is dropped.
pub struct GoWorkload {
    process: Process,
}

impl GoWorkload {
    /// Builds the program if necessary. A test calls this before it starts members: the compiler
    /// would starve them, and it has no network in their namespaces.
    pub fn build() -> PathBuf {
        golang::build_in("3.7", "./workload", "workload-3.7.5")
    }

    /// Starts a command with its flags against the member at `url`.
    ///
    /// # Panics
    ///
    /// If the program cannot be built or started.
    pub fn start(url: &str, arguments: &[&str]) -> GoWorkload {
        let mut command = command_without_etcd_env(GoWorkload::build());
        command.args(arguments).arg(format!("--endpoint={url}"));
        let log = tempfile::tempfile().expect("a temporary file");
        GoWorkload { process: Process::start("workload", &command, log) }
    }

    /// Waits until it has reported this text.
    #[track_caller]
    pub fn wait_for(&self, text: &str) {
        self.process.wait_for_line(text);
    }

    /// Waits until it exits, and returns its report.
    ///
    /// # Panics
    ///
    /// If a client got a wrong result, or none in time.
    #[track_caller]
    pub fn finish(mut self) -> String {
        assert!(self.process.wait_for_exit().success(), "a Go client has failed");
        self.process.lines().join("\n")
    }
}
