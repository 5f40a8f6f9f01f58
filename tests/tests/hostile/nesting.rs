//! Txns inside txns, as deep as a message can hold them.

use super::case::{Case, Server};
use etcd_tests::wire::{bytes, txns};
use etcd_tests::{Cluster, ClusterConfig, Outcome, RawClient};

const TOO_MANY: &str = "InvalidArgument: etcdserver: too many operations in txn request";
const TOO_DEEP: &str =
    "Internal: grpc: error unmarshalling request: proto: exceeded maximum recursion depth";

/// The deepest nesting of txns around an operation. The operation is then at message depth 9,999,
/// and a message at depth 10,000 may not contain another.
const MAX_DEPTH: usize = 4_999;

/// The list `success` with one put.
fn put(key: &str) -> Vec<u8> {
    bytes(2, &bytes(2, &[bytes(1, key.as_bytes()), bytes(2, b"v")].concat()))
}

fn nested(depth: usize, expected: &'static str) -> Case {
    Case::message(format!("{depth} txns"), "KV/Txn", &txns(depth, &put("k")), expected)
}

#[test]
fn the_operation_limit_bounds_the_depth_of_txns() {
    let server = Server::start(&[]);
    let served = [1, 2, 40, 49, 50, 51, 60, 100, 127, 128];
    let rejected = [129, 130, 1_000, MAX_DEPTH];
    let undecodable = [MAX_DEPTH + 1, 9_999, 10_001, 100_000, 200_000];
    let cases = served.map(|depth| nested(depth, "OK")).into_iter();
    let cases = cases.chain(rejected.map(|depth| nested(depth, TOO_MANY)));
    server.check(cases.chain(undecodable.map(|depth| nested(depth, TOO_DEEP))).collect());
}

#[test]
fn the_first_error_in_request_order_is_reported() {
    let server = Server::start(&[]);
    let no_key = bytes(2, &bytes(1, b""));
    let deep = bytes(2, &bytes(4, &txns(1_000, &put("k"))));
    let empty = "InvalidArgument: etcdserver: key is not provided";
    server.check(vec![
        Case::message("first", "KV/Txn", &[no_key.clone(), deep.clone()].concat(), empty),
        Case::message("second", "KV/Txn", &[deep, no_key].concat(), TOO_MANY),
    ]);
}

#[test]
fn with_a_higher_limit_every_depth_that_can_be_read_is_served() {
    let server = Server::start(&["--max-txn-ops=100000"]);
    server.check(vec![
        nested(129, "OK"),
        nested(1_000, "OK"),
        nested(MAX_DEPTH, "OK"),
        nested(MAX_DEPTH + 1, TOO_DEEP),
        nested(100_000, TOO_DEEP),
    ]);
}

#[test]
fn every_member_executes_the_deepest_txn_and_a_restarted_one_executes_it_again() {
    let config = ClusterConfig::loopback(3).flag("--max-txn-ops=100000");
    let mut cluster = Cluster::start(&config);
    let followers: Vec<usize> = (0..3).filter(|&index| index != cluster.leader()).collect();
    for (index, key) in [(followers[0], "by/follower"), (cluster.leader(), "by/leader")] {
        let raw = RawClient::connect(&cluster.members[index].client_url);
        let outcome = raw.call("KV/Txn", &txns(MAX_DEPTH, &put(key)));
        assert!(matches!(outcome, Outcome::Ok(_)), "{outcome}");
    }
    check_equal(&cluster);
    for member in &mut cluster.members {
        member.stop(etcd_tests::Signal::KILL);
    }
    cluster.start_all();
    check_equal(&cluster);
}

/// Checks that every member has both puts and the same hash.
#[track_caller]
fn check_equal(cluster: &Cluster) {
    let revision = cluster.wait_for_same_revision();
    let mut hashes = Vec::new();
    for member in &cluster.members {
        let client = member.client();
        let keys = client.get_prefix("by/").expect("a range");
        assert_eq!(keys.len(), 2);
        hashes.push(client.hash_kv(revision).expect("a hash").hash);
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
}
