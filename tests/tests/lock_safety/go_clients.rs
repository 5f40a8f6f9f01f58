//! Clients that use etcd's Go library. Their process runs in one member's network namespace,
//! connects only to that member, and prints one event per line.

use super::client::Workload;
use super::history::{History, Hold};
use etcd_tests::process::command_without_etcd_env;
use etcd_tests::{Cluster, MachineClock, Process, Signal, golang};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::OpenOptions;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};

/// The Go clients of one member.
pub(crate) struct GoClients {
    /// The member's index in the cluster.
    member: usize,
    command: Command,
    log_file: PathBuf,
    clock: MachineClock,
    process: Process,
    /// How many lines of the process are in the history.
    lines_read: usize,
    /// The leases that the process renews.
    leases: BTreeSet<i64>,
}

impl GoClients {
    /// Starts the clients in the member's namespace.
    pub(crate) fn start(
        cluster: &Cluster,
        member: usize,
        clients: usize,
        workload: &Workload,
    ) -> GoClients {
        let program = golang::build_in("3.7", "./contender", "contender-3.7.5");
        let network = cluster.network.as_ref().expect("members have namespaces");
        let mut command = command_without_etcd_env("ip");
        command.args(["netns", "exec", network.name(member)]).arg(program);
        command.arg(format!("--endpoint={}", cluster.members[member].client_url));
        command.arg(format!("--clients={clients}"));
        command.arg(format!("--queues={}", workload.queues));
        command.arg(format!("--shortest-ttl={}", workload.ttl_seconds.start()));
        command.arg(format!("--longest-ttl={}", workload.ttl_seconds.end()));
        command.arg(format!("--hold={}ms", workload.hold.as_millis()));
        command.arg(format!("--rest={}ms", workload.rest.as_millis()));
        command.arg(format!("--wait={}ms", workload.wait.as_millis()));
        let log_file = cluster.home.path().join(format!("clients{member}.log"));
        let process = run(&command, &log_file);
        let clock = MachineClock::new();
        GoClients {
            member,
            command,
            log_file,
            clock,
            process,
            lines_read: 0,
            leases: BTreeSet::new(),
        }
    }

    /// Signals the process, to pause or resume all its clients.
    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Kills the process and records its remaining events.
    pub(crate) fn kill(&mut self, history: &History) {
        self.process.stop(Signal::KILL);
        let now = Instant::now();
        self.record_events(history);
        for lease in std::mem::take(&mut self.leases) {
            history.vanished(lease, self.member, now);
        }
    }

    /// Starts a new process in place of the killed one.
    pub(crate) fn restart(&mut self) {
        self.process = run(&self.command, &self.log_file);
        self.lines_read = 0;
    }

    /// Records the events that were printed since the last call.
    pub(crate) fn record_events(&mut self, history: &History) {
        let lines = self.process.lines_after(self.lines_read);
        self.lines_read += lines.len();
        for line in lines {
            if self.record_event(history, &line).is_none() {
                history.report_violation(format!("unexpected client output: {line}"));
            }
        }
    }

    fn record_event(&mut self, history: &History, line: &str) -> Option<()> {
        let event: Value = serde_json::from_str(line).ok()?;
        let moment = |name: &str| self.clock.to_instant(event[name].as_u64()?);
        let text = |name: &str| event[name].as_str().map(str::to_owned);
        let (lease, at) = (event["lease"].as_i64()?, moment("at")?);
        match event["what"].as_str()? {
            "granted" => {
                let ttl = Duration::from_secs(event["ttl"].as_u64()?);
                history.granted(lease, ttl, moment("asked")?, at);
                self.leases.insert(lease);
            }
            "renewed" => history.renewed(lease, moment("asked")?, at),
            "gone" => history.gone(lease, at),
            "left" => {
                history.vanished(lease, self.member, at);
                self.leases.remove(&lease);
            }
            "revoking" => history.revoking(lease, at),
            "got" => {
                let (by, queue, key) = (text("by")?, text("queue")?, text("key")?);
                let revision = event["revision"].as_i64()?;
                history.acquired(Hold {
                    by,
                    queue,
                    key,
                    lease,
                    revision,
                    from: at,
                    released: None,
                });
            }
            "releasing" => history.releasing(lease, at),
            _ => return None,
        }
        Some(())
    }
}

fn run(command: &Command, log_file: &PathBuf) -> Process {
    let mut options = OpenOptions::new();
    let file = options.create(true).append(true).open(log_file).expect("a log file");
    Process::start("clients", command, file)
}
