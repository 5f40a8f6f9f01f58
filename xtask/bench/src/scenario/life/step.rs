//! Measures one step in the life of a store, and notes where it breaks a rule.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use tokio::process::Command;

use crate::client::admin_client::AdminClient;
use crate::cluster::Cluster;
use crate::figures::Figures;
use crate::load::light::LightLoad;
use crate::resource_usage::{peak_resident_bytes, reset_peak};

const MIB: f64 = (1 << 20) as f64;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// A step that has begun.
pub(super) struct Step {
    begin: Instant,
    load: Option<Loaded>,
    /// The most that a tool of this step had resident.
    tool_bytes: u64,
}

/// The member that serves the light load.
struct Loaded {
    load: LightLoad,
    admin: AdminClient,
    first_term: u64,
}

impl Step {
    /// Begins a step during which no member serves.
    pub(super) fn outage() -> Step {
        Step { begin: Instant::now(), load: None, tool_bytes: 0 }
    }

    /// Begins a step during which `member` serves the light load.
    pub(super) async fn under_load(cluster: &Cluster, member: SocketAddr) -> Result<Step> {
        cluster.processes().try_for_each(reset_peak)?;
        let admin = AdminClient::new(member)?;
        let first_term = admin.status().await?.raft_term;
        let load = Some(Loaded { load: LightLoad::start(member).await?, admin, first_term });
        Ok(Step { load, ..Step::outage() })
    }

    /// Does work of the benchmark, whose time does not count.
    pub(super) fn pause<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let begin = Instant::now();
        let result = work();
        self.begin += begin.elapsed();
        result
    }

    /// Runs a tool to its end, which must be a success.
    pub(super) async fn run(&mut self, tool: &Path, arguments: &[String]) -> Result<()> {
        let mut command = Command::new(tool);
        command.args(arguments).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = command.kill_on_drop(true).spawn();
        let child = child.with_context(|| format!("starting {}", tool.display()))?;
        let process = child.id().context("the tool has no process id")?;
        let mut ended = std::pin::pin!(child.wait_with_output());
        let output = loop {
            // A process that has just ended has no memory.
            self.tool_bytes = self.tool_bytes.max(peak_resident_bytes(process).unwrap_or(0));
            if let Ok(output) = tokio::time::timeout(SAMPLE_INTERVAL, &mut ended).await {
                break output?;
            }
        };
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{} {arguments:?} has failed:\n{errors}", tool.display());
        Ok(())
    }

    /// Ends the step. All members must run, or none.
    pub(super) async fn finish(self, cluster: &Cluster) -> Result<Figures> {
        let mut figures = Figures::default();
        figures.set("seconds", self.begin.elapsed().as_secs_f64());
        if let Some(Loaded { load, admin, first_term }) = self.load {
            load.finish(&mut figures).await?;
            figures.set("new terms", (admin.status().await?.raft_term - first_term) as f64);
        }
        let members = cluster.processes().filter_map(|process| peak_resident_bytes(process).ok());
        figures.set("peak MiB", members.fold(self.tool_bytes, u64::max) as f64 / MIB);
        let disk_bytes = cluster.disk_bytes_of_each()?.into_iter().max().unwrap_or(0);
        figures.set("disk MiB", disk_bytes as f64 / MIB);
        Ok(figures)
    }
}

/// What this server's figures of a step show that must not happen.
pub(super) fn broken_rules(
    figures: &Figures,
    memory_limit: u64,
    handovers: u8,
) -> Vec<&'static str> {
    let rules = [
        ("failed puts", 0.0, "a put has failed"),
        ("new terms", f64::from(handovers), "there was an election"),
        ("peak MiB", memory_limit as f64 / MIB, "a process has exceeded the memory limit"),
    ];
    let is_over = |name, most| figures.get(name).is_some_and(|value| value > most);
    rules.into_iter().filter(|(name, most, _)| is_over(*name, *most)).map(|rule| rule.2).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_planned_handover_is_no_election() {
        let mut figures = Figures::default();
        figures.set("new terms", 1.0);
        figures.set("peak MiB", 2.0);
        assert!(broken_rules(&figures, 2 << 20, 1).is_empty());
        assert_eq!(
            broken_rules(&figures, 1 << 20, 0),
            ["there was an election", "a process has exceeded the memory limit"]
        );
    }
}
