//! Tests of the Watch service.

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_budget::{Options, Pool, Reservation};
use etcd_grpc::proxy::{CHECK_WATCH_ID, SHARED_WATCH};
use etcd_proto::etcdserverpb::request_op::Request as Operation;
use etcd_proto::etcdserverpb::watch_create_request::FilterType;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest, WatchCancelRequest,
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use etcd_proto::mvccpb::Event;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, TryStreamExt as _};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Status};

use crate::Limits;
use crate::harness::{CLUSTER, Harness, MEMBER, Start, put, responses};

/// A client's stream.
struct Client {
    requests: mpsc::UnboundedSender<WatchRequest>,
    responses: BoxStream<'static, Result<WatchResponse, Status>>,
}

impl Client {
    fn open(harness: &Harness) -> Client {
        Client::open_as(harness, "a-test")
    }

    fn open_as(harness: &Harness, user_agent: &'static str) -> Client {
        Client::open_with(harness, "user-agent", user_agent)
    }

    fn open_with(harness: &Harness, name: &'static str, value: &'static str) -> Client {
        let (requests, receiver) = mpsc::unbounded_channel();
        let mut request = tonic::Request::new(UnboundedReceiverStream::new(receiver));
        request.metadata_mut().insert(name, value.parse().expect("ASCII"));
        let mut client = harness.watch();
        Client { requests, responses: responses(async move { client.watch(request).await }) }
    }

    fn send(&self, request: RequestUnion) {
        let request = WatchRequest { request_union: Some(request) };
        self.requests.send(request).expect("the stream is open");
    }

    fn create(&self, request: WatchCreateRequest) {
        self.send(RequestUnion::CreateRequest(request));
    }

    fn cancel(&self, watch_id: i64) {
        self.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }));
    }

    fn request_progress(&self) {
        self.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    }

    async fn next(&mut self) -> WatchResponse {
        self.responses.try_next().await.expect("no error").expect("an open stream")
    }

    /// The next response as text, without the ids in its header.
    async fn text(&mut self) -> String {
        let response = self.next().await;
        let header = response.header.expect("a header");
        assert_eq!((header.cluster_id, header.member_id), (CLUSTER.0, MEMBER.0));
        assert!(header.raft_term > 0);
        let mut fields = vec![format!("{} @{}", response.watch_id, header.revision)];
        fields.extend(response.created.then(|| "created".to_owned()));
        fields.extend(response.canceled.then(|| "canceled".to_owned()));
        let compact_revision = response.compact_revision;
        fields.extend((compact_revision != 0).then(|| format!("compacted {compact_revision}")));
        let reason = response.cancel_reason;
        fields.extend((!reason.is_empty()).then(|| format!("({reason})")));
        fields.extend(response.fragment.then(|| "fragment".to_owned()));
        fields.extend(response.events.iter().map(show));
        fields.join(" ")
    }

    fn assert_no_response(&mut self) {
        if let Some(response) = self.responses.try_next().now_or_never() {
            panic!("{response:?}");
        }
    }
}

/// An event, with the previous value in brackets.
fn show(event: &Event) -> String {
    let kv = event.kv.as_ref().expect("a key-value");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let before = event.prev_kv.as_ref().map(|kv| format!("[{}]", text(&kv.value)));
    let (key, value, revision) = (text(&kv.key), text(&kv.value), kv.mod_revision);
    let kind = if event.r#type == 0 { "=" } else { "-" };
    format!("{revision}:{key}{kind}{value}{}", before.unwrap_or_default())
}

fn on(key: &'static str) -> WatchCreateRequest {
    WatchCreateRequest { key: key.into(), ..WatchCreateRequest::default() }
}

fn from(key: &'static str, start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest { start_revision, ..on(key) }
}

async fn delete(harness: &Harness, key: &'static str) {
    let request = DeleteRangeRequest { key: key.into(), ..DeleteRangeRequest::default() };
    harness.kv().delete_range(request).await.expect("a delete");
}

