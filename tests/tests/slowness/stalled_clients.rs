//! Clients that request large responses and do not read them.

use etcd_proto::etcdserverpb as pb;
use etcd_tests::raw_client::{Call, RawClient};
use etcd_tests::wait::eventually;
use etcd_tests::{Client, Fixture, Scrape, http_client, send_queues, wire};
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use std::io::Write as _;
use std::net::TcpStream;
use tokio::runtime::Runtime;
use tonic::Streaming;
use tonic::transport::Endpoint;

/// Together they have more streams than a runtime has blocking threads.
const CONNECTIONS: usize = 6;
const STREAMS: usize = 100;
/// Together they exceed the flow control window of a connection.
const VALUES: usize = 40;
const VALUE_BYTES: usize = 200 << 10;
/// Only the send queue of a large response has this many bytes.
const STALLED_QUEUE_BYTES: usize = 16 << 10;

type UnreadStream = Streaming<pb::RangeStreamResponse>;

/// If each stream held a blocking thread, leases would not expire and long reads would hang.
#[test]
fn range_streams_that_nobody_reads_hold_up_nobody_else() {
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    member.start();
    member.wait_until_ready();
    let client = member.client();
    let value = "v".repeat(VALUE_BYTES);
    for key in 0..VALUES {
        client.put(&format!("k{key}"), &value).expect("a put");
    }

    let runtime = Runtime::new().expect("threads");
    let unread = runtime.block_on(open_streams(&member.client_url));
    let url = member.client_url.clone();
    runtime.block_on(put_with_a_short_lease(url));
    assert_eq!(client.get_prefix("k").expect("a long get").len(), VALUES);
    let metrics = http_client::request("GET", &format!("{}/metrics", member.client_url), &[]);
    assert_eq!(metrics.expect("an answer").status, 200);
    wait_until_gone(&client);
    drop(unread);
    client.put("after", "").expect("a put");
}

#[test]
fn nothing_is_kept_for_a_stopped_client_after_the_keepalive_timeout() {
    let fixture = Fixture::new();
    let flags = ["--grpc-keepalive-interval=1s", "--grpc-keepalive-timeout=1s"];
    let mut member = fixture.member(&flags);
    let client = member.start_serving();
    let value = "v".repeat(VALUE_BYTES);
    for key in 0..VALUES {
        client.put(&format!("k{key}"), &value).expect("a put");
    }

    let stopped = RawClient::connect(&member.client_url);
    let all = [wire::bytes(1, b"k"), wire::bytes(2, b"l")].concat();
    // The responses exceed the socket buffers.
    let calls: Vec<_> =
        (0..20).map(|_| stopped.open(Call::new("KV/Range").message(&all))).collect();
    // When this call returns, the member has begun to send them.
    stopped.call("Maintenance/Status", &[]);
    let _frozen = stopped.freeze();
    let queues = || send_queues(&member.client_url);
    let (port, _) = eventually("a full send queue", || {
        queues().into_iter().find(|(_, bytes)| *bytes > STALLED_QUEUE_BYTES)
    });
    eventually("the end of the connection", || (!queues().contains_key(&port)).then_some(()));
    drop(calls);
}

#[test]
fn scrapers_that_disconnect_are_not_counted_as_in_flight() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    let address = member.client_url.trim_start_matches("http://");
    for _ in 0..50 {
        let mut scraper = TcpStream::connect(address).expect("a connection");
        scraper.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("a request");
        // This round trip lets the member begin the scrape, which takes longer.
        http_client::request("GET", &format!("{}/version", member.client_url), &[])
            .expect("a response");
    }
    eventually("no other scrape in flight", || {
        let scrape = Scrape::of(&member.client_url);
        (scrape.value("promhttp_metric_handler_requests_in_flight") == 1.0).then_some(())
    });
}

/// Opens the streams, and waits for their response headers.
async fn open_streams(url: &str) -> Vec<UnreadStream> {
    let mut unread = Vec::new();
    for _ in 0..CONNECTIONS {
        let endpoint = Endpoint::from_shared(url.to_owned()).expect("a URL");
        let channel = endpoint.connect().await.expect("a connection");
        let client = KvClient::new(channel).max_decoding_message_size(usize::MAX);
        for _ in 0..STREAMS {
            let all = pb::RangeRequest {
                key: "k".into(),
                range_end: "l".into(),
                ..pb::RangeRequest::default()
            };
            let call = client.clone().range_stream(all).await;
            unread.push(call.expect("a stream").into_inner());
        }
    }
    unread
}

async fn put_with_a_short_lease(url: String) {
    let channel = Endpoint::from_shared(url).expect("a URL").connect().await.expect("a connection");
    let grant = pb::LeaseGrantRequest { ttl: 1, ..pb::LeaseGrantRequest::default() };
    let granted = LeaseClient::new(channel.clone()).lease_grant(grant).await.expect("a lease");
    let lease = granted.into_inner().id;
    let put = pb::PutRequest { key: "short".into(), lease, ..pb::PutRequest::default() };
    KvClient::new(channel).put(put).await.expect("a put");
}

#[track_caller]
fn wait_until_gone(client: &Client) {
    eventually("the end of a lease", || client.get_prefix("short").ok()?.is_empty().then_some(()));
}
