//! The server is killed while a watcher replays a long history.

use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::Event;
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Cluster, ClusterConfig};
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use tokio_stream::StreamExt as _;
use tonic::transport::Endpoint;

use super::{check_equal, kill_all};

/// More than what the buffers between a server and a client hold.
const REVISIONS: i64 = 1_200;
const VALUE_BYTES: usize = 40_000;
/// A server is killed when this many more events were received.
const STEP: i64 = 100;
/// The replay must be interrupted at least this often.
const MIN_KILLS: usize = 3;

#[test]
fn a_watcher_that_resumes_after_its_last_event_gets_every_event_once() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(1));
    let client = cluster.members[0].client();
    for number in 2..=REVISIONS {
        assert_eq!(client.put("watched/key", &value(number)), Ok(number));
    }
    let mut seen: Vec<i64> = Vec::new();
    let mut kills = 0;
    while seen.last() != Some(&REVISIONS) {
        let next = seen.last().map_or(2, |last| last + 1);
        let url = cluster.members[0].client_url.clone();
        let kill_at = (next + STEP).min(REVISIONS);
        let received = watch(&url, next, kill_at, || kill_all(&mut cluster));
        if received.last() != Some(&REVISIONS) {
            kills += 1;
        }
        seen.extend(received);
        cluster.start_all();
    }
    assert!(kills >= MIN_KILLS, "the replay was interrupted {kills} times only");
    assert_eq!(seen, (2..=REVISIONS).collect::<Vec<i64>>());
    check_equal(&cluster);
}

fn value(number: i64) -> String {
    format!("{number:0VALUE_BYTES$}")
}

/// Watches from `start` and returns the revisions received until the stream breaks. Kills the
/// server when revision `kill_at` arrives; unless that is the last one, more events are pending.
fn watch(url: &str, start: i64, kill_at: i64, kill: impl FnOnce()) -> Vec<i64> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("a runtime").block_on(async {
        let endpoint = Endpoint::from_shared(url.to_owned()).expect("a URL");
        let channel = endpoint.connect().await.expect("it serves");
        let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
        let create = pb::WatchCreateRequest {
            key: "watched/".into(),
            range_end: "watched0".into(),
            start_revision: start,
            // Otherwise etcd sends a thousand revisions in one response.
            fragment: true,
            ..Default::default()
        };
        let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let requests = tokio_stream::once(request).chain(tokio_stream::pending());
        let mut responses = client.watch(requests).await.expect("a stream").into_inner();
        let mut seen = Vec::new();
        while seen.last().is_none_or(|last| *last < kill_at) {
            let response = tokio::time::timeout(PATIENCE, responses.next()).await;
            let response =
                response.expect("more events").expect("an open stream").expect("no error");
            assert!(!response.canceled, "{}", response.cancel_reason);
            seen.extend(response.events.iter().map(revision));
        }
        kill();
        // Buffered responses still arrive before the stream ends.
        while let Ok(Some(Ok(response))) = tokio::time::timeout(PATIENCE, responses.next()).await {
            seen.extend(response.events.iter().map(revision));
        }
        seen
    })
}

/// The revision of an event, whose value must be the one that was put then.
fn revision(event: &Event) -> i64 {
    let kv = event.kv.as_ref().expect("an event has a key");
    assert!(kv.value == value(kv.mod_revision), "revision {}", kv.mod_revision);
    kv.mod_revision
}