async fn compact(harness: &Harness, revision: i64) {
    let request = CompactionRequest { revision, physical: false };
    harness.kv().compact(request).await.expect("a compaction");
}

#[tokio::test]
async fn a_watcher_is_created_gets_events_and_is_canceled() {
    let harness = Harness::alone().await;
    harness.put("a", "1").await;
    let mut client = Client::open(&harness);
    client.create(on("a"));
    assert_eq!(client.text().await, "0 @2 created");
    harness.put("a", "2").await;
    harness.put("b", "2").await;
    delete(&harness, "a").await;
    assert_eq!(client.text().await, "0 @3 3:a=2");
    assert_eq!(client.text().await, "0 @5 5:a-");
    client.cancel(7);
    client.cancel(0);
    assert_eq!(client.text().await, "0 @5 canceled");
    harness.put("a", "3").await;
    client.assert_no_response();
}

#[tokio::test]
async fn history_has_its_revision_and_previous_values() {
    let harness = Harness::alone().await;
    harness.put("a", "1").await;
    harness.put("a", "2").await;
    let operation = |request| RequestOp { request: Some(request) };
    let delete = DeleteRangeRequest { key: "a".into(), ..DeleteRangeRequest::default() };
    let success = vec![
        operation(Operation::RequestPut(put("b", "3"))),
        operation(Operation::RequestDeleteRange(delete)),
    ];
    harness.kv().txn(TxnRequest { success, ..TxnRequest::default() }).await.expect("a txn");
    harness.put("c", "4").await;
    let mut client = Client::open(&harness);
    let all = WatchCreateRequest { range_end: "\0".into(), prev_kv: true, ..from("", 3) };
    client.create(all.clone());
    assert_eq!(client.text().await, "0 @5 created");
    assert_eq!(client.text().await, "0 @5 3:a=2[1] 4:b=3 4:a-[2] 5:c=4");
    let filters = vec![FilterType::Noput as i32, 7];
    client.create(WatchCreateRequest { filters, ..all });
    assert_eq!(client.text().await, "1 @5 created");
    assert_eq!(client.text().await, "1 @5 4:a-[2]");
}

#[tokio::test]
async fn previous_values_of_a_long_history_are_read_on_another_thread() {
    let harness = Harness::alone().await;
    for _ in 0..100 {
        harness.put("a", "1").await;
    }
    let mut client = Client::open(&harness);
    client.create(WatchCreateRequest { prev_kv: true, ..from("a", 1) });
    assert_eq!(client.text().await, "0 @101 created");
    let events = client.next().await.events;
    assert_eq!(events.len(), 100);
    assert_eq!(events.iter().filter(|event| event.prev_kv.is_some()).count(), 99);
}

#[tokio::test]
async fn previous_values_count_for_the_size_of_a_response() {
    let harness = Harness::alone().await;
    let keys = ["k1", "k2", "k3", "k4", "k5"];
    for key in keys {
        let large = PutRequest { value: vec![7; 600_000].into(), ..put(key, "") };
        harness.kv().put(large).await.expect("a put");
    }
    for key in keys {
        delete(&harness, key).await;
        harness.put("other", "").await;
    }
    let mut client = Client::open(&harness);
    client.create(WatchCreateRequest { range_end: "l".into(), prev_kv: true, ..from("k", 7) });
    assert_eq!(client.text().await, "0 @16 created");
    for expected in [(10, 2), (14, 2), (16, 1)] {
        let response = client.next().await;
        assert_eq!((response.header.expect("a header").revision, response.events.len()), expected);
    }
}

/// A client whose watcher has had only `created`. Its history waits until the charge is dropped.
async fn waiting_for_history(harness: &Harness, key: &'static str) -> (Client, Reservation) {
    harness.put("a", "1").await;
    harness.put("b", "1").await;
    let budget = harness.views.budget();
    budget.configure(Options { memory_bytes: 0, ..Options::UNLIMITED });
    let mut others = budget.reservation(Pool::History, etcd_budget::Client::default());
    others.resize(Pool::MIN_BYTES);
    let mut client = Client::open(harness);
    client.create(from(key, 2));
    assert_eq!(client.text().await, format!("0 @{} created", harness.views.mvcc.revision()));
    (client, others)
}

