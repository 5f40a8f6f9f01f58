//! History older than the configured retention is compacted automatically.

use etcd_proto::etcdserverpb::RangeRequest;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Cluster, ClusterConfig, Signal};
use tonic::Code;

/// The compactor runs every tenth of the retention period.
const RETENTION_FLAG: &str = "--auto-compaction-retention=5s";

fn is_compacted(client: &Client, revision: i64) -> bool {
    let range = RangeRequest { key: b"key".to_vec().into(), revision, ..RangeRequest::default() };
    match client.range(range) {
        Ok(_) => false,
        Err(failure) => {
            assert_eq!(failure.code, Code::OutOfRange, "{failure}");
            let expected = "etcdserver: mvcc: required revision has been compacted";
            assert_eq!(failure.message, expected);
            true
        }
    }
}

/// Puts until `revision` is compacted, and returns the revision of the last put.
fn put_until_compacted(client: &Client, revision: i64) -> i64 {
    eventually("a compaction", || {
        let newest = client.put("key", "value").expect("a healthy cluster");
        is_compacted(client, revision).then_some(newest)
    })
}

#[test]
fn each_leader_compacts_old_revisions() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3).flag(RETENTION_FLAG));
    let leader = cluster.leader();
    let client = cluster.members[leader].client();
    let first = client.put("key", "value").expect("a healthy cluster");
    let newest = put_until_compacted(&client, first);
    assert!(!is_compacted(&client, newest), "recent revisions are kept");

    cluster.members[leader].stop(Signal::KILL);
    let client = cluster.members[(leader + 1) % 3].client();
    let second = eventually("a new leader", || client.put("key", "value").ok());
    let newest = put_until_compacted(&client, second);
    assert!(!is_compacted(&client, newest), "recent revisions are kept");
    for member in cluster.members.iter().filter(|member| member.is_started()) {
        eventually("the compaction on every member", || {
            is_compacted(&member.client(), second).then_some(())
        });
    }
}

#[test]
fn a_member_that_is_killed_after_each_sample_compacts() {
    if !server_is_ours() {
        return;
    }
    let config = ClusterConfig::loopback(1).flag("--auto-compaction-retention=2s");
    let mut cluster = Cluster::start(&config);
    let member = &mut cluster.members[0];
    let file = member.data_dir.join("member/compaction");
    let first = member.client().put("key", "value").expect("a put");
    eventually("a compaction", || {
        member.kill();
        let client = member.start_serving();
        client.put("key", "value").expect("a put");
        let samples = std::fs::read(&file).ok();
        eventually("a sample", || (std::fs::read(&file).ok() != samples).then_some(()));
        is_compacted(&client, first).then_some(())
    });
}
