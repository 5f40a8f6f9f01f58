//! Compares the names, types, labels and buckets of all metrics with those recorded from etcd.

use super::workload::run_mixed_workload;
use etcd_tests::metrics::Family;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Scrape};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

/// The prefixes of the metrics that etcd does not have.
const OWN_PREFIXES: &[&str] = &[
    "etcd_rocksdb_",
    "etcd_state_",
    "etcd_raft_",
    "etcd_index_",
    "etcd_lease_",
    "etcd_member_",
    "etcd_build_",
    "etcd_budget_",
    "etcd_memory_",
];

/// Metrics that etcd exports only after a failure, so the recording lacks them.
const FAILURE_METRICS: &[&str] = &[
    "etcd_debugging_server_alarms gauge {alarm_type,server_id}",
    "etcd_network_disconnected_peers_total counter {Local,Remote}",
    "etcd_network_peer_received_failures_total counter {From}",
    "etcd_network_peer_sent_failures_total counter {To}",
    "etcd_network_server_stream_failures_total counter {API,Type}",
    "etcd_server_learner_promote_failures counter {Reason}",
];

fn recording_path() -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "scripts", "metrics-3.7.txt"].iter().collect()
}

/// Returns the names that the manual lists as left out. A trailing `*` marks a prefix.
fn omitted() -> BTreeSet<String> {
    let list = [env!("CARGO_MANIFEST_DIR"), "..", "deploy", "manual", "observability.md"];
    let text = fs::read_to_string(list.iter().collect::<PathBuf>()).expect("the list");
    let (_, section) = text.split_once("## Left out").expect("what is left out");
    let rows = section.lines().filter_map(|line| line.strip_prefix("| `")?.split_once('`'));
    rows.map(|(name, _)| name.to_owned()).collect()
}

/// Returns all metric families that three members export after a mixed workload.
fn exported() -> BTreeMap<String, Family> {
    let cluster = Cluster::start(&ClusterConfig::loopback(3).flag("--metrics=extensive"));
    for member in &cluster.members {
        run_mixed_workload(member);
    }
    let leader = cluster.leader();
    eventually("a peer round trip", || {
        let scrape = Scrape::of(&cluster.members[leader].client_url);
        let trips = "etcd_network_peer_round_trip_time_seconds_count{";
        let trips = scrape.with_prefix(trips).map(|(_, count)| count).sum::<f64>();
        (trips > 0.0).then_some(())
    });
    let mut families = BTreeMap::new();
    for member in &cluster.members {
        families.extend(Scrape::of(&member.client_url).families());
    }
    families
}

#[test]
fn every_metric_of_etcds_is_there_or_left_out_for_a_reason() {
    let families = exported();
    let lines = families.iter().map(|(name, family)| format!("{name} {family}\n"));
    if std::env::var_os("UPDATE_SCRIPTS").is_some() {
        assert!(!server_is_ours(), "only a real etcd is recorded");
        return fs::write(recording_path(), lines.collect::<String>())
            .expect("the record is written");
    }
    let record = fs::read_to_string(recording_path()).expect("a record");
    let exported: BTreeSet<&str> = families.keys().map(|name| &**name).collect();
    let mut differences = Vec::new();
    let mut missing = BTreeSet::new();
    for line in record.lines().chain(FAILURE_METRICS.iter().copied()) {
        let (name, family) = line.split_once(' ').expect("a name and more");
        match families.get(name) {
            None if FAILURE_METRICS.contains(&line) => {}
            None => drop(missing.insert(name)),
            Some(ours) if ours.to_string() != family => {
                differences.push(format!("etcd: {line}\nhere: {name} {ours}"));
            }
            Some(_) => {}
        }
    }
    assert_eq!(differences, [] as [String; 0]);
    if !server_is_ours() {
        assert_eq!(missing, BTreeSet::new());
        return;
    }
    let omitted = omitted();
    let is_omitted = |name: &str| {
        omitted.iter().any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name == pattern,
        })
    };
    let forgotten: Vec<_> = missing.iter().filter(|name| !is_omitted(name)).collect();
    assert_eq!(forgotten, [] as [&&str; 0], "neither exported nor listed as left out");
    let wrongly_listed: Vec<_> = exported.iter().filter(|name| is_omitted(name)).collect();
    assert_eq!(wrongly_listed, [] as [&&str; 0], "listed as left out, but exported");
    let lines = record.lines().chain(FAILURE_METRICS.iter().copied());
    let known: BTreeSet<_> = lines.filter_map(|line| Some(line.split_once(' ')?.0)).collect();
    let is_own = |name: &str| OWN_PREFIXES.iter().any(|own| name.starts_with(own));
    let unknown: Vec<_> =
        exported.iter().filter(|name| !known.contains(**name) && !is_own(name)).collect();
    assert_eq!(unknown, [] as [&&str; 0], "etcd does not export these");
    for own in OWN_PREFIXES {
        assert!(exported.iter().any(|name| name.starts_with(own)), "{own}…");
    }
}
