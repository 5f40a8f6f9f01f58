//! `/debug/requests` and `/debug/events`, which are served with `--log-level=debug`.

use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Fixture, http_client};
use pb::watch_client::WatchClient;
use tokio::runtime::Builder;
use tonic::transport::Endpoint;

const KV: &str = "grpc.Recv.etcdserverpb.KV";

/// Fetches an HTML page that must exist.
#[track_caller]
fn page(url: &str, path: &str) -> String {
    let response =
        http_client::request("GET", &format!("{url}{path}"), &[]).expect("the member serves");
    assert_eq!(response.status, 200, "{path}: {}", response.body);
    assert_eq!(response.header("content-type"), "text/html; charset=utf-8", "{path}");
    response.body
}

#[test]
fn the_pages_are_not_served_at_the_default_log_level() {
    let fixture = Fixture::new();
    let member = fixture.start(&[]);
    for path in ["/debug/requests", "/debug/events"] {
        let response = http_client::request("GET", &format!("{}{path}", member.client_url), &[]);
        assert_eq!(response.expect("the member serves").status, 404, "{path}");
    }
}

#[test]
fn requests_are_shown_by_family_and_by_how_long_they_took() {
    let fixture = Fixture::new();
    let member = fixture.start(&["--log-level=debug"]);
    let url = member.client_url.as_str();
    member.client().put("some key", "a value").expect("the member serves");
    member.client().put("", "a value").expect_err("it has no key");
    let all = page(url, "/debug/requests");
    assert!(all.contains(KV), "{all}");
    let bucket = |bucket: i64| page(url, &format!("/debug/requests?fam={KV}&b={bucket}&exp=1"));
    // Bucket 0 holds all finished requests, 7 the very slow ones, and 8 the failed ones.
    let finished = bucket(0);
    assert!(
        finished.contains("/etcdserverpb.KV/Put") && finished.contains("127.0.0.1"),
        "{finished}"
    );
    assert!(!bucket(7).contains("/etcdserverpb.KV/Put"));
    let failed = bucket(8);
    assert!(failed.contains("etcdserver: key is not provided"), "{failed}");
    // A real etcd shows the full requests, but not their trace steps.
    if server_is_ours() {
        for text in ["some key", "Send raft proposal", "read_barrier"] {
            assert_eq!(finished.contains(text), text != "read_barrier", "{text}: {finished}");
        }
        assert!(!finished.contains("a value"), "values must not be shown: {finished}");
        assert!(bucket(9).contains("2 requests"));
    }
    let nothing = page(url, "/debug/requests?fam=%3Cb%3Enone%3C/b%3E&b=0");
    assert!(!nothing.contains("<b>none"), "{nothing}");
    page(url, "/debug/requests?fam=x&b=y&exp=z");
}

#[test]
fn an_open_stream_is_shown_as_active() {
    let fixture = Fixture::new();
    let member = fixture.start(&["--log-level=debug"]);
    let url = member.client_url.as_str();
    let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
    let _watch = runtime.block_on(async {
        let create = pb::WatchCreateRequest { key: "k".into(), ..Default::default() };
        let create = pb::watch_request::RequestUnion::CreateRequest(create);
        let requests = tokio_stream::iter([pb::WatchRequest { request_union: Some(create) }]);
        let channel = Endpoint::from_shared(member.client_url.clone()).expect("a URL");
        let mut client = WatchClient::new(channel.connect().await.expect("the member listens"));
        let mut watch = client.watch(requests).await.expect("the member serves").into_inner();
        assert!(watch.message().await.expect("no error").is_some_and(|response| response.created));
        watch
    });
    let active = page(url, "/debug/requests?fam=grpc.Recv.etcdserverpb.Watch&b=-1&exp=1");
    assert!(active.contains("/etcdserverpb.Watch/Watch"), "{active}");
}

#[test]
fn server_events_are_shown() {
    let fixture = Fixture::new();
    let member = fixture.start(&["--log-level=debug"]);
    let url = member.client_url.as_str();
    let all = page(url, "/debug/events");
    assert!(all.contains("grpc.Server"), "{all}");
    let events = page(url, "/debug/events?fam=grpc.Server&b=0&exp=1");
    if server_is_ours() {
        assert!(events.contains("ready to serve client requests"), "{events}");
    }
    page(url, "/debug/events?fam=grpc.Server&b=100");
}