#[tokio::test]
async fn a_stopping_member_sends_the_first_events_of_a_watcher_before_it_ends_the_stream() {
    let harness = Harness::alone().await;
    let (mut client, others) = waiting_for_history(&harness, "a").await;
    harness.stopping.stop();
    client.assert_no_response();
    drop(others);
    assert_eq!(client.text().await, "0 @3 2:a=1");
    assert_eq!(client.responses.try_next().await.expect_err("ended").code(), Code::Unavailable);
}

#[tokio::test]
async fn a_quiet_watcher_does_not_keep_a_stream_open_for_the_history_of_others() {
    let harness = Harness::alone().await;
    for _ in 0..6 {
        let large = PutRequest { value: vec![7; 1 << 20].into(), ..put("busy", "") };
        harness.kv().put(large).await.expect("a put");
    }
    let (mut client, others) = waiting_for_history(&harness, "quiet").await;
    client.create(from("busy", 2));
    assert!(client.next().await.created);
    harness.stopping.stop();
    client.assert_no_response();
    drop(others);
    assert_eq!(client.next().await.events.len(), 1);
    assert_eq!(client.responses.try_next().await.expect_err("ended").code(), Code::Unavailable);
}

#[tokio::test]
async fn a_stream_that_fails_takes_the_revision_of_created_back() {
    let harness = Harness::alone().await;
    let (mut client, _others) = waiting_for_history(&harness, "a").await;
    client.create(WatchCreateRequest { key: vec![b'k'; 3 << 20].into(), ..on("") });
    assert_eq!(client.text().await, "0 @1");
    client.responses.try_next().await.expect_err("too large a request");
}

#[tokio::test]
async fn a_client_that_ignores_a_refused_watcher_loses_its_stream() {
    let harness = Harness::alone().await;
    harness.views.budget().configure(Options { max_watchers: 0, ..Options::UNLIMITED });
    let mut client = Client::open(&harness);
    client.create(on("a"));
    assert_eq!(client.text().await, "-1 @1 created canceled (etcdserver: too many watchers)");
    let mut client = Client::open_as(&harness, "grpc-python-asyncio/1.70.0 grpc-c/45.0.0");
    client.create(on("a"));
    assert_eq!(client.responses.try_next().await.expect_err("ended").code(), Code::Unavailable);
}

#[tokio::test]
async fn an_invalid_watcher_is_rejected_without_ending_the_stream() {
    let harness = Harness::alone().await;
    let mut client = Client::open(&harness);
    client.create(WatchCreateRequest { watch_id: 5, ..on("a") });
    assert_eq!(client.text().await, "5 @1 created");
    let taken = WatchCreateRequest { watch_id: 5, ..on("a") };
    let empty = WatchCreateRequest { range_end: "a".into(), ..taken.clone() };
    let negative = WatchCreateRequest { start_revision: -1, ..empty.clone() };
    let reasons = [
        (negative, "etcdserver: mvcc: required revision has been compacted"),
        (empty, "mvcc: watcher range is empty"),
        (taken, "mvcc: duplicate watch ID provided on the WatchStream"),
    ];
    for (request, reason) in reasons {
        client.create(request);
        assert_eq!(client.text().await, format!("-1 @1 created canceled ({reason})"));
    }
    client.requests.send(WatchRequest::default()).expect("the stream is open");
    client.create(on(""));
    assert_eq!(client.text().await, "0 @1 created");
}

#[tokio::test]
async fn a_watcher_from_a_compacted_revision_is_created_and_canceled() {
    let harness = Harness::alone().await;
    for value in ["1", "2", "3"] {
        harness.put("a", value).await;
    }
    compact(&harness, 4).await;
    let mut client = Client::open(&harness);
    client.create(from("a", 3));
    assert_eq!(client.text().await, "0 @4 created");
    assert_eq!(client.text().await, "0 @0 canceled compacted 4");
    client.create(from("a", 4));
    assert_eq!(client.text().await, "1 @4 created");
    assert_eq!(client.text().await, "1 @4 4:a=3");
    client.request_progress();
    client.cancel(0);
    assert_eq!(client.text().await, "0 @4 canceled");
    client.request_progress();
    assert_eq!(client.text().await, "-1 @4");
}

