//! The metrics of a three-member cluster: leadership, peer traffic, and the series of dashboards.

use super::workload::{exists, get, move_leader, run_mixed_workload, txn};
use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Scrape, Signal};

fn scrape(cluster: &Cluster, index: usize) -> Scrape {
    Scrape::of(&cluster.members[index].client_url)
}

/// Returns a member's id, which metrics use as a label.
fn id(cluster: &Cluster, index: usize) -> u64 {
    cluster.members[index].id()
}

#[test]
fn a_change_of_the_leader_is_seen_by_all() {
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let leader = cluster.leader();
    let before: Vec<Scrape> = (0..3).map(|index| scrape(&cluster, index)).collect();
    for (index, scrape) in before.iter().enumerate() {
        assert_eq!(scrape.value("etcd_server_has_leader"), 1.0);
        assert_eq!(scrape.value("etcd_server_is_leader"), f64::from(u8::from(index == leader)));
    }
    let next = (leader + 1) % 3;
    move_leader(&cluster.members[leader], id(&cluster, next));
    for (index, before) in before.iter().enumerate() {
        eventually("the new leader is seen", || {
            let now = scrape(&cluster, index);
            let changes = "etcd_server_leader_changes_seen_total";
            let is_new = now.value(changes) == before.value(changes) + 1.0;
            let leads = now.value("etcd_server_is_leader") == f64::from(u8::from(index == next));
            (is_new && leads).then_some(())
        });
    }
}

#[test]
fn followers_count_the_operations_that_they_apply() {
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let leader = cluster.leader();
    let client = cluster.members[leader].client();
    client.put("k", "v").expect("a put");
    cluster.wait_for_same_revision();
    let before: Vec<Scrape> = (0..3).map(|index| scrape(&cluster, index)).collect();
    let previous = |key: &'static str| {
        let put = pb::PutRequest { key: key.into(), prev_kv: true, ..Default::default() };
        pb::request_op::Request::RequestPut(put)
    };
    txn(&client, vec![exists("k"), exists("k")], vec![get("k"), previous("k"), get("k")]);
    txn(&client, vec![], vec![get("k"), previous("new")]);
    let key: bytes::Bytes = "k".into();
    let delete = pb::DeleteRangeRequest { key, prev_kv: true, ..Default::default() };
    txn(&client, vec![], vec![pb::request_op::Request::RequestDeleteRange(delete)]);
    cluster.wait_for_same_revision();
    for (index, before) in before.iter().enumerate() {
        let now = scrape(&cluster, index);
        let increase = |series: &str| now.value(series) - before.value(series);
        // Followers skip the ranges of a txn, because no client waits for their results.
        let txn_reads = if index == leader { 3.0 } else { 0.0 };
        // Validating a put with `prev_kv` counts as one more range.
        let reads = 2.0 + (1.0 + 1.0) + (1.0 + 1.0) + 1.0;
        assert_eq!(increase("etcd_mvcc_range_total"), reads + txn_reads, "{index} {leader}");
        assert_eq!(increase("etcd_mvcc_put_total"), 2.0);
        assert_eq!(increase("etcd_mvcc_delete_total"), 1.0);
        // The two compares count as one txn, and so does each list of several store operations.
        assert_eq!(increase("etcd_mvcc_txn_total"), 1.0 + 3.0);
    }
}

#[test]
fn a_member_without_a_quorum_reports_no_leader_and_failed_proposals() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).default_timeouts());
    let leader = cluster.leader();
    let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
    let before = scrape(&cluster, leader);
    for index in &others {
        cluster.members[*index].stop(Signal::KILL);
    }
    let client = cluster.members[leader].client();
    client.put("k", "v").expect_err("there is no quorum");
    eventually("it has no leader", || {
        (scrape(&cluster, leader).value("etcd_server_has_leader") == 0.0).then_some(())
    });
    let failed = "etcd_server_proposals_failed_total";
    assert!(scrape(&cluster, leader).value(failed) > before.value(failed), "the put failed");
    let lost = scrape(&cluster, leader);
    let lost: f64 =
        lost.with_prefix("etcd_network_disconnected_peers_total{").map(|(_, n)| n).sum();
    assert!(lost >= 1.0, "the others are gone");
    cluster.members[others[0]].start();
    eventually("a leader again", || {
        (scrape(&cluster, leader).value("etcd_server_has_leader") == 1.0).then_some(())
    });
}

