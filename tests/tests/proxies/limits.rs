//! The proxy's own work counts against no limit, and a limit refuses one watcher alone.

use etcd_proto::etcdserverpb::WatchCreateRequest;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Cluster, ClusterConfig, Signal};
use tonic::Code;

use super::setup::{grpc_proxy, single, wait_for_watchers};
use super::watch_stream::{WatchStream, revisions};

const TOO_MANY: &str = "etcdserver: too many watchers";

#[test]
fn watchers_use_up_no_rate() {
    if !server_is_ours() {
        return;
    }
    let cluster =
        Cluster::start(&ClusterConfig::loopback(1).flag("--max-user-bytes-per-second=100"));
    let proxy = grpc_proxy(&cluster, &[]);
    // The member refuses all reads and writes of this host from now on.
    let revision = proxy.client().put("k0", &"v".repeat(100_000)).unwrap();
    assert_eq!(proxy.client().put("k0", "").unwrap_err().code, Code::Unavailable);
    let mut stream = WatchStream::open(&proxy, &[]);
    (0..1000).for_each(|number| stream.ask(&format!("k{number}"), 0));
    assert!((0..1000).all(|id| stream.next().is_ok_and(|it| it.created && it.watch_id == id)));
    wait_for_watchers(&cluster, 1000);
    stream.create("k0", revision);
    assert_eq!(stream.revisions_until(revision), [revision]);
}

#[test]
fn a_watcher_beyond_the_limit_is_rejected_alone_and_one_that_shares_a_watch_needs_no_room() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(1).flag("--max-watchers=2"));
    let proxy = grpc_proxy(&cluster, &[]);
    let mut stream = WatchStream::open(&proxy, &[("client-api-version", "3.7")]);
    let created = ["a", "b", "c", "a"].map(|key| stream.create(key, 0));
    let outcomes = created.each_ref().map(|it| (it.watch_id, it.cancel_reason.as_str()));
    assert_eq!(outcomes, [(0, ""), (1, ""), (-1, TOO_MANY), (2, "")]);
    let revision = proxy.client().put("b", "v").unwrap();
    assert_eq!(stream.revisions_until(revision), [revision]);

    let mut python = WatchStream::open(&proxy, &[("user-agent", "grpc-python/1.76.0")]);
    python.ask("c", 0);
    let status = python.next().unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, TOO_MANY));
}

#[test]
fn watchers_at_the_limit_still_read_history() {
    if !server_is_ours() {
        return;
    }
    const KEYS: usize = 8;
    let mut cluster =
        Cluster::start(&ClusterConfig::loopback(1).flag(&format!("--max-watchers={KEYS}")));
    let proxy = grpc_proxy(&cluster, &[]);
    let mut stream = WatchStream::open(&proxy, &[]);
    (0..KEYS).for_each(|number| assert!(!stream.create(&format!("k{number}"), 0).canceled));
    for _ in 0..2 {
        // The proxy learns of these writes only from the history.
        proxy.process().pause();
        cluster.members[0].stop(Signal::KILL);
        let client = cluster.members[0].start_serving();
        let written =
            Vec::from_iter((0..KEYS).map(|at| client.put(&format!("k{at}"), "").unwrap()));
        proxy.process().signal(Signal::CONT);
        let mut seen = Vec::new();
        while seen.len() < KEYS {
            let response = stream.next().unwrap();
            assert!(!response.canceled, "{response:?}");
            seen.extend(revisions(&response));
        }
        seen.sort();
        assert_eq!(seen, written);
    }
}

#[test]
fn a_key_that_is_too_large_is_rejected_alone() {
    let cluster = single();
    let proxy = grpc_proxy(&cluster, &[]);
    let mut stream = WatchStream::open(&proxy, &[]);
    stream.create("k", 0);
    let key = vec![b'k'; 3 << 20].into();
    stream.send(RequestUnion::CreateRequest(WatchCreateRequest { key, ..Default::default() }));
    assert!(stream.next().unwrap().cancel_reason.contains("larger than max"));
    let revision = proxy.client().put("k", "v").unwrap();
    assert_eq!(stream.revisions_until(revision), [revision]);
}
