//! The command-line arguments, and the schedule that they select.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::{Parser, ValueEnum};

use crate::api_server::ApiServer;
use crate::comparison::{self, Part};
use crate::load::cluster_traffic::Release;
use crate::load::pods::Pods;
use crate::program::Program;
use crate::run_config::{Purpose, RunConfig};
use crate::scenario::Scenario;
use crate::scenario::etcd_benchmark;
use crate::schedule::Schedule;
use crate::{profiler, syncs};

/// Benchmarks this server, optionally alternating with another etcd.
#[derive(Parser)]
#[command(bin_name = "cargo xtask bench")]
pub(crate) struct Arguments {
    /// This project's server, such as that of `dist`. By default xtask makes a plain release build.
    #[arg(long, value_name = "PATH")]
    server: PathBuf,
    /// The parent of the members' temporary data directories.
    #[arg(long, hide = true)]
    scratch: PathBuf,
    /// Another etcd to compare with, run in turn with this one.
    #[arg(long)]
    against: Option<PathBuf>,
    /// Say whether two builds differ beyond the noise, by 8 pairs of short runs of five loads.
    #[arg(long, requires = "against", conflicts_with_all = ["only", "profile"])]
    pub(crate) compare: bool,
    /// The API server of the scenario `kubernetes`.
    #[arg(long, value_name = "PATH", default_value = "kube-apiserver")]
    kube_apiserver: PathBuf,
    /// The server of an earlier release, from which `life` upgrades. Without it, that step is left out.
    #[arg(long, value_name = "PATH")]
    earlier: Option<PathBuf>,
    /// Runs of each scenario on each server. The default is 5, or 1 for opt-in scenarios.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    runs: Option<u16>,
    /// Run only these scenarios.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Scenario>,
    /// Run only this load of a scenario that has several, named as in the table; may be repeated.
    #[arg(long)]
    load: Vec<String>,
    /// Number of keys in the large store. The stores and histories of `shapes` grow with it.
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,
    /// Number of pods that `size` and `life` store.
    #[arg(long, default_value_t = 390_000, value_parser = clap::value_parser!(u64).range(10..1_000_000_000))]
    pods: u64,
    /// Size of a pod in bytes.
    #[arg(long, default_value_t = 12_000)]
    pod_size: usize,
    /// Sizes of the Kubernetes clusters of `large-cluster`. With `--compare`, the default is 2000.
    #[arg(long, default_value = "5000", default_value_if("compare", "true", "2000"), value_delimiter = ',', value_parser = clap::value_parser!(u64).range(100..=1_000_000))]
    nodes: Vec<u64>,
    /// Live pods for each of these nodes.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=250))]
    pods_per_node: u64,
    /// The release of Kubernetes whose traffic `large-cluster` sends.
    #[arg(long, value_enum, value_name = "RELEASE", default_value = "1.34")]
    kubernetes: Release,
    /// Send the traffic of `large-cluster` through etcd's Go client.
    #[arg(long)]
    go_client: bool,
    /// Value size in bytes.
    #[arg(long, default_value_t = 256)]
    value_size: usize,
    /// Number of clients in concurrent loads; ten clients share a connection.
    #[arg(long, default_value_t = 1000)]
    clients: usize,
    /// Total requests per second, regardless of latency (open loop). By default each client sends
    /// its next request when it has a response (closed loop).
    #[arg(long)]
    rate: Option<f64>,
    /// Seconds that each load is measured.
    #[arg(long, default_value_t = 10.0)]
    duration: f64,
    /// Write all figures of all runs to this file.
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Compare with a file that `--json` wrote earlier.
    #[arg(long, value_name = "FILE")]
    pub(crate) baseline: Option<PathBuf>,
    /// Write the results into this Markdown file, between two markers.
    #[arg(long, value_name = "FILE")]
    pub(crate) results: Option<PathBuf>,
    /// Profile the leader with perf, and write the profile to this directory.
    #[arg(long, hide = true)]
    profile: Option<PathBuf>,
}