#[test]
fn traffic_between_members_is_counted_by_peer() {
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let (from, to) = (id(&cluster, leader), id(&cluster, follower));
    let before = (scrape(&cluster, leader), scrape(&cluster, follower));
    let client = cluster.members[follower].client();
    for _ in 0..20 {
        client.put("k", &"v".repeat(10_000)).expect("a put");
    }
    let after = (scrape(&cluster, leader), scrape(&cluster, follower));
    let increase = |before: &Scrape, after: &Scrape, series: String| {
        assert!(after.has(&series), "{series}");
        after.value(&series) - before.value(&series)
    };
    let sent = format!("etcd_network_peer_sent_bytes_total{{To=\"{to:x}\"}}");
    assert!(increase(&before.0, &after.0, sent) >= 200_000.0, "the entries go to the follower");
    let received = format!("etcd_network_peer_received_bytes_total{{From=\"{from:x}\"}}");
    assert!(increase(&before.1, &after.1, received) >= 200_000.0, "the follower receives them");
    for (scrape, local, remote) in [(&after.0, from, to), (&after.1, to, from)] {
        let pair = format!("{{Local=\"{local:x}\",Remote=\"{remote:x}\"}}");
        assert_eq!(scrape.value(&format!("etcd_network_known_peers{pair}")), 1.0);
        assert_eq!(scrape.value(&format!("etcd_network_active_peers{pair}")), 1.0);
    }
    let known = after.0.with_prefix("etcd_network_known_peers{").count();
    assert_eq!(known, 3, "a member knows itself and both others");
    let trips = format!("etcd_network_peer_round_trip_time_seconds_count{{To=\"{to:x}\"}}");
    eventually("a round trip", || (scrape(&cluster, leader).value(&trips) >= 1.0).then_some(()));
}

#[test]
fn a_snapshot_to_a_member_that_was_away_is_counted_on_both_sides() {
    let config =
        ClusterConfig::loopback(3).flag("--snapshot-count=10").flag("--snapshot-catchup-entries=5");
    let mut cluster = Cluster::start(&config);
    let leader = cluster.leader();
    let lagging = (leader + 1) % 3;
    let (from, to) = (id(&cluster, leader), id(&cluster, lagging));
    let before = scrape(&cluster, leader).value("etcd_server_proposals_committed_total");
    cluster.members[lagging].stop(Signal::KILL);
    let client = cluster.members[leader].client();
    for _ in 0..100 {
        client.put("k", "v").expect("a put");
    }
    if server_is_ours() {
        // The entries that the member needs must be purged from the log first.
        eventually("a log purge", || {
            client.put("k", "v").expect("a put");
            let first = scrape(&cluster, leader).value("etcd_raft_log_first_index");
            (first > before + 1.0).then_some(())
        });
    }
    cluster.members[lagging].start();
    cluster.members[lagging].wait_until_ready();
    eventually("the snapshot is counted", || {
        let (sent, received) = (scrape(&cluster, leader), scrape(&cluster, lagging));
        let sent = sent.value(&format!("etcd_network_snapshot_send_success{{To=\"{to:x}\"}}"));
        let name = "etcd_network_snapshot_receive_success";
        let received = received.value(&format!("{name}{{From=\"{from:x}\"}}"));
        (sent >= 1.0 && received >= 1.0).then_some(())
    });
    let received = scrape(&cluster, lagging);
    assert!(received.value("etcd_snap_db_save_total_duration_seconds_count") >= 1.0, "it is saved");
    assert_eq!(received.value("etcd_server_snapshot_apply_in_progress_total"), 0.0);
}

/// The series that etcd's public dashboard and alert rules query. Series that only appear after the
/// first failure are omitted.
const QUERIED: &[&str] = &[
    "etcd_server_has_leader",
    "etcd_server_leader_changes_seen_total",
    "etcd_server_proposals_failed_total",
    "etcd_server_proposals_pending",
    "etcd_server_proposals_committed_total",
    "etcd_server_proposals_applied_total",
    "etcd_server_quota_backend_bytes",
    "etcd_mvcc_db_total_size_in_bytes",
    "etcd_mvcc_db_total_size_in_use_in_bytes",
    "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.001\"}",
    "etcd_disk_backend_commit_duration_seconds_bucket{le=\"8.192\"}",
    "etcd_network_client_grpc_received_bytes_total",
    "etcd_network_client_grpc_sent_bytes_total",
    "etcd_network_peer_sent_bytes_total{To=\"",
    "etcd_network_peer_received_bytes_total{From=\"",
    "etcd_network_peer_round_trip_time_seconds_bucket{To=\"",
    "etcd_debugging_mvcc_keys_total",
    "etcd_debugging_mvcc_watcher_total",
    "etcd_debugging_mvcc_slow_watcher_total",
    "process_resident_memory_bytes",
    "process_cpu_seconds_total",
    "process_max_fds",
    "process_open_fds",
    "grpc_server_started_total{grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",\
     grpc_type=\"unary\"}",
    "grpc_server_started_total{grpc_method=\"Watch\",grpc_service=\"etcdserverpb.Watch\",\
     grpc_type=\"bidi_stream\"}",
    "grpc_server_started_total{grpc_method=\"LeaseKeepAlive\",grpc_service=\"etcdserverpb.Lease\",\
     grpc_type=\"bidi_stream\"}",
    "grpc_server_handled_total{grpc_code=\"Unavailable\",grpc_method=\"Put\",\
     grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"}",
    "grpc_server_handling_seconds_bucket{grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",\
     grpc_type=\"unary\",le=\"0.005\"}",
];

#[test]
fn every_series_that_dashboards_query_exists() {
    let cluster = Cluster::start(&ClusterConfig::loopback(3).flag("--metrics=extensive"));
    for member in &cluster.members {
        run_mixed_workload(member);
    }
    let leader = cluster.leader();
    eventually("every query finds something", || {
        let scrape = scrape(&cluster, leader);
        let missing = QUERIED.iter().find(|query| scrape.with_prefix(query).next().is_none());
        missing.is_none().then_some(())
    });
}
