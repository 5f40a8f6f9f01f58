//! Runs `etcdctl doctor`, and the commands that it advises.

use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, Etcdctl};
use serde_json::Value;

pub(super) struct Doctor {
    pub(super) etcdctl: Etcdctl,
    pub(super) flags: Vec<String>,
}

impl Doctor {
    /// Its limits are short. On a busy machine it may find too much, and is then asked again.
    pub(super) fn of(cluster: &Cluster) -> Doctor {
        let running = cluster.members.iter().filter(|member| member.is_started());
        let urls: Vec<_> = running.map(|member| &member.client_url).collect();
        let flags = ["--interval=200ms", "--command-timeout=1s"].map(str::to_owned).into();
        Doctor { etcdctl: Etcdctl::ours().with_endpoints(&urls), flags }
    }

    pub(super) fn flag(mut self, flag: &str) -> Doctor {
        self.flags.push(flag.to_owned());
        self
    }

    /// Waits for a report with exactly these findings, each `KIND` or `KIND MEMBER`, and checks its exit code.
    #[track_caller]
    #[allow(clippy::print_stderr, reason = "a failure shows the reports so far")]
    pub(super) fn finds(&self, expected: &[&str]) -> Value {
        let flags = self.flags.iter().map(String::as_str);
        let arguments: Vec<_> = ["doctor", "-w", "json"].into_iter().chain(flags).collect();
        eventually(&format!("the findings {expected:?}"), || {
            let output = self.etcdctl.clone().with_default_timeouts().run(&arguments, "");
            eprintln!("{output:?}");
            let report: Value = serde_json::from_slice(&output.stdout).ok()?;
            let name = |it: &Value| {
                Vec::from_iter(["kind", "member"].iter().flat_map(|key| it[key].as_str())).join(" ")
            };
            let found: Vec<_> = report["findings"].as_array()?.iter().map(name).collect();
            let code = if report["quorum"] == true { i32::from(!found.is_empty()) } else { 2 };
            assert_eq!(output.status.code(), Some(code));
            (found == expected).then_some(report)
        })
    }

    /// Runs the advised commands of etcdctl, after which there must be no finding.
    #[track_caller]
    pub(super) fn follow(&self, report: &Value) -> Value {
        for command in advice(report).lines().filter_map(|line| line.strip_prefix("etcdctl ")) {
            self.etcdctl.succeed(&command.split(' ').collect::<Vec<_>>());
        }
        self.finds(&[])
    }
}

/// The advice of the first finding.
pub(super) fn advice(report: &Value) -> String {
    let lines = report["findings"][0]["advice"].as_array().expect("a finding");
    lines.iter().flat_map(Value::as_str).collect::<Vec<_>>().join("\n")
}