#[tokio::test]
async fn a_client_that_has_closed_its_side_still_gets_events() {
    let harness = Harness::alone().await;
    let client = Client::open(&harness);
    client.create(on("a"));
    let Client { requests, responses } = client;
    drop(requests);
    let mut client = Client { requests: mpsc::unbounded_channel().0, responses };
    assert_eq!(client.text().await, "0 @1 created");
    harness.put("a", "1").await;
    assert_eq!(client.text().await, "0 @2 2:a=1");
    assert!(harness.views.hub.event_batch().is_wanted());
    drop(client);
    assert!(
        !harness.views.hub.event_batch().is_wanted(),
        "the stream was dropped with its watchers"
    );
}

#[tokio::test]
async fn progress_notifications_come_periodically_unless_there_were_events() {
    let period = Duration::from_millis(100);
    let limits = Limits { watch_progress_interval: period, ..Limits::default() };
    let harness = Harness::start(Start::Alone, limits).await;
    let mut client = Client::open(&harness);
    client.create(WatchCreateRequest { watch_id: 9, ..on("b") });
    client.create(WatchCreateRequest { progress_notify: true, ..on("a") });
    assert_eq!(client.text().await, "9 @1 created");
    assert_eq!(client.text().await, "0 @1 created");
    assert_eq!(client.text().await, "0 @1");
    harness.put("b", "1").await;
    // Any number of periods may pass during the put.
    let mut responses = Vec::new();
    while responses.len() < 2 {
        responses.push(client.text().await);
        responses.retain(|text| text != "0 @1");
        responses.dedup();
    }
    responses.sort();
    assert_eq!(responses, ["0 @2", "9 @2 2:b=1"]);
}

/// There are more notifications than fit into the queue of the stream.
#[tokio::test]
async fn each_of_many_watchers_gets_progress_notifications() {
    const MANY: usize = 300;
    let limits =
        Limits { watch_progress_interval: Duration::from_millis(100), ..Limits::default() };
    let harness = Harness::start(Start::Alone, limits).await;
    let mut client = Client::open(&harness);
    for _ in 0..MANY {
        client.create(WatchCreateRequest { progress_notify: true, ..on("a") });
    }
    let mut not_notified: BTreeSet<i64> = (0..MANY as i64).collect();
    while !not_notified.is_empty() {
        let response = client.next().await;
        if !response.created {
            not_notified.remove(&response.watch_id);
        }
    }
}

#[tokio::test]
async fn a_progress_request_is_answered_before_later_requests() {
    let harness = Harness::alone().await;
    let mut client = Client::open(&harness);
    client.create(on("a"));
    assert_eq!(client.text().await, "0 @1 created");
    harness.put("a", "1").await;
    assert_eq!(client.text().await, "0 @2 2:a=1");
    client.request_progress();
    client.request_progress();
    client.create(from("a", 1));
    assert_eq!(client.text().await, "-1 @2");
    assert_eq!(client.text().await, "-1 @2");
    assert_eq!(client.text().await, "1 @2 created");
    assert_eq!(client.text().await, "1 @2 2:a=1");
}

#[tokio::test]
async fn long_responses_are_fragmented_on_request() {
    let limits = Limits { max_request_bytes: 700_000, ..Limits::default() };
    let harness = Harness::start(Start::Alone, limits).await;
    for _ in 0..2 {
        let value = vec![7; 650_000].into();
        harness.kv().put(put("a", "")).await.expect("a put");
        let large = PutRequest { value, ..put("a", "") };
        harness.kv().put(large).await.expect("a put");
    }
    let mut client = Client::open(&harness);
    client.create(WatchCreateRequest { fragment: true, ..from("a", 1) });
    client.create(from("a", 1));
    let mut parts = Vec::new();
    while parts.len() < 5 {
        let response = client.next().await;
        parts.push((response.watch_id, response.fragment, response.events.len()));
    }
    parts.sort_unstable();
    let expected = [(0, false, 0), (0, false, 1), (0, true, 3), (1, false, 0), (1, false, 4)];
    assert_eq!(parts, expected);
}

