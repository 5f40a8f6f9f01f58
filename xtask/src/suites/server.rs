//! The servers that a suite talks to.
//!
//! They do not use the clusters of etcd-tests, because the first command would then have to compile that crate.

use std::fs::{self, File};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::RunContext;
use super::network::Network;

const READY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Running members with ports from 2379 up. Dropping this kills them.
pub(crate) struct Servers {
    members: Vec<Child>,
}

impl Servers {
    /// Starts one member per name, each with `flags`, and waits until they serve.
    pub(crate) fn start(
        context: &RunContext,
        network: &Network,
        names: &[&str],
        flags: &[&str],
    ) -> Result<Servers> {
        let client = |index: usize| format!("http://localhost:{}", 2379 + 10 * index);
        let peer = |index: usize| format!("http://localhost:{}", 2380 + 10 * index);
        let cluster: Vec<String> = names
            .iter()
            .enumerate()
            .map(|(index, name)| format!("{name}={}", peer(index)))
            .collect();
        let mut servers = Servers { members: Vec::new() };
        for (index, &name) in names.iter().enumerate() {
            let data = context.work_directory.join(format!("{name}.etcd"));
            if data.exists() {
                fs::remove_dir_all(&data)
                    .with_context(|| format!("removing {}", data.display()))?;
            }
            let log = context.work_directory.join(format!("{name}.log"));
            let log = File::create(&log).with_context(|| format!("creating {}", log.display()))?;
            let mut command = network.command(&context.server);
            // The Python suite finds its servers by their command lines, which must have this form.
            command.args(["--name", name, "--data-dir"]).arg(&data);
            command.args(["--listen-client-urls", &client(index)]);
            command.args(["--advertise-client-urls", &client(index)]);
            command.args(["--listen-peer-urls", &peer(index)]);
            command.args(["--initial-advertise-peer-urls", &peer(index)]);
            command.args(["--initial-cluster", &cluster.join(",")]);
            command.args(flags).stdout(Stdio::null()).stderr(log);
            servers.members.push(command.spawn().with_context(|| format!("running {command:?}"))?);
        }
        for index in 0..names.len() {
            servers.wait(network, &client(index))?;
        }
        Ok(servers)
    }

    fn wait(&mut self, network: &Network, url: &str) -> Result<()> {
        let deadline = Instant::now() + READY_TIMEOUT;
        loop {
            for member in &mut self.members {
                if let Some(status) = member.try_wait()? {
                    bail!("a server ended: {status}");
                }
            }
            let mut probe = network.command("etcdctl");
            probe.args(["--endpoints", url, "endpoint", "health"]);
            probe.env("ETCDCTL_API", "3").stdout(Stdio::null()).stderr(Stdio::null());
            if probe.status().context("running etcdctl")?.success() {
                return Ok(());
            }
            if Instant::now() > deadline {
                bail!("{url} does not serve within {READY_TIMEOUT:?}");
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        for member in &mut self.members {
            // The process may have exited already.
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}
