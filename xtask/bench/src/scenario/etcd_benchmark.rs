//! The `etcds-tool` scenario: runs etcd's own `benchmark` tool, whose clients use etcd's Go library.

use std::path::PathBuf;
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use indicatif::ProgressBar;
use tokio::process::Command;

use crate::client::admin_client::AdminClient;
use crate::figures::{Figures, MIN_SAMPLES};
use crate::outcome::Outcome;
use crate::program::Program;
use crate::resource_usage::children_cpu_seconds;
use crate::run_config::RunConfig;
use crate::scenario::scenario_run::ScenarioRun;

/// The Go module that names the tool's version.
const MODULE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/go/benchmark");

const PUTS: &str = "put by etcd's benchmark";
pub(crate) const GO_GETS: &str = "get by etcd's benchmark";
pub(crate) const FEW_GO_GETS: &str = "get, Go library, 16 clients";
pub(crate) const GO_PUTS: &str = "put, Go library";
pub(crate) const FEW_GO_PUTS: &str = "put, Go library, 16 clients";
const TLS_PUTS: &str = "put, Go library, TLS";
const TOKEN_PUTS: &str = "put, Go library, tokens";
/// The names of the loads in the table.
pub(crate) const LOADS: [&str; 7] =
    [PUTS, GO_GETS, FEW_GO_GETS, GO_PUTS, FEW_GO_PUTS, TLS_PUTS, TOKEN_PUTS];

/// The clients of [`FEW_GO_GETS`] and [`FEW_GO_PUTS`], with a connection each. So few requests
/// share a log entry or a read index that the cost of those shows.
const FEW_CLIENTS: usize = 16;

/// The key that the gets read.
const KEY: &str = "foo";
const PASSWORD: &str = "benchmark";
/// Converts the duration to a number of requests, because the tool takes no duration.
const ASSUMED_RATE: f64 = 10_000.0;

/// Whether Go is installed, which builds the tool.
pub(crate) fn is_installed() -> bool {
    std::process::Command::new("go").arg("version").output().is_ok()
}

/// Builds the tool unless it is in Go's cache, and returns its path.
async fn build() -> Result<PathBuf> {
    let built = Command::new("go").args(["-C", MODULE, "tool", "-n", "benchmark"]).output().await?;
    let errors = String::from_utf8_lossy(&built.stderr);
    ensure!(built.status.success(), "etcd's benchmark cannot be built: {errors}");
    Ok(String::from_utf8(built.stdout)?.trim().into())
}

/// Runs the scenario once.
pub(crate) async fn run(
    program: &Program,
    config: &RunConfig,
    progress: &ProgressBar,
) -> Result<Outcome> {
    let path = build().await?;
    let mut tool = Tool { path, run: ScenarioRun::start(program, 3, config, progress).await? };
    let first = tool.run.cluster.addresses()[0];
    AdminClient::new(first)?.put(KEY, &"v".repeat(config.value_bytes)).await?;
    tool.puts(PUTS, "http", &[&format!("--val-size={}", config.value_bytes)]).await?;
    for name in [GO_GETS, FEW_GO_GETS] {
        tool.load(name, "http", &["range", KEY, "--consistency=l"]).await?;
    }
    let values = "--val-size=1024";
    for name in [GO_PUTS, FEW_GO_PUTS] {
        tool.puts(name, "http", &[values]).await?;
    }
    if config.selects(TLS_PUTS) || config.selects(TOKEN_PUTS) {
        let certificate = format!("--cacert={}", tool.run.cluster.enable_tls().await?.display());
        tool.puts(TLS_PUTS, "https", &[values, &certificate, "--insecure-skip-tls-verify"]).await?;
        AdminClient::new(first)?.enable_auth(PASSWORD).await?;
        tool.puts(TOKEN_PUTS, "http", &[values, &format!("--user=root:{PASSWORD}")]).await?;
    }
    Ok(tool.run.finish())
}

/// The tool, with the cluster that it loads.
struct Tool<'r> {
    path: PathBuf,
    run: ScenarioRun<'r>,
}

