//! Learners are added, catch up, and are promoted.

use super::membership;
use etcd_tests::client::Consistency;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, History, Signal, http_client};
use tonic::Code;

const PREFIX: &str = "learners/";
const NOT_READY: &str =
    "etcdserver: can only promote a learner member which is in sync with leader";
const NOT_SUPPORTED: &str = "etcdserver: rpc not supported for learner";

#[test]
fn a_learner_is_promoted_once_it_is_in_sync_whatever_happens_to_it_before() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let history = History::start(&cluster.client_urls(), 4, PREFIX);
    history.wait_for_more(200);
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let index = membership::prepare(&mut cluster, "m4");
    let id = membership::add_learner(&mut cluster, follower, index);
    for via in [leader, follower] {
        let failure = cluster.members[via].client().promote_member(id).expect_err("not started");
        assert_eq!((failure.code, &*failure.message), (Code::FailedPrecondition, NOT_READY));
    }
    let second = cluster.members[leader].client().add_learner("http://127.0.0.1:9");
    let failure = second.expect_err("there is already a learner");
    assert_eq!(failure.message, "etcdserver: too many learner members in cluster");

    cluster.members[index].start();
    cluster.members[index].wait_until_ready();
    cluster.members[index].stop(Signal::KILL);
    history.wait_for_more(200);
    membership::start(&mut cluster, index);
    check_learner(&cluster, index);

    let client = cluster.members[follower].client();
    let response = eventually("a learner in sync", || match client.promote_member(id) {
        Ok(response) => Some(response),
        Err(failure) => {
            assert_eq!((failure.code, &*failure.message), (Code::FailedPrecondition, NOT_READY));
            None
        }
    });
    assert!(response.members.iter().all(|member| !member.is_learner));
    let failure = client.promote_member(id).expect_err("it is no longer a learner");
    assert_eq!(failure.message, "etcdserver: can only promote a learner member");
    // The promoted member serves and votes like any other.
    let voter = cluster.members[index].client();
    eventually("a put through the new voter", || voter.put("a", "1").ok());
    let record = history.finish();
    cluster.wait_for_same_revision();
    for member in &cluster.members {
        let stored = member.client().get_prefix(PREFIX).expect("a serializable read");
        record.check(&member.name, &stored);
    }
}

/// Checks that a learner serves only its status, health checks and serializable reads.
fn check_learner(cluster: &Cluster, index: usize) {
    let client = cluster.members[index].client();
    let status =
        eventually("a learner", || client.status().ok().filter(|status| status.is_learner));
    assert!(status.leader != 0);
    client.get("a", Consistency::Serializable).expect("a serializable read");
    for (path, status) in [("/health", 200), ("/livez", 200), ("/readyz", 503)] {
        let url = format!("{}{path}", cluster.members[index].client_url);
        let response = http_client::request("GET", &url, &[]).expect("a response");
        assert_eq!(response.status, status, "{path}: {response:?}");
        assert_eq!(response.body.contains("[-]non_learner"), status == 503, "{path}: {response:?}");
    }
    let results = [
        client.get("a", Consistency::Linearizable).map(drop),
        client.put("a", "1").map(drop),
        client.members().map(drop),
        client.add_learner("http://127.0.0.1:9").map(drop),
    ];
    for result in results {
        let failure = result.expect_err("it is a learner");
        assert_eq!((failure.code, &*failure.message), (Code::FailedPrecondition, NOT_SUPPORTED));
    }
}

#[test]
fn a_learner_does_not_count_towards_the_quorum() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(1));
    let index = membership::prepare(&mut cluster, "m2");
    let id = membership::add_learner(&mut cluster, 0, index);
    membership::start(&mut cluster, index);
    let client = cluster.members[0].client();
    cluster.members[index].stop(Signal::KILL);
    client.put("a", "1").expect("a learner is not needed");
    client.remove_member(id).expect("a learner can always be removed");
    // On restart the learner finds out that it was removed.
    cluster.members[index].start();
    let status = cluster.members[index].take_process().wait_for_exit();
    // etcd's exit code is not deterministic here.
    assert!(matches!(status.code(), Some(0 | 1)), "the member must exit by itself: {status}");
}
