//! The cache, the order of reads, and the limits of messages.

use super::setup::{grpc_proxy, prepare, proxy_metric, single, start, wait_for_connections};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use etcd_tests::client::Consistency::{Linearizable, Serializable};
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Signal};
use std::time::Duration;
use tonic::Code;

fn nested_put(levels: usize) -> TxnRequest {
    let txn = |request| TxnRequest {
        success: vec![RequestOp { request: Some(request) }],
        ..Default::default()
    };
    let put = PutRequest { key: "k".into(), value: "nested".into(), ..Default::default() };
    (1..levels).fold(txn(Request::RequestPut(put)), |inner, _| txn(Request::RequestTxn(inner)))
}

#[test]
fn a_cached_read_ends_with_a_write_through_the_proxy_or_with_its_age() {
    let cluster = single();
    for namespace in ["", "app/"] {
        let proxy = grpc_proxy(&cluster, &["--namespace", namespace]);
        let (client, member) = (proxy.client(), cluster.members[0].client());
        let read = |consistency| client.get("k", consistency).unwrap().unwrap_or_default().value;
        eventually("a hit", || {
            assert_eq!([read(Serializable), read(Serializable)], ["", ""]);
            (proxy_metric(&proxy, "cache_hits") > 0.0).then_some(())
        });
        let lease = client.grant(0, 600).unwrap();
        client.put_leased("k", "leased", lease).unwrap();
        assert_eq!(read(Serializable), "leased");
        client.revoke(lease).unwrap();
        assert_eq!(read(Serializable), "");
        client.txn(nested_put(40)).unwrap();
        assert_eq!(read(Serializable), "nested");
        member.put(&format!("{namespace}k"), "direct").unwrap();
        assert_eq!([read(Linearizable), read(Serializable)], ["direct", "direct"]);
        member.delete_prefix(&format!("{namespace}k")).unwrap();
        eventually("the deletion", || read(Serializable).is_empty().then_some(()));
        assert_eq!(client.txn(nested_put(41)).is_ok(), namespace.is_empty());
    }
}

#[test]
fn with_ordering_only_the_first_serializable_read_needs_a_quorum() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let flags = ["--experimental-serializable-ordering"];
    let leader = cluster.leader();
    let urls = [cluster.members[leader].client_url.clone()];
    let [ordered, unordered] = [&flags[..], &[]].map(|flags| {
        let proxy = start(prepare("grpc-proxy", cluster.home.path(), &urls, flags));
        wait_for_connections(&proxy, 1);
        proxy
    });
    (1..3).for_each(|step| cluster.members[(leader + step) % 3].stop(Signal::KILL));
    // Without a quorum the new proxy cannot know which revisions its predecessor has returned.
    assert!(
        ordered.client().with_deadline(Duration::from_millis(500)).get("k", Serializable).is_err()
    );
    assert_eq!(unordered.client().get("k", Serializable), Ok(None));
    cluster.members[(leader + 1) % 3].start_serving();
    eventually("a read", || ordered.client().get("k", Serializable).ok());
    cluster.members[(leader + 1) % 3].stop(Signal::KILL);
    assert_eq!(ordered.client().get("k", Serializable), Ok(None));
}

#[test]
fn large_messages_are_refused_and_streams_pass() {
    let cluster = single();
    let flags = ["--max-send-bytes=100", "--max-recv-bytes=500000", "--namespace=app/"];
    let proxy = grpc_proxy(&cluster, &flags);
    proxy.client().put("k", "v").unwrap();
    let etcdctl = Etcdctl::newest().with_endpoints(&[&proxy.client_url]);
    assert_eq!(etcdctl.succeed(&["get", "--stream", "--prefix", ""]), "k\nv\n");
    etcdctl.succeed(&["snapshot", "save", &cluster.home.path().join("s.db").to_string_lossy()]);
    let refused = proxy.client().put("k", &"v".repeat(100)).unwrap_err();
    assert_eq!(refused.message, "trying to send message larger than max (109 vs. 100)");
    cluster.members[0].client().put("app/k", &"v".repeat(500_000)).unwrap();
    assert_eq!(proxy.client().get("k", Linearizable).unwrap_err().code, Code::ResourceExhausted);
}
