//! A server executable under test, and its label.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

/// One of the two servers that are compared.
#[derive(Debug, Clone)]
pub(crate) struct Program {
    /// The server's name in the tables.
    pub(crate) label: String,
    /// The executable.
    pub(crate) path: PathBuf,
}

impl Program {
    /// Returns the versions that `--version` prints, in one line.
    pub(crate) fn version(&self) -> Result<String> {
        let output = Command::new(&self.path)
            .arg("--version")
            .output()
            .with_context(|| format!("running {}", self.path.display()))?;
        Ok(server_versions(&String::from_utf8_lossy(&output.stdout)))
    }

    /// Whether it is a build of this project, and not etcd.
    pub(crate) fn is_this_server(&self) -> Result<bool> {
        Ok(self.version()?.contains("etcd-server"))
    }

    /// The etcdctl or etcdutl beside the server. For `etcd-3.7.5` that is `etcdctl-3.7.5`.
    pub(crate) fn tool(&self, name: &str) -> PathBuf {
        let server = self.path.file_name().unwrap_or_default().to_string_lossy();
        self.path
            .with_file_name(server.replacen("etcd-server", "etcd", 1).replacen("etcd", name, 1))
    }
}

/// Extracts the server's versions. etcd also prints its Go version and platform.
fn server_versions(text: &str) -> String {
    let lines = text.lines().map(str::trim).filter(|line| line.contains("Version: "));
    let own = lines.filter(|line| !line.starts_with("Go "));
    own.collect::<Vec<_>>().join(", ").replace("Version: ", "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_server_versions_are_reported() {
        let etcd = "etcd Version: 3.4.23\nGit SHA: Not provided\nGo Version: go1.19.8\n";
        assert_eq!(server_versions(etcd), "etcd 3.4.23");
        let this = "etcd Version: 3.7.1\netcd-server Version: 0.1.7 (Rust)\n";
        assert_eq!(server_versions(this), "etcd 3.7.1, etcd-server 0.1.7 (Rust)");
    }
}
