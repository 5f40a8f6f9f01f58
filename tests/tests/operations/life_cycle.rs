//! The lines of etcd's log that scripts and alerts wait for.

use super::log_reader::{id, wait_for};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Fixture, Member, RawClient, Signal, http_client};

const EVERY_START: &[&str] = &[
    "configuring peer listeners",
    "configuring client listeners",
    "opened backend db",
    "kvstore restored",
    "starting etcd server",
    "added remote peer",
    "serving peer traffic",
    "now serving peer/client/metrics",
    "established TCP streaming connection with remote peer",
    "grpc service status changed",
    "successfully notified init daemon",
];

#[track_caller]
fn check(member: &Member, messages: &[&str]) {
    for message in messages {
        wait_for(member, &[&format!("\"msg\":\"{message}\"")]);
    }
}

#[test]
fn a_start_a_stop_a_restart_and_a_removal_have_etcds_lines() {
    let mut cluster =
        Cluster::start(&ClusterConfig::loopback(3).flag("--strict-reconfig-check=false"));
    let member = &mut cluster.members[0];
    check(member, EVERY_START);
    check(member, &["starting local member", "set initial cluster version"]);
    member.process().signal(Signal::TERM);
    check(member, &["closing etcd server", "stopped serving peer traffic", "closed etcd server"]);
    member.take_process().wait_for_exit();
    member.start();
    check(member, EVERY_START);
    check(
        member,
        &[
            "server has already been initialized",
            "restarting local member",
            "recovered/added member from store",
        ],
    );

    let ids =
        cluster.members.iter().map(|member| u64::from_str_radix(&id(member), 16).expect("an id"));
    let (ids, member): (Vec<_>, _) = (ids.collect(), &cluster.members[0]);
    eventually("the removal", || {
        // A call that fails may still have removed the member.
        let _ = member.client().remove_member(ids[2]);
        (member.client().members().ok()?.members.len() == 2).then_some(())
    });
    check(member, &["removed remote peer"]);
    let voters = format!("voters=({} {})", ids[0].min(ids[1]), ids[0].max(ids[1]));
    wait_for(member, &["switched to configuration", &voters]);
}

#[test]
fn maintenance_has_etcds_lines() {
    let fixture = Fixture::new();
    let member = fixture.start(&[
        "--snapshot-count=2",
        "--quota-backend-bytes=1000000",
        "--auto-compaction-retention=1s",
    ]);
    let client = member.client();
    for _ in 0..5 {
        client.put("key", "value").expect("served");
    }
    check(&member, &["triggering snapshot", "saved snapshot to disk"]);
    check(&member, &["compact tree index", "completed auto periodic compaction"]);
    client.defragment().expect("served");
    check(&member, &["defragmenting", "finished defragmenting directory"]);
    RawClient::connect(&member.client_url).call("Maintenance/Snapshot", &[]);
    check(&member, &["successfully sent database snapshot to client"]);
    client.put("key", &"v".repeat(1_100_000)).expect_err("over the quota");
    check(&member, &["enabled backend quota", "message exceeded backend quota; raising alarm"]);
}

#[test]
fn a_new_cluster_has_its_version_before_its_last_founder_starts() {
    // etcd reports 3.0.0 until then.
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3));
    cluster.members[..2].iter_mut().for_each(Member::start);
    for member in &cluster.members[..2] {
        let url = format!("{}/version", member.client_url);
        let version = eventually("a cluster version", || {
            let response = http_client::request("GET", &url, &[])?;
            let decided = response.status == 200 && !response.body.contains("not_decided");
            decided.then_some(response.body)
        });
        assert!(version.contains(r#""etcdcluster":"3.7.0""#), "{version}");
    }
}
