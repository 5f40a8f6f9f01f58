//! Watches on a member that is partitioned until it needs a snapshot: they receive every event, or
//! are canceled as compacted.

use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::{Event, KeyValue};
use etcd_tests::metrics::Scrape;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Client, Cluster, ClusterConfig, GoWorkload, Member, random};
use pb::request_op::Request;
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use rand::RngExt;
use rand::rngs::StdRng;
use tokio::runtime::Runtime;
use tokio_stream::StreamExt as _;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint};

use super::check_equal;

/// How often a member is cut off, unless `ETCD_TEST_ROUNDS` says otherwise.
const ROUNDS: usize = 2;
/// Keys that are loaded before the first round, so that reading the state takes a while.
const KEYS: usize = 10_000;
/// Operations of one transaction.
const OPERATIONS: usize = 125;
/// Revisions that the member misses at least.
const MISSED: i64 = 60;
/// The revision of the first change.
const FIRST_REVISION: i64 = 2;
/// How many revisions before the partition a watch may start.
const EARLIER: i64 = 20;
const FIRST_INDEX_METRIC: &str = "etcd_raft_log_first_index";

struct WatchResult {
    start: i64,
    revisions: Vec<i64>,
    /// The compact revision, if the watch was canceled.
    compacted: Option<i64>,
}

#[test]
fn watches_miss_nothing_though_their_member_was_cut_off_for_long() {
    GoWorkload::build();
    let config = ClusterConfig::namespaces()
        .default_timeouts()
        .flag("--snapshot-count=10")
        .flag("--snapshot-catchup-entries=5");
    let cluster = Cluster::start(&config);
    let mut random = random::rng();
    let runtime = Runtime::new().expect("a runtime");
    fill(&cluster.members[0].client());
    let mut compacted = 0;
    for _ in 0..random::rounds(ROUNDS) {
        compacted = check(&cluster, compacted, &runtime, &mut random);
    }
    check_equal(&cluster);
}

fn fill(client: &Client) {
    let put = |key: usize| pb::RequestOp {
        request: Some(Request::RequestPut(pb::PutRequest {
            key: format!("old{key}").into(),
            value: vec![b'v'; 100].into(),
            ..Default::default()
        })),
    };
    for first in (0..KEYS).step_by(OPERATIONS) {
        let success = (first..first + OPERATIONS).map(put).collect();
        client
            .txn(pb::TxnRequest { success, ..Default::default() })
            .expect("the cluster has a quorum");
    }
}

