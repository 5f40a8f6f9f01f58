//! Responses that are read page by page equal those that are read whole.

use super::calls::{Call, EVERYTHING_JSON, everything, fill, put, txn, used};
use bytes::Bytes;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::grpc_framing::MessageReader;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Fixture, Member, Outcome, RawClient, Scrape, Signal, churn, http_client};
use http_body_util::BodyExt as _;
use pb::request_op::Request as Op;
use pb::response_op::Response;
use prost::Message as _;
use tokio::runtime::Runtime;

/// The least limit.
const TIGHT: &[&str] = &["--memory-limit=128MiB", "--stalled-client-timeout=0"];
const KEYS: usize = 600;
const VALUE_BYTES: usize = 20_000;

/// The responses to many kinds of ranges, without their headers.
fn responses(member: &Member) -> (Vec<pb::RangeResponse>, String) {
    let (client, raw) = (member.client(), RawClient::connect(&member.client_url));
    let mut responses = Vec::new();
    for request in [
        everything(),
        pb::RangeRequest { sort_order: 2, sort_target: 4, limit: 550, ..everything() },
        pb::RangeRequest { sort_order: 2, sort_target: 4, ..everything() },
        pb::RangeRequest { keys_only: true, sort_order: 2, sort_target: 3, ..everything() },
        pb::RangeRequest { keys_only: true, revision: 9, ..everything() },
    ] {
        let response =
            pb::RangeResponse { header: None, ..client.range(request.clone()).expect("a range") };
        let twice = txn([Op::RequestRange(request.clone()), Op::RequestRange(request)]);
        let Outcome::Ok(messages) = raw.call("KV/Txn", &twice.encode_to_vec()) else {
            panic!("no txn")
        };
        let results = pb::TxnResponse::decode(messages[0].clone()).expect("a response").responses;
        let Some(Response::ResponseRange(second)) = results[1].response.clone() else {
            panic!("no range")
        };
        assert!(pb::RangeResponse { header: None, ..second } == response);
        responses.push(response);
    }
    let Outcome::Ok(messages) = raw.call("KV/RangeStream", &everything().encode_to_vec()) else {
        panic!("no stream")
    };
    for message in messages {
        let part = pb::RangeStreamResponse::decode(message).expect("a message").range_response;
        responses.push(pb::RangeResponse { header: None, ..part.expect("a part") });
    }
    let url = format!("{}/v3/kv/range", member.client_url);
    let request = EVERYTHING_JSON.replace('}', r#","limit":150}"#);
    let json = http_client::send("POST", &url, &[], request.as_bytes()).expect("a response").body;
    (responses, json.split_once("kvs").expect("key-values").1.to_owned())
}

#[test]
fn responses_do_not_depend_on_the_memory_limit() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = fixture.start(TIGHT);
    // The store has under 8 MiB, so a range of it is read whole if memory is spare.
    fill(&member.client(), KEYS, VALUE_BYTES / 2);
    let paged = responses(&member);
    member.stop(Signal::TERM);
    member.set_flag("--memory-limit", "16GiB");
    member.start_serving();
    assert!(paged == responses(&member));
}

#[test]
fn a_list_on_a_websocket_is_paged_too() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(TIGHT);
    // Whole, its message and the copies would exceed a quarter of the limit.
    fill(&member.client(), KEYS, VALUE_BYTES);
    let call = Call::http(&member.client_url, "/v3/kv/range", EVERYTHING_JSON);
    let message = Runtime::new().expect("threads").block_on(call.over_websocket());
    let list: serde_json::Value = serde_json::from_str(&message).expect("JSON");
    assert_eq!(list["kvs"].as_array().map(Vec::len), Some(KEYS), "{}", list["error"]);
}

#[test]
fn a_slow_list_takes_little_memory_and_outlives_a_compaction() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(TIGHT);
    let (client, runtime) = (member.client(), Runtime::new().expect("threads"));
    fill(&client, KEYS, VALUE_BYTES);
    let expected = client.range(everything()).expect("a range");
    let list = runtime.block_on(Call::grpc(&member.client_url, "KV/Range", &everything()).open());
    client.delete_prefix("k/").expect("a delete");
    let revision = client.put("other", "").expect("a put");
    client.compact(pb::CompactionRequest { revision, physical: true }).expect("a compaction");
    client.defragment().expect("a defragmentation");
    assert!((1.0..1e6).contains(&used(&member, "lists")));
    let body = runtime.block_on(list.into_body().collect()).expect("a body").to_bytes();
    assert!(pb::RangeResponse::decode(body.slice(5..)).expect("a response") == expected);
}

