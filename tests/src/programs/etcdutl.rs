//! Runs etcd's own etcdutl, and builds the etcd server of the same version.

use crate::Release;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// One version of etcdutl, built once from Go modules.
#[derive(Debug, Clone)]
pub struct Etcdutl {
    program: PathBuf,
}

/// The output of `etcdutl snapshot status`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotStatus {
    /// The revision of the last record.
    pub revision: i64,
    /// The number of keys at that revision.
    pub total_keys: i64,
    /// The bytes of the file that are in use.
    pub total_size: i64,
    /// The snapshot's storage version.
    pub version: String,
}

impl Etcdutl {
    /// The etcdutl of a release, which must be 3.7 or later.
    ///
    /// # Panics
    ///
    /// When Go is not installed or cannot build it.
    pub fn of(release: Release) -> Etcdutl {
        Etcdutl { program: release.build("etcdutl") }
    }

    /// Version 3.7.5.
    ///
    /// # Panics
    ///
    /// When Go is not installed or cannot build it.
    pub fn newest() -> Etcdutl {
        static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
        let build = || Release::V3_7.build("etcdutl");
        Etcdutl { program: PROGRAM.get_or_init(build).clone() }
    }

    /// Runs etcdutl and returns its standard output.
    ///
    /// # Panics
    ///
    /// When it fails.
    #[track_caller]
    pub fn succeed(&self, arguments: &[&str]) -> String {
        let output = Command::new(&self.program).args(arguments).output();
        let output = output.unwrap_or_else(|error| panic!("{}: {error}", self.program.display()));
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "etcdutl {}: {errors}", arguments.join(" "));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }

    /// Checks the pages of a snapshot's file and all its records.
    ///
    /// # Panics
    ///
    /// When it finds anything wrong.
    #[track_caller]
    pub fn snapshot_status(&self, file: &Path) -> SnapshotStatus {
        let path = file.to_string_lossy();
        let json = self.succeed(&["snapshot", "status", &path, "--write-out=json"]);
        let status: serde_json::Value = serde_json::from_str(&json).expect("it prints JSON");
        let number = |name: &str| status[name].as_i64().unwrap_or_else(|| panic!("{name}: {json}"));
        SnapshotStatus {
            revision: number("revision"),
            total_keys: number("totalKey"),
            total_size: number("totalSize"),
            version: status["version"].as_str().unwrap_or_default().to_owned(),
        }
    }
}

/// The server of etcd 3.7.5, built once from Go modules.
///
/// # Panics
///
/// When Go is not installed or cannot build it.
pub fn newest_server() -> PathBuf {
    static PROGRAM: OnceLock<PathBuf> = OnceLock::new();
    PROGRAM.get_or_init(|| Release::V3_7.server()).clone()
}