impl Tool<'_> {
    async fn puts(&mut self, name: &'static str, scheme: &str, flags: &[&str]) -> Result<()> {
        let put = ["put", "--key-size=8", "--sequential-keys", "--key-space-size=1000000"];
        self.load(name, scheme, &[&put[..], flags].concat()).await
    }

    /// Measures a load, if it is selected.
    async fn load(&mut self, name: &'static str, scheme: &str, arguments: &[&str]) -> Result<()> {
        let (config, cluster) = (self.run.config, &self.run.cluster);
        if !config.selects(name) {
            return Ok(());
        }
        self.run.set_message(name);
        let endpoints =
            cluster.addresses().into_iter().map(|at| format!("--endpoints={scheme}://{at}"));
        let total = (ASSUMED_RATE * config.duration.as_secs_f64()).ceil().max(MIN_SAMPLES as f64);
        let (clients, connections) = match name {
            FEW_GO_GETS | FEW_GO_PUTS => (FEW_CLIENTS, FEW_CLIENTS),
            _ => (config.clients, config.connections),
        };
        let (servers, client) = (cluster.usage()?, children_cpu_seconds()?);
        let output = Command::new(&self.path)
            .args(arguments)
            .args(endpoints)
            .args(["--conns", &connections.to_string()])
            .args(["--clients", &clients.to_string()])
            .args(["--total", &total.to_string()])
            .stdin(Stdio::null())
            .kill_on_drop(true)
            .output()
            .await
            .context("running etcd's benchmark")?;
        ensure!(output.status.success(), "etcd's benchmark failed: {}", output.status);
        let mut figures = parse_report(&String::from_utf8_lossy(&output.stdout))?;
        figures.set("server CPU s/1000", (cluster.usage()? - servers).cpu_seconds / total * 1000.0);
        figures.set("client CPU s/1000", (children_cpu_seconds()? - client) / total * 1000.0);
        self.run.record(name, figures);
        Ok(())
    }
}

fn parse_report(report: &str) -> Result<Figures> {
    if let Some((_, errors)) = report.split_once("Error distribution:") {
        bail!("requests of etcd's benchmark failed: {errors}");
    }
    let field = |name: &str| {
        let line = report.lines().find_map(|line| line.trim().strip_prefix(name))?;
        line.split_whitespace().next()?.parse::<f64>().ok()
    };
    let mut figures = Figures::default();
    let rate = field("Requests/sec:").context("etcd's benchmark reported no rate")?;
    figures.set("requests/s", rate);
    for (name, line) in [
        ("p50 ms", "50% in"),
        ("p90 ms", "90% in"),
        ("p99 ms", "99% in"),
        ("p99.9 ms", "99.9% in"),
        ("max ms", "Slowest:"),
    ] {
        if let Some(seconds) = field(line) {
            figures.set(name, seconds * 1000.0);
        }
    }
    Ok(figures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_read() -> Result<()> {
        let report = "
Summary:
  Total:\t1.4894 secs.
  Slowest:\t0.0452 secs.
  Requests/sec:\t13428.1371

Latency distribution:
  50% in 0.0059 secs.
  99% in 0.0260 secs.
  99.9% in 0.0401 secs.
";
        let figures = parse_report(report)?;
        let milliseconds = |name| figures.get(name).map(|value| (value * 10.0).round() / 10.0);
        assert_eq!(figures.get("requests/s"), Some(13428.1371));
        assert_eq!(milliseconds("p50 ms"), Some(5.9));
        assert_eq!(milliseconds("p90 ms"), None);
        assert_eq!(milliseconds("p99 ms"), Some(26.0));
        assert_eq!(milliseconds("p99.9 ms"), Some(40.1));
        assert_eq!(milliseconds("max ms"), Some(45.2));
        Ok(())
    }

    #[test]
    fn a_report_without_a_rate_or_with_failures_is_an_error() {
        assert!(parse_report("Requests/sec: 9\nError distribution:\n [1] denied").is_err());
        assert!(parse_report("bench with linearizable range\n").is_err());
    }
}