impl Arguments {
    /// The programs, this project's first.
    pub(crate) fn programs(&self) -> Vec<Program> {
        let ours = Program { label: "this".to_owned(), path: self.server.clone() };
        let other = self.against.clone().map(|path| Program { label: "other".to_owned(), path });
        std::iter::once(ours).chain(other).collect()
    }

    /// Builds the schedule. Adds a note for each measurement that is skipped for lack of a tool.
    pub(crate) fn schedule(&self, notes: &mut Vec<String>) -> Result<Schedule> {
        let config = self.config()?;
        let programs = self.programs().len();
        let mut schedule = Schedule::default();
        if self.compare {
            let pairs = self.runs.map_or(comparison::PAIRS, usize::from);
            self.parts()?.for_each(|part| part.schedule(&mut schedule, pairs, &config));
            schedule.interleave();
            return Ok(schedule);
        }
        let counts_syncs = config.purpose == Purpose::Measure && syncs::can_be_counted();
        for scenario in self.scenarios()? {
            if scenario == Scenario::EtcdsTool && !etcd_benchmark::is_installed() {
                let note = "etcd's own tool `benchmark` did not run: it needs Go.";
                notes.push(note.to_owned());
                continue;
            }
            if scenario == Scenario::Kubernetes {
                let version = ApiServer::version(&self.kube_apiserver)?;
                notes.push(format!("The API server is that of {version}."));
            }
            let runs = self.runs.map_or(scenario.default_runs(), usize::from);
            if matches!(scenario, Scenario::Shapes | Scenario::Interfaces) {
                // A load that fails then loses no figures of the others.
                for load in scenario.loads().into_iter().filter(|load| config.selects(load)) {
                    schedule.add(scenario, runs, programs, &config.with_only(load));
                }
                continue;
            }
            schedule.add(scenario, runs, programs, &config);
            if scenario == Scenario::LargeCluster {
                schedule.add_count_run(Purpose::CountCopies, scenario, programs, &config);
            }
            if !scenario.counts_syncs() || config.purpose != Purpose::Measure {
                continue;
            }
            if counts_syncs {
                schedule.add_count_run(Purpose::CountSyncs, scenario, programs, &config);
            } else if notes.iter().all(|note| !note.starts_with("Syncs")) {
                notes.push("Syncs of the disk were not counted: strace is missing.".to_owned());
            }
        }
        Ok(schedule)
    }

    /// The loads and figures that `--compare` judges.
    pub(crate) fn judged(&self) -> Result<Vec<(String, &'static str)>> {
        let config = self.config()?;
        Ok(self.parts()?.flat_map(|part| part.judged(&config)).collect())
    }

    /// The parts of the comparison that `--load` selects.
    fn parts(&self) -> Result<impl Iterator<Item = &'static Part>> {
        let loads = comparison::PARTS.each_ref().map(|part| part.load);
        for load in &self.load {
            ensure!(loads.contains(&load.as_str()), "--compare has {loads:?}, not {load:?}");
        }
        let config = self.config()?;
        Ok(comparison::PARTS.iter().filter(move |part| config.selects(part.load)))
    }

    fn config(&self) -> Result<RunConfig> {
        ensure!(self.duration > 0.0, "--duration must be positive");
        ensure!(self.clients > 0, "--clients must be positive");
        ensure!(self.rate.is_none_or(|rate| rate > 0.0), "--rate must be positive");
        let duration = Duration::from_secs_f64(self.duration);
        let purpose = match &self.profile {
            None => Purpose::Measure,
            Some(directory) => {
                profiler::check()?;
                Purpose::Profile(directory.clone())
            }
        };
        Ok(RunConfig {
            duration,
            warm_up: duration / 5,
            clients: self.clients,
            connections: self.clients.div_ceil(10),
            rate: self.rate,
            value_bytes: self.value_size,
            keys: self.keys,
            pods: Pods { count: self.pods, bytes: self.pod_size },
            nodes: self.nodes.clone(),
            pods_per_node: self.pods_per_node,
            kubernetes: self.kubernetes,
            go_client: self.go_client,
            kube_apiserver: self.kube_apiserver.clone(),
            earlier: self.earlier.clone(),
            etcd: self.against.clone(),
            scratch: self.scratch.clone(),
            loads: self.load.clone(),
            purpose,
        })
    }

    /// Returns the scenarios of `--only`, or the default ones. With `--load`, returns only the
    /// scenarios that contain one of those loads.
    fn scenarios(&self) -> Result<Vec<Scenario>> {
        let every = Scenario::value_variants().iter().copied();
        let candidates: Vec<Scenario> = match &self.only[..] {
            [] => every.filter(|scenario| scenario.runs_by_default()).collect(),
            only => only.to_vec(),
        };
        for load in &self.load {
            if !candidates.iter().any(|scenario| scenario.loads().contains(&load.as_str())) {
                let loads: Vec<_> =
                    candidates.iter().flat_map(|scenario| scenario.loads()).collect();
                bail!("there is no load {load:?}; there are {loads:?}");
            }
        }
        let has_load = |scenario: &Scenario| {
            let loads = scenario.loads();
            self.load.iter().any(|wanted| loads.contains(&wanted.as_str()))
        };
        Ok(match &self.load[..] {
            [] => candidates,
            _ => candidates.into_iter().filter(has_load).collect(),
        })
    }
}

