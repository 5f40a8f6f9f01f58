//! A member pushes progress to clients like kube-apiserver, but not to the gRPC proxy.

use super::setup::{grpc_proxy, single};
use super::watch_stream::WatchStream;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Fixture, Member, Network, Scrape};

/// Opens a stream with a watcher for each value of `progress_notify`, and asks for progress twice. Returns whether
/// more progress comes during some puts.
fn gets_pushes(server: &Member, progress_notify: &[bool]) -> bool {
    let (client, mut stream) = (server.client(), WatchStream::open(server, &[]));
    for &progress_notify in progress_notify {
        let create =
            WatchCreateRequest { key: "quiet".into(), progress_notify, ..Default::default() };
        stream.send(RequestUnion::CreateRequest(create));
        assert!(stream.next().expect("a response").created);
    }
    for _ in 0..2 {
        stream.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
        assert_eq!(stream.next().expect("progress").watch_id, -1);
    }
    for key in ["busy"; 20].into_iter().chain(["quiet"]) {
        client.put(key, "").expect("a put");
    }
    stream.next().expect("a response").events.is_empty()
}

#[test]
fn progress_is_pushed_if_all_watchers_want_it_and_the_gate_is_on() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.start(&["--unsafe-no-fsync"]);
    // On a busy machine, the second request or the first put may come too late.
    eventually("a push", || gets_pushes(&member, &[true, true]).then_some(()));
    assert!(!gets_pushes(&member, &[true, false]));
    member.kill();
    member.set_flag("--feature-gates", "WatchProgressPush=false");
    member.start_serving();
    assert!(!gets_pushes(&member, &[true, true]));
}

#[test]
fn a_member_that_was_behind_at_a_request_reports_again_when_it_has_caught_up() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::namespaces());
    let network = cluster.network.as_ref().expect("the members have namespaces");
    let leader = cluster.leader();
    let behind = (leader + 1) % cluster.members.len();
    // The client is in the member's namespace, so the partition does not affect it.
    let open = || {
        Network::enter(network.name(behind));
        WatchStream::open(&cluster.members[behind], &[])
    };
    let mut stream = std::thread::scope(|scope| scope.spawn(open).join()).expect("no panic");
    let create =
        WatchCreateRequest { key: "quiet".into(), progress_notify: true, ..Default::default() };
    stream.send(RequestUnion::CreateRequest(create));
    assert!(stream.next().expect("a response").created);

    network.partition(behind);
    let client = cluster.members[leader].client();
    let written = eventually("a put", || client.put("busy", "").ok());
    stream.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    let mut progress = || stream.next().expect("progress").header.expect("a header").revision;
    assert!(progress() < written, "the first response needs no quorum");
    network.heal(behind);
    assert!(progress() >= written);
}

#[test]
fn the_proxy_gets_only_the_progress_that_it_asks_for() {
    let cluster = single();
    assert!(!gets_pushes(&grpc_proxy(&cluster, &[]), &[true]));
    let labels = r#"grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream""#;
    let [sent, received] = ["sent", "received"].map(|direction| {
        let series = format!("grpc_server_msg_{direction}_total{{{labels}}}");
        Scrape::of(&cluster.members[0].client_url).value(&series)
    });
    assert!((3.0..=received + 1.0).contains(&sent), "{sent} for {received} requests and an event");
}
