//! Runs `etcdutl` in a directory with fixtures.

use std::path::Path;
use std::process::{Command, Output};

use tempfile::TempDir;

use crate::fixtures;

/// Creates a temporary directory with the fixtures.
pub(crate) fn fixture_dir() -> TempDir {
    let directory = tempfile::tempdir().expect("a temporary directory");
    fixtures::create(directory.path());
    directory
}

pub(crate) fn etcdutl(directory: &Path, args: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_etcdutl"));
    command.args(args.split(' ')).current_dir(directory).output().expect("the program can be run")
}

/// Asserts that a command succeeds, and returns its output.
#[track_caller]
pub(crate) fn succeed(directory: &Path, args: &str) -> String {
    let output = etcdutl(directory, args);
    assert!(output.status.success(), "{args}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("it prints text")
}

/// Asserts that a command fails with an error that contains `reason`.
#[track_caller]
pub(crate) fn assert_fails(directory: &Path, args: &str, reason: &str) {
    let output = etcdutl(directory, args);
    let stderr = String::from_utf8_lossy(&output.stderr);
    let error = stderr.lines().last().unwrap_or_default();
    assert!(error.starts_with("Error: ") && error.contains(reason), "{args}: {stderr}");
    assert_eq!(output.status.code(), Some(1), "{args}");
    assert!(output.stdout.is_empty(), "{args}");
}

/// Restores `new.db` to `d`, as the first of two members.
#[track_caller]
pub(crate) fn restore_two(directory: &Path, more: &str) {
    let args = format!(
        "snapshot restore new.db --data-dir d --name a \
         --initial-cluster a=http://127.0.0.1:1,b=http://127.0.0.1:2 \
         --initial-advertise-peer-urls http://127.0.0.1:1{more}"
    );
    succeed(directory, &args);
}