#[test]
fn values_that_are_longer_than_a_page_arrive_whole() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(TIGHT);
    let lengths = [1_400_000, 0, 65_500, 65_536, 3, 131_072, 300_000, 40_000, 40_000, 700_000];
    let values = Vec::from_iter(lengths.iter().zip(0_u8..).map(|(len, byte)| vec![byte; *len]));
    for (number, value) in values.iter().enumerate() {
        member.client().txn(txn([put(&format!("k/{number}"), value.clone())])).expect("a put");
    }
    let kvs = member.client().range(everything()).expect("a range").kvs;
    assert!(kvs.into_iter().map(|kv| kv.value).eq(values));
}

#[test]
fn a_large_list_is_paged_however_much_memory_there_is_and_logged_at_its_end() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--memory-limit=64GiB", "--warning-apply-duration=1ns"]);
    let runtime = Runtime::new().expect("threads");
    fill(&member.client(), KEYS, VALUE_BYTES);
    let list = runtime.block_on(Call::grpc(&member.client_url, "KV/Range", &everything()).open());
    assert!((1.0..1e6).contains(&used(&member, "lists")));
    // The time of the read includes that of its pages, so it is logged at the end.
    let logged = format!("range_response_count:{KEYS} ");
    assert!(!member.process().lines().iter().any(|line| line.contains(&logged)));
    runtime.block_on(list.into_body().collect()).expect("a body");
    member.process().wait_for_line(&logged);
}

#[test]
fn a_list_of_scattered_small_records_has_large_pages_only_if_memory_is_spare() {
    if !server_is_ours() {
        return;
    }
    const SCATTERED_KEYS: usize = 12_000;
    let fixture = Fixture::new();
    let mut member = fixture.start(&["--memory-limit=64GiB", "--unsafe-no-fsync"]);
    let runtime = Runtime::new().expect("threads");
    let pair = |number: usize| (format!("k/{number:05}"), format!("{number:01500}"));
    // Each txn puts every 120th key, and neighbours are seven txns apart.
    for first in (0..120).map(|txn| txn * 103 % 120) {
        let pairs = (first..SCATTERED_KEYS).step_by(120).map(pair);
        let success = pairs.map(|(key, value)| churn::put(&key, &value)).collect();
        member.client().txn(pb::TxnRequest { success, ..Default::default() }).expect("a txn");
    }
    let list = |member: &Member| {
        let list =
            runtime.block_on(Call::grpc(&member.client_url, "KV/Range", &everything()).open());
        let held = used(member, "lists");
        let body = runtime.block_on(list.into_body().collect()).expect("a body").to_bytes();
        let kvs = pb::RangeResponse::decode(body.slice(5..)).expect("a response").kvs;
        let expected = (0..SCATTERED_KEYS)
            .map(pair)
            .map(|(key, value)| (Bytes::from(key), Bytes::from(value)));
        assert!(expected.eq(kvs.into_iter().map(|kv| (kv.key, kv.value))));
        held
    };
    let spare = list(&member);
    assert!((5e6..7e6).contains(&spare), "{spare} bytes");
    member.stop(Signal::TERM);
    member.set_flag("--memory-limit", "128MiB");
    member.start_serving();
    // Unread lists take the spare memory.
    let (url, mut unread) = (&member.client_url, Vec::new());
    let shorter = pb::RangeRequest { limit: 5000, ..everything() };
    let capacity = || Scrape::of(url).value("etcd_budget_capacity_bytes{pool=\"lists\"}");
    while used(&member, "lists") < capacity() / 2.0 {
        unread.push(runtime.block_on(Call::grpc(url, "KV/Range", &shorter).open()));
    }
    let before = used(&member, "lists");
    assert!((1.0..1e6).contains(&(list(&member) - before)));
}

fn delete_returning(key: &'static str, range_end: &'static str) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest { key: key.into(), range_end: range_end.into(), prev_kv: true }
}

/// A txn with every kind of result, on the eleven keys that start with `k/59`.
fn mixed_txn() -> pb::TxnRequest {
    let few = pb::RangeRequest { key: "k/59".into(), range_end: "k/6".into(), ..everything() };
    let replace = |key: &'static str| {
        Op::RequestPut(pb::PutRequest { key: key.into(), prev_kv: true, ..Default::default() })
    };
    txn([
        Op::RequestRange(pb::RangeRequest { limit: 2, ..few.clone() }),
        replace("k/590"),
        replace("k/59/new"),
        Op::RequestTxn(txn([
            put("k/591", "w"),
            Op::RequestTxn(txn([])),
            Op::RequestDeleteRange(delete_returning("k/595", "k/598")),
            Op::RequestRange(pb::RangeRequest { count_only: true, ..few.clone() }),
        ])),
        Op::RequestRange(pb::RangeRequest {
            sort_order: 2,
            sort_target: 4,
            limit: 4,
            ..few.clone()
        }),
        Op::RequestRange(pb::RangeRequest { keys_only: true, limit: 3, ..few.clone() }),
        Op::RequestRange(few),
    ])
}

