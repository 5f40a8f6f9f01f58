//! After a recovery that uses revisions again, a watcher that resumes in the future is canceled as compacted.

use std::path::{Path, PathBuf};

use etcd_proto::etcdserverpb::WatchResponse;
use etcd_tests::operator::{bootstrap, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdutl, Member, Signal};

use crate::proxies::setup::{grpc_proxy, single};
use crate::proxies::watch_stream::WatchStream;

fn put(member: &Member) -> i64 {
    eventually("a put", || member.client().put("k", "").ok())
}

/// Saves a snapshot, and loses all disks.
fn save_and_lose(cluster: &mut Cluster) -> PathBuf {
    let snapshot = cluster.home.path().join("snapshot.db");
    put(&cluster.members[0]);
    cluster.members[0].client().save_snapshot(&snapshot).expect("a snapshot");
    cluster.members.iter_mut().for_each(Member::kill);
    cluster.members.iter().for_each(Member::delete_data);
    snapshot
}

fn restore(cluster: &mut Cluster, snapshot: &Path) {
    for member in &cluster.members {
        succeed(bootstrap("snapshot restore", member).arg(snapshot));
    }
    cluster.start_all();
}

#[track_caller]
fn assert_compacted(response: &WatchResponse, watch_id: i64, revision: i64) {
    let found = (response.watch_id, response.canceled, response.compact_revision);
    assert_eq!(found, (watch_id, true, revision), "{response:?}");
}

/// Checks a member, or a proxy in front of it.
fn assert_only_future_watchers_end(server: &Member, member: &Member) {
    let revision = put(member);
    let mut stream = WatchStream::open(server, &[]);
    assert!(!stream.create("k", revision + 1).canceled);
    let future = stream.create("k", revision + 2);
    assert_compacted(&stream.next().expect("a response"), future.watch_id, revision);
    for _ in 0..3 {
        let revision = put(member);
        assert_eq!(stream.revisions_until(revision), [revision]);
    }
}

#[test]
fn a_restore_without_a_bump_cancels_them_also_behind_a_proxy_and_after_a_restart() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = single();
    let snapshot = save_and_lose(&mut cluster);
    restore(&mut cluster, &snapshot);
    assert_only_future_watchers_end(&cluster.members[0], &cluster.members[0]);
    cluster.members[0].stop(Signal::TERM);
    cluster.start_all();
    let member = &cluster.members[0];
    assert_only_future_watchers_end(member, member);
    assert_only_future_watchers_end(&grpc_proxy(&cluster, &[]), member);
}

#[test]
fn a_restore_by_etcds_own_code_cancels_them() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = single();
    let snapshot = save_and_lose(&mut cluster);
    let mut words = vec!["snapshot", "restore", snapshot.to_str().expect("UTF-8")];
    for flag in ["--name", "--data-dir", "--initial-cluster", "--initial-advertise-peer-urls"] {
        words.extend([flag, cluster.members[0].flag(flag)]);
    }
    Etcdutl::newest().succeed(&words);
    cluster.start_all();
    assert_only_future_watchers_end(&cluster.members[0], &cluster.members[0]);
}

#[test]
fn force_new_cluster_cancels_them_and_a_cluster_that_was_not_recovered_serves_them() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(2));
    for server in [&cluster.members[0], &grpc_proxy(&cluster, &[])] {
        let start = put(&cluster.members[0]) + 3;
        let mut stream = WatchStream::open(server, &[]);
        assert!(!stream.create("k", start).canceled);
        while put(&cluster.members[0]) < start {}
        assert_eq!(stream.revisions_until(start)[0], start);
    }
    cluster.members.iter_mut().for_each(Member::kill);
    let survivor = &mut cluster.members[0];
    survivor.set_flag("--force-new-cluster", "true");
    survivor.start_serving();
    assert_only_future_watchers_end(survivor, survivor);
}

#[test]
fn a_follower_that_is_cut_off_creates_them_and_decides_once_it_has_caught_up() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::namespaces());
    let snapshot = save_and_lose(&mut cluster);
    restore(&mut cluster, &snapshot);
    let network = cluster.network.as_ref().expect("the members have namespaces");
    let leader = cluster.leader();
    let behind = (leader + 1) % 3;
    let others = [leader, (leader + 2) % 3];
    others.iter().for_each(|other| network.block(*other, behind));
    put(&cluster.members[leader]);
    let revision = put(&cluster.members[leader]);

    let mut stream = WatchStream::open(&cluster.members[behind], &[]);
    let healthy = stream.create("k", revision + 1);
    assert!(!healthy.canceled && healthy.header.expect("a header").revision < revision);
    let future = stream.create("k", revision + 2);
    assert!(future.created && !future.canceled, "{future:?}");
    others.iter().for_each(|other| network.unblock(*other, behind));
    assert_compacted(&stream.next().expect("a response"), future.watch_id, revision);
    let revision = put(&cluster.members[leader]);
    assert_eq!(stream.revisions_until(revision), [revision]);
}
