//! The field `leader_id` of etcd 3.8's response headers.

use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Fixture, Outcome, RawClient, wire};
use prost::Message;

/// Any response. In a `RangeStreamResponse` the field is another response.
#[derive(Message)]
struct Response {
    #[prost(bytes = "vec", tag = "1")]
    header: Vec<u8>,
}

#[derive(Message)]
struct Header {
    #[prost(uint64, tag = "5")]
    leader_id: u64,
}

#[test]
fn a_follower_names_the_leader_in_its_headers() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let follower = &cluster.members[(cluster.leader() + 1) % 3];
    let client = RawClient::connect(&follower.client_url);
    let key = wire::bytes(1, b"key");
    for (method, request, depth) in [
        ("KV/Put", wire::all([&key, &wire::bytes(2, &vec![7; 100_000])]), 1),
        ("KV/Range", key.clone(), 1),
        ("KV/RangeStream", key.clone(), 2),
        ("KV/Txn", wire::all([]), 1),
        ("Lease/LeaseKeepAlive", wire::number(1, 1), 1),
        ("Cluster/MemberList", wire::all([]), 1),
    ] {
        // The leader may change between the two calls.
        eventually(method, || {
            let Outcome::Ok(messages) = client.call(method, &request) else { return None };
            let header = (0..depth).fold(messages[0].to_vec(), |message, _| {
                Response::decode(&message[..]).expect("a response").header
            });
            let leader = Header::decode(&header[..]).expect("a header").leader_id;
            (leader != 0 && leader == follower.client().status().ok()?.leader).then_some(())
        });
    }
}

#[test]
fn without_the_gate_headers_are_those_of_etcd_3_7() {
    let fixture = Fixture::new();
    let gate = server_is_ours().then_some("--feature-gates=ExtendedResponseHeaders=false");
    let member = fixture.start(gate.as_slice());
    let client = RawClient::connect(&member.client_url);
    let own = member.client().status().expect("served").leader;
    for (method, request, has_header) in [
        ("KV/Put", wire::bytes(1, b"key"), true),
        ("KV/Range", wire::bytes(1, b"key"), true),
        ("Cluster/MemberList", wire::all([]), true),
        ("Maintenance/Defragment", wire::all([]), false),
        ("Maintenance/Snapshot", wire::all([]), false),
        ("Maintenance/MoveLeader", wire::number(1, own.cast_signed()), false),
    ] {
        let Outcome::Ok(messages) = client.call(method, &request) else { panic!("{method} fails") };
        let header = Response::decode(&messages[0][..]).expect("a response").header;
        assert_eq!(!header.is_empty(), has_header, "{method}");
        assert_eq!(Header::decode(&header[..]).expect("a header").leader_id, 0, "{method}");
    }
}
