//! What the gRPC proxy does when a client or a member stops responding.

use super::setup::{grpc_proxy, prepare, single, start, wait_for_connections, wait_for_watchers};
use super::watch_stream::WatchStream;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{WatchCancelRequest, WatchProgressRequest};
use etcd_tests::wait::eventually;
use etcd_tests::{Cluster, ClusterConfig, Signal};

#[test]
fn keepalive_closes_the_connection_of_a_silent_client() {
    let cluster = single();
    let flags = ["--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=2s"];
    let proxy = grpc_proxy(&cluster, &flags);
    // It answers pings only while it is read.
    let mut silent = WatchStream::open(&proxy, &[]);
    assert!(silent.create("k", 0).created);
    wait_for_watchers(&cluster, 0);
    silent.next().expect_err("the connection is closed");
}

#[test]
fn a_hung_member_fails_keepalive_and_suspends_progress_requests() {
    let cluster = single();
    let pinging = grpc_proxy(&cluster, &["--dial-keepalive-timeout=1s"]);
    // A proxy pings only on connections with open calls.
    let mut open_call = WatchStream::open(&pinging, &[]);
    assert!(open_call.create("quiet", 0).created);
    let proxy = grpc_proxy(&cluster, &["--dial-keepalive-time=0s"]);
    let mut stream = WatchStream::open(&proxy, &[]);
    let [_, first, second] = [(); 3].map(|()| stream.create("k", 0).watch_id);
    let member = cluster.members[0].process();
    member.pause();
    assert!(!reports_progress(&mut stream, first));
    member.signal(Signal::CONT);
    assert!(!reports_progress(&mut stream, second), "it backs off");
    let revision = cluster.members[0].client().put("k", "v").unwrap();
    assert_eq!(stream.revisions_until(revision), [revision]);

    member.pause();
    pinging.process().wait_for_line("cannot connect to endpoint");
    assert!(!proxy.process().lines().concat().contains("cannot connect to endpoint"));
    member.signal(Signal::CONT);
    eventually("a put", || pinging.client().put("other", "v").ok());
    eventually("the end of the back-off", || {
        let spare = stream.create("k", 0).watch_id;
        reports_progress(&mut stream, spare).then_some(())
    });
}

/// Asks for progress, and then cancels a watcher. The proxy responds in this order.
fn reports_progress(stream: &mut WatchStream, watch_id: i64) -> bool {
    stream.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    stream.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }));
    !stream.next().expect("a response").canceled
}

#[test]
fn a_snapshot_comes_from_a_member_that_has_a_quorum() {
    const MARK: &str = "only the member with a quorum has this";
    let serving = single();
    serving.members[0].client().put("key", MARK).expect("a put");
    let mut pair = Cluster::start(&ClusterConfig::loopback(2));
    pair.members[1].kill();
    let endpoints = [&pair, &serving].map(|cluster| cluster.members[0].client_url.clone());
    let proxy = start(prepare("grpc-proxy", serving.home.path(), &endpoints, &[]));
    wait_for_connections(&proxy, endpoints.len());
    let file = serving.home.path().join("snapshot.db");
    for _ in &endpoints {
        proxy.client().save_snapshot(&file).expect("a snapshot");
        let snapshot = std::fs::read(&file).expect("a file");
        assert!(String::from_utf8_lossy(&snapshot).contains(MARK));
    }
}