#[tokio::test]
async fn a_request_that_is_too_large_ends_the_stream_with_etcds_status() {
    let limits = Limits { max_request_bytes: 1000, ..Limits::default() };
    let harness = Harness::start(Start::Alone, limits).await;
    let mut client = Client::open(&harness);
    client.create(WatchCreateRequest { key: vec![b'k'; 600_000].into(), ..on("") });
    let status = client.responses.try_next().await.expect_err("refused");
    assert_eq!(status.code(), Code::ResourceExhausted);
    let text = "grpc: received message larger than max (600008 vs. 525288)";
    assert_eq!(status.message(), text);
}

#[tokio::test]
async fn streams_end_when_the_member_stops() {
    let harness = Harness::alone().await;
    let mut client = Client::open(&harness);
    client.create(on("a"));
    assert_eq!(client.text().await, "0 @1 created");
    client.assert_no_response();
    harness.stopping.stop();
    let status = client.responses.try_next().await.expect_err("ended");
    assert_eq!(
        (status.code(), status.message()),
        (Code::Unavailable, "etcdserver: server stopped")
    );
}

#[tokio::test]
async fn a_burst_of_requests_takes_more_than_one_poll() {
    let harness = Harness::alone().await;
    let mut client = Client::open(&harness);
    client.create(on("a"));
    // These have no responses, so flow control does not interrupt them.
    (1..100).for_each(|unknown_id| client.cancel(unknown_id));
    client.create(on("b"));
    assert_eq!(client.text().await, "0 @1 created");
    client.assert_no_response();
    assert_eq!(client.text().await, "1 @1 created");
}

#[tokio::test]
async fn a_watcher_without_memory_gets_a_second_try_and_then_a_code_from_which_clients_resume() {
    let harness = Harness::alone().await;
    let budget = harness.views.budget();
    budget.configure(Options { memory_bytes: 0, ..Options::UNLIMITED });
    let others = budget.charge(Pool::Watchers, Pool::MIN_BYTES);
    let mut client = Client::open(&harness);
    for id in 0..4 {
        client.create(on("a"));
        assert_eq!(client.text().await, format!("{id} @1 created"));
    }
    client.create(on("a"));
    client.cancel(4);
    client.assert_no_response();
    drop(others);
    assert_eq!([client.text().await, client.text().await], ["4 @1 created", "4 @1 canceled"]);
    let _others = budget.charge(Pool::Watchers, Pool::MIN_BYTES);
    client.create(on("a"));
    let status = client.responses.try_next().await.expect_err("no memory");
    assert_eq!(status.code(), Code::Unavailable);
}

#[tokio::test]
async fn a_proxys_stream_outlasts_a_lack_of_memory_and_its_checks_need_none() {
    let harness = Harness::alone().await;
    let budget = harness.views.budget();
    budget.configure(Options { memory_bytes: 0, ..Options::UNLIMITED });
    let _others = budget.charge(Pool::Watchers, Pool::MIN_BYTES);
    let mut client = Client::open_with(&harness, SHARED_WATCH, "true");
    for id in 0..4 {
        client.create(on("a"));
        assert_eq!(client.text().await, format!("{id} @1 created"));
    }
    client.create(on("a"));
    assert_eq!(client.next().await.cancel_reason, etcd_budget::Error::Exhausted.to_string());
    client.create(WatchCreateRequest { watch_id: CHECK_WATCH_ID, ..on("a") });
    client.cancel(CHECK_WATCH_ID);
    client.cancel(0);
    assert_eq!(client.text().await, format!("{CHECK_WATCH_ID} @1 created"));
    assert_eq!(client.text().await, "0 @1 canceled");
}