#[test]
fn a_txn_that_writes_returns_the_same_whole_and_paged() {
    if !server_is_ours() {
        return;
    }
    // A long range in the branch that is not taken makes the member page the other one.
    let [whole, paged] = [txn([]), txn([Op::RequestRange(everything())])].map(|other| {
        let fixture = Fixture::new();
        let member = fixture.start(TIGHT);
        fill(&member.client(), KEYS, 10);
        let request = pb::TxnRequest { failure: other.success, ..mixed_txn() };
        let response = member.client().txn(request).expect("a txn");
        (response.header.map(|header| header.revision), response.succeeded, response.responses)
    });
    assert_eq!(whole, paged);
}

#[test]
fn a_slow_reader_of_deleted_values_takes_little_memory_and_outlives_a_compaction() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(TIGHT);
    let (client, runtime) = (member.client(), Runtime::new().expect("threads"));
    let (url, delete) = (&member.client_url, delete_returning("k/", "k0"));
    let in_txn = txn([Op::RequestDeleteRange(delete.clone())]);
    for (is_txn, call) in [
        (true, Call::grpc(url, "KV/Txn", &in_txn)),
        (false, Call::grpc(url, "KV/DeleteRange", &delete)),
    ] {
        fill(&client, KEYS, VALUE_BYTES);
        let expected = client.range(everything()).expect("a range").kvs;
        let call = runtime.block_on(call.open());
        let revision = client.put("other", "").expect("a put");
        client.compact(pb::CompactionRequest { revision, physical: true }).expect("a compaction");
        client.defragment().expect("a defragmentation");
        assert!((1.0..1e6).contains(&used(&member, "lists")));
        let body = runtime.block_on(call.into_body().collect()).expect("a body").to_bytes();
        let deleted = if is_txn {
            let mut response = pb::TxnResponse::decode(body.slice(5..)).expect("a response");
            match response.responses.remove(0).response {
                Some(Response::ResponseDeleteRange(deleted)) => deleted,
                _ => panic!("no delete"),
            }
        } else {
            pb::DeleteRangeResponse::decode(body.slice(5..)).expect("a response")
        };
        assert_eq!(deleted.header.map(|header| header.revision), Some(revision - 1));
        assert!(deleted.deleted == KEYS as i64 && deleted.prev_kvs == expected);
    }
}

#[test]
fn previous_values_in_events_are_paged_and_outlive_a_compaction() {
    if !server_is_ours() {
        return;
    }
    // Together they are over a quarter of the limit.
    const DELETED: usize = 1800;
    let fixture = Fixture::new();
    let member = fixture.start(&[TIGHT, &["--unsafe-no-fsync"]].concat());
    let (client, runtime) = (member.client(), Runtime::new().expect("threads"));
    fill(&client, DELETED, VALUE_BYTES);
    client.put("k/5/long", &"v".repeat(100_000)).expect("a put");
    let expected = client.range(everything()).expect("a range").kvs;
    let streams = [false, true].map(|fragment| {
        let (key, range_end) = ("k/".into(), "k0".into());
        let create = pb::WatchCreateRequest {
            key,
            range_end,
            prev_kv: true,
            fragment,
            ..Default::default()
        };
        let request_union = Some(pb::watch_request::RequestUnion::CreateRequest(create));
        let call =
            Call::grpc(&member.client_url, "Watch/Watch", &pb::WatchRequest { request_union });
        (fragment, runtime.block_on(call.messages::<pb::WatchResponse>(1)).1)
    });
    client.delete_prefix("k/").expect("a delete");
    let streams = streams.map(|(fragment, mut body)| {
        let first = runtime.block_on(body.frame());
        (fragment, first.into_iter(), body)
    });
    let revision = client.put("other", "").expect("a put");
    client.compact(pb::CompactionRequest { revision, physical: true }).expect("a compaction");
    client.defragment().expect("a defragmentation");
    assert!((1.0..2e6).contains(&(used(&member, "lists") + used(&member, "responses"))));
    for (is_fragmented, first, mut body) in streams {
        let mut frames = first.chain(std::iter::from_fn(|| runtime.block_on(body.frame())));
        let (mut reader, mut responses) = (MessageReader::default(), Vec::new());
        while responses.last().is_none_or(|it: &pb::WatchResponse| it.fragment) {
            let frame = frames.next().expect("an open stream").expect("an unbroken response");
            reader.push(frame.into_data().expect("no status"));
            let messages = std::iter::from_fn(|| reader.next_message());
            responses.extend(messages.map(|it| pb::WatchResponse::decode(it).expect("a response")));
        }
        assert_eq!(responses.len(), if is_fragmented { 18 } else { 1 });
        let events = responses.into_iter().flat_map(|response| response.events);
        assert!(events.filter_map(|event| event.prev_kv).eq(expected.iter().cloned()));
    }
}