/// Formats the command line without this machine's directories, so that it can be repeated
/// elsewhere.
pub(crate) fn portable_command_line(arguments: impl Iterator<Item = String>) -> String {
    let mut words = vec!["cargo xtask bench".to_owned()];
    let mut arguments = arguments.peekable();
    while let Some(argument) = arguments.next() {
        if argument == "--server" || argument == "--scratch" {
            arguments.next();
            continue;
        }
        let name = Path::new(&argument).file_name().map(|name| name.to_string_lossy().into_owned());
        let word = match name {
            Some(name) if argument.contains('/') => name,
            _ => argument,
        };
        words.push(if word.contains(' ') { format!("{word:?}") } else { word });
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(words: &str) -> Arguments {
        let fixed = ["bench", "--server=s", "--scratch=d"];
        Arguments::parse_from(fixed.into_iter().chain(words.split_whitespace()))
    }

    #[test]
    fn a_load_chooses_its_scenario() {
        let scenarios = |words| parse(words).scenarios().map_err(|error| error.to_string());
        assert_eq!(scenarios("--load page"), Ok(vec![Scenario::Large]));
        assert_eq!(scenarios("--only requests,large --load get"), Ok(vec![Scenario::Requests]));
        assert!(scenarios("--load nonsense").is_err_and(|error| error.contains("nonsense")));
    }

    #[test]
    fn long_scenarios_are_opt_in() {
        let defaults = parse("").scenarios().unwrap_or_default();
        assert!(defaults.contains(&Scenario::Requests) && !defaults.contains(&Scenario::Size));
        assert_eq!(parse("--only size").scenarios().unwrap_or_default(), [Scenario::Size]);
    }

    #[test]
    fn a_comparison_is_short_and_can_be_narrowed() -> Result<()> {
        let all = parse("--against o --compare");
        assert!(all.schedule(&mut Vec::new())?.remaining() < Duration::from_secs(600));
        assert!(all.judged()?.contains(&("three members, 1.34, 2000 nodes".to_owned(), "p50 ms")));
        assert_eq!(parse("--against o --compare --load put").judged()?.len(), 2);
        assert!(parse("--against o --compare --load page").judged().is_err());
        Ok(())
    }

    #[test]
    fn only_kubernetes_needs_an_api_server() {
        let schedule = |words| parse(words).schedule(&mut Vec::new());
        assert!(schedule("--kube-apiserver ./missing").is_ok());
        let error =
            schedule("--kube-apiserver ./missing --only kubernetes").expect_err("no program");
        assert!(error.to_string().contains("--kube-apiserver PATH"), "{error}");
    }

    #[test]
    fn the_portable_command_line_omits_local_directories() {
        let words = ["--server", "/a/b", "--against", "/opt/etcd", "--load", "put, one client"];
        let command_line = portable_command_line(words.iter().map(|word| (*word).to_owned()));
        assert_eq!(command_line, "cargo xtask bench --against etcd --load \"put, one client\"");
    }
}
