//! Asks `etcdctl doctor`, and follows its advice. The checkers then see whether that has cost a write.

use std::collections::BTreeSet;

use serde_json::Value;

use super::rare::Rare;
use super::violation::{Property, Violation};
use crate::{Cluster, Etcdctl};

/// Runs the commands of etcdctl that the doctor advises without a condition. If it finds nothing, the members must have
/// the same keys.
pub(super) fn consult(cluster: &Cluster) -> Result<(), Violation> {
    let etcdctl = Etcdctl::ours().with_default_timeouts().with_endpoints(&cluster.client_urls());
    let etcdctl = etcdctl.with_login(&cluster.members[0].login);
    let arguments = ["doctor", "-w", "json", "--interval=150ms", "--command-timeout=300ms"];
    let output = etcdctl.run(&arguments, "");
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    let Some(findings) = report["findings"].as_array() else {
        // Without a connection in time there is no report, but an error.
        let has_error = String::from_utf8_lossy(&output.stderr).contains("Error: ");
        return Property::NoCrash.require(has_error, || format!("the doctor says {output:?}"));
    };
    Rare::DoctorReported.reach();
    for advice in findings.iter().filter_map(|finding| finding["advice"].as_array()) {
        let is_condition = |line: &&str| line.to_lowercase().split(' ').any(|word| word == "if");
        let lines = advice.iter().filter_map(Value::as_str).take_while(|line| !is_condition(line));
        for command in lines.filter_map(|line| line.strip_prefix("etcdctl ")) {
            // It may fail while a fault lasts.
            etcdctl.run(&command.split(' ').collect::<Vec<_>>(), "");
        }
    }
    // Data that were kept aside stay after each recovery, and say nothing against the current ones.
    let is_healthy = findings.iter().all(|finding| finding["kind"] == "kept-data");
    if is_healthy { check_hashes(cluster, &report) } else { Ok(()) }
}

/// Members that were compacted at the same revision must have the same hash.
fn check_hashes(cluster: &Cluster, report: &Value) -> Result<(), Violation> {
    let clients = || cluster.members.iter().map(|member| member.client());
    let revisions = clients().filter_map(|client| Some(client.status().ok()?.header?.revision));
    let revision = revisions.min().unwrap_or(0);
    let hashes = clients().filter_map(|client| client.hash_kv(revision).ok());
    let hashes: BTreeSet<_> = hashes.map(|it| (it.compact_revision, it.hash)).collect();
    let compactions: BTreeSet<_> = hashes.iter().map(|(compacted, _)| compacted).collect();
    Property::Agreement.require(hashes.len() == compactions.len(), || {
        format!("the hashes at revision {revision} are {hashes:?}, but the doctor says {report}")
    })
}
