//! Runs etcdctl and curl inside a network namespace.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use super::subprocess::{output, run_checked};

/// A shell script that mounts its first argument over `/etc/hosts` and executes the others.
const WITH_HOSTS_FILE: &str = "mount --bind \"$0\" /etc/hosts && exec \"$@\"";

/// curl's exit codes for a connection that the server ends in or after the TLS handshake.
const REFUSALS: [i32; 4] = [35, 52, 55, 56];

/// A client's CA certificate, certificate and private key.
#[derive(Clone)]
pub(crate) struct Identity {
    pub(crate) authority: PathBuf,
    pub(crate) certificate: PathBuf,
    pub(crate) key: PathBuf,
}

/// A client in a network namespace.
pub(crate) struct Client<'a> {
    pub(crate) etcdctl: &'a Path,
    pub(crate) namespace: &'a str,
    /// The file that replaces `/etc/hosts`.
    pub(crate) hosts_file: &'a Path,
    pub(crate) identity: Option<&'a Identity>,
}

impl Client<'_> {
    /// Writes a key through one member and reads it through each.
    pub(crate) fn put_and_get(&self, endpoints: &[String], key: &str) -> Result<()> {
        self.run(&endpoints[..1], &["put", key, &value(endpoints)])?;
        self.get(endpoints, key)
    }

    /// Checks that each member returns the value that `put_and_get` wrote.
    pub(crate) fn get(&self, endpoints: &[String], key: &str) -> Result<()> {
        let value = value(endpoints);
        for endpoint in endpoints.chunks(1) {
            let read = self.run(endpoint, &["get", key, "--print-value-only"])?;
            ensure!(
                read.trim_end() == value,
                "{endpoint:?} returned {read:?} instead of {value:?}"
            );
        }
        Ok(())
    }

    fn run(&self, endpoints: &[String], arguments: &[&str]) -> Result<String> {
        let mut command = self.command(self.etcdctl);
        command.env("ETCDCTL_ENDPOINTS", endpoints.join(","));
        if let Some(identity) = self.identity {
            command.env("ETCDCTL_CACERT", &identity.authority);
            command.env("ETCDCTL_CERT", &identity.certificate);
            command.env("ETCDCTL_KEY", &identity.key);
        }
        output(command.args(arguments))
    }

    /// Returns the response body. Fails on an HTTP error.
    pub(crate) fn fetch(&self, url: &str) -> Result<String> {
        let mut command = self.command(Path::new("curl"));
        command.args(["--silent", "--show-error", "--fail", "--max-time", "10"]);
        output(command.args(["--noproxy", "*", url]))
    }

    /// Fails unless each of the comma-separated URLs has a listener that refuses this client.
    pub(crate) fn check_refused(&self, urls: &str) -> Result<()> {
        for url in urls.split(',') {
            let mut curl = self.command(Path::new("curl"));
            curl.args(["--insecure", "--http1.1", "--max-time", "10", "--noproxy", "*"]);
            if let Some(identity) = self.identity {
                curl.arg("--cert").arg(&identity.certificate).arg("--key").arg(&identity.key);
            }
            let status = curl.arg(format!("{url}/version")).output()?.status;
            ensure!(
                status.code().is_some_and(|code| REFUSALS.contains(&code)),
                "{url} does not refuse an unprivileged client (curl: {status})"
            );
        }
        Ok(())
    }

    /// Whether a GET of the URL succeeds.
    pub(crate) fn is_healthy(&self, url: &str) -> bool {
        let mut command = self.command(Path::new("curl"));
        run_checked(command.args(["--silent", "--fail", "--max-time", "10", "--noproxy", "*", url]))
            .is_ok()
    }

    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", self.namespace, "unshare", "--mount", "sh", "-euc"]);
        command.arg(WITH_HOSTS_FILE).arg(self.hosts_file).arg(program);
        command
    }
}

/// Returns the value that `put_and_get` writes.
fn value(endpoints: &[String]) -> String {
    format!("put through {}", endpoints[0])
}