/// Makes a member miss entries, usually including a compaction, and opens watches on it while it
/// catches up. Returns the compact revision.
fn check(cluster: &Cluster, before: i64, runtime: &Runtime, random: &mut StdRng) -> i64 {
    let synced_revision = cluster.wait_for_same_revision();
    let leader = cluster.leader();
    let lagging = (leader + 1) % 3;
    let member = &cluster.members[lagging];
    let client = cluster.members[leader].client();
    let put = |value| client.put("k", value).expect("the cluster has a quorum");
    let last_index = client.status().expect("it serves").raft_index;
    // The value of the last put.
    let end = format!("the end after {synced_revision}");

    let channel = connect(runtime, member);
    let earlier = (synced_revision - EARLIER).max(before);
    // These watches start before the partition.
    let mut watches = Vec::new();
    for start in [earlier, synced_revision + 1] {
        let stream = runtime.block_on(start_watch(channel.clone(), start));
        watches.push(runtime.spawn(collect_events(stream, start, end.clone())));
    }
    let (revision, until) = (format!("--revision={earlier}"), format!("--until={end}"));
    let go_watch = GoWorkload::start(&member.client_url, &["watch", &revision, &until]);
    go_watch.wait_for("the watcher is created");
    let network = cluster.network.as_ref().expect("the members have namespaces");
    network.partition(lagging);
    // After this purge the member can only catch up by snapshot.
    eventually("a log purged past the member's last index", || {
        put("missed");
        let first = Scrape::of(&cluster.members[leader].client_url).value(FIRST_INDEX_METRIC);
        (first > last_index as f64 + 1.0).then_some(())
    });
    for _ in 0..MISSED {
        put("missed");
    }
    let mut compacted = before;
    if random.random_ratio(3, 4) {
        compacted = random.random_range(synced_revision..synced_revision + MISSED);
        let request = pb::CompactionRequest { revision: compacted, physical: false };
        client.compact(request).expect("the cluster has a quorum");
    }
    network.heal(lagging);
    // The old connection may stall for seconds.
    let channel = connect(runtime, member);

    // The member serves throughout, and has caught up once it has this revision.
    let newest = put("missed");
    let serving = member.client();
    eventually("the return of the member", || {
        put("meanwhile");
        let start = match random.random_ratio(1, 4) {
            true => compacted.max(FIRST_REVISION),
            false => random.random_range(earlier..=synced_revision + MISSED),
        };
        let (channel, end) = (channel.clone(), end.clone());
        let watch =
            async move { collect_events(start_watch(channel, start).await, start, end).await };
        watches.push(runtime.spawn(watch));
        let header = serving.status().ok()?.header?;
        (header.revision >= newest).then_some(())
    });
    let last = put(&end);
    go_watch.finish();
    for watch in watches {
        let result = runtime.block_on(watch).expect("the watch task does not panic");
        check_result(&result, last, compacted);
    }
    compacted
}

fn connect(runtime: &Runtime, member: &Member) -> Channel {
    let endpoint = Endpoint::from_shared(member.client_url.clone()).expect("a URL");
    // Right after a cut some attempts still fail.
    eventually("a connection", || runtime.block_on(endpoint.connect()).ok())
}

/// Begins to watch all keys.
async fn start_watch(channel: Channel, start: i64) -> Streaming<pb::WatchResponse> {
    let create = pb::WatchCreateRequest {
        key: [0].into_iter().collect(),
        range_end: [0].into_iter().collect(),
        start_revision: start,
        ..Default::default()
    };
    let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = tokio_stream::once(request).chain(tokio_stream::pending());
    let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
    client.watch(requests).await.expect("a stream").into_inner()
}

/// Collects events until the value `end` is put or the watch is canceled.
async fn collect_events(
    mut responses: Streaming<pb::WatchResponse>,
    start: i64,
    end: String,
) -> WatchResult {
    let mut result = WatchResult { start, revisions: Vec::new(), compacted: None };
    loop {
        // The partition and the catch-up may each last up to `PATIENCE`.
        let response = tokio::time::timeout(PATIENCE * 3, responses.next()).await;
        let Ok(response) = response else {
            panic!("no more events from {start} on: {:?}", result.revisions);
        };
        let response = response.expect("an open stream").expect("no error");
        let last = response.events.last().map(kv_of);
        let is_over = last.is_some_and(|kv| kv.value == end.as_bytes());
        result.revisions.extend(response.events.iter().map(|event| kv_of(event).mod_revision));
        if response.canceled {
            result.compacted = Some(response.compact_revision);
        }
        if is_over || response.canceled {
            // One transaction has one revision.
            result.revisions.dedup();
            return result;
        }
    }
}

fn kv_of(event: &Event) -> &KeyValue {
    event.kv.as_ref().expect("an event has a key")
}

#[track_caller]
fn check_result(result: &WatchResult, last: i64, compacted: i64) {
    let WatchResult { start, revisions, .. } = result;
    let next = start + i64::try_from(revisions.len()).expect("few revisions");
    assert!(revisions.iter().copied().eq(*start..next), "from {start}: {revisions:?}");
    match result.compacted {
        None => assert_eq!(next, last + 1, "from {start}"),
        Some(at) => {
            assert!(at == compacted && next < at, "from {start}: {next}, compacted at {at}")
        }
    }
}
