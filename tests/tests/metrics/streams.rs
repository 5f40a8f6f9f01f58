//! The metrics of streams whose clients disconnect, gracefully or not.

use super::workload::WatchStream;
use etcd_tests::raw_client::PendingCall;
use etcd_tests::wait::eventually;
use etcd_tests::{Call, Cluster, ClusterConfig, RawClient, Scrape, wire};

const STREAMS: &str = "etcd_debugging_mvcc_watch_stream_total";

/// An open watch call whose second request is incomplete.
fn watch() -> Call {
    let create = wire::bytes(1, &wire::bytes(1, b"key"));
    Call::new("Watch/Watch").message(&create).bytes(&[0, 0]).unfinished()
}

fn open(raw: &RawClient) -> PendingCall {
    raw.open(watch())
}

/// Returns the receive failure counts of watch streams and keep-alive streams.
fn failures(url: &str) -> [f64; 2] {
    let scrape = Scrape::of(url);
    ["watch", "lease-keepalive"].map(|api| {
        let name = "etcd_network_server_stream_failures_total";
        let series = format!("{name}{{API=\"{api}\",Type=\"receive\"}}");
        if scrape.has(&series) { scrape.value(&series) } else { 0.0 }
    })
}

#[test]
fn client_disconnects_are_not_counted_as_failures() {
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    let member = &cluster.members[0];
    let url = &member.client_url;
    let streams = |count: f64| {
        eventually("the streams are counted", || {
            (Scrape::of(url).value(STREAMS) == count).then_some(())
        });
    };
    let (closes, resets) = (RawClient::connect(url), RawClient::connect_to_be_reset(url));
    let _calls = [&closes, &resets].map(open);
    let graceful = WatchStream::start(member, 0);
    streams(3.0);
    drop((closes, resets, graceful));
    streams(0.0);
    assert_eq!(failures(url), [0.0, 0.0]);
}
