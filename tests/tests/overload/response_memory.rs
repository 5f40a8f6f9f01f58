//! A large response needs less than a megabyte while its client does not read it.

use super::calls::{Call, EVERYTHING_JSON, everything, fill, put, txn, used};
use etcd_proto::etcdserverpb as pb;
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Fixture, Member, Resources, Signal, send_queues};
use http_body_util::BodyExt as _;
use pb::request_op::Request as Op;
use prost::Message as _;
use tokio::runtime::Runtime;

/// With this limit all buffers have their greatest size, and memory is always spare.
const FLAGS: &[&str] = &["--memory-limit=64GiB", "--stalled-client-timeout=0", "--unsafe-no-fsync"];
const MEGABYTE: f64 = 1e6;

fn resident_bytes(member: &Member) -> f64 {
    (Resources::of(member.process()).memory_kib << 10) as f64
}

#[test]
fn each_kind_of_response_reserves_and_takes_less_than_a_megabyte() {
    if !server_is_ours() {
        return;
    }
    const CLIENTS: usize = 20;
    let fixture = Fixture::new();
    let mut member = fixture.start(FLAGS);
    fill(&member.client(), 2000, 10_000);
    // The responses must not get memory that the puts have freed.
    member.stop(Signal::TERM);
    member.start_serving();
    let (url, runtime) = (&member.client_url, Runtime::new().expect("threads"));
    // All stay open, so that none gets the memory of an earlier one.
    let mut unread = Vec::new();
    for (name, call) in [
        ("ranges", Call::grpc(url, "KV/Range", &everything())),
        ("txns", Call::grpc(url, "KV/Txn", &txn([Op::RequestRange(everything())]))),
        ("JSON ranges", Call::http(url, "/v3/kv/range", EVERYTHING_JSON)),
        ("snapshots", Call::grpc(url, "Maintenance/Snapshot", &())),
    ] {
        let (reserved, resident) = (used(&member, "lists"), resident_bytes(&member));
        for _ in 0..CLIENTS {
            let mut body = runtime.block_on(call.clone().open()).into_body();
            assert!(runtime.block_on(body.frame()).expect("a frame").expect("no error").is_data());
            unread.push(body);
        }
        let each = (used(&member, "lists") - reserved) / CLIENTS as f64;
        assert!((1.0..MEGABYTE).contains(&each), "{name} reserve {each} bytes each");
        // The allocator returns free memory with a delay.
        eventually(&format!("{name} of less than a megabyte"), || {
            (resident_bytes(&member) - resident < CLIENTS as f64 * MEGABYTE).then_some(())
        });
    }
}

/// cgroup v2 counts socket buffers against the limit of a container.
#[test]
fn the_kernel_holds_little_of_an_unread_response_and_the_budget_counts_it() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(FLAGS);
    fill(&member.client(), 1000, 10_000);
    let (url, runtime) = (&member.client_url, Runtime::new().expect("threads"));
    // HTTP/1 has no flow control of its own, so the member writes until the socket is full.
    let unread = runtime.block_on(Call::http(url, "/v3/kv/range", EVERYTHING_JSON).open());
    let counted = eventually("a blocked write", || {
        Some(used(&member, "streams")).filter(|bytes| *bytes > 100e3)
    });
    assert!(counted < MEGABYTE / 2.0, "{counted} bytes");
    // A send queue also has the bytes in flight, until the client's kernel acknowledges them.
    eventually("a send queue within the counted bytes", || {
        let queued: usize = send_queues(url).values().sum();
        (50e3..counted).contains(&(queued as f64)).then_some(())
    });
    let body = runtime.block_on(unread.into_body().collect()).expect("a body").to_bytes();
    assert!(body.ends_with(br#""count":"1000"}"#));
    eventually("no blocked write", || (used(&member, "streams") < 100e3).then_some(()));
}

#[test]
fn the_memory_of_a_range_does_not_grow_with_its_keys() {
    if !server_is_ours() {
        return;
    }
    const KEYS: usize = 80_000;
    let fixture = Fixture::new();
    // The usual temporary directory may be on tmpfs, to which nothing is spilled.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let mut member = fixture.member(FLAGS);
    member.set_flag("--data-dir", directory.path().to_str().expect("UTF-8"));
    member.start_serving();
    let (client, runtime) = (member.client(), Runtime::new().expect("threads"));
    let key = |number: usize| format!("k/{number:05}");
    for first in (0..KEYS).step_by(125) {
        let puts = (first..first + 125).map(|number| put(&key(number), "v".repeat(128)));
        client.txn(txn(puts)).expect("a txn");
    }
    let open = |request: pb::RangeRequest| {
        let before = used(&member, "lists");
        let list = runtime.block_on(Call::grpc(&member.client_url, "KV/Range", &request).open());
        (list, used(&member, "lists") - before)
    };
    let (_short, short_bytes) = open(pb::RangeRequest { limit: 15_000, ..everything() });
    let lists = [
        everything(),
        pb::RangeRequest { keys_only: true, ..everything() },
        pb::RangeRequest { min_mod_revision: 2, ..everything() },
        pb::RangeRequest { sort_order: 1, sort_target: 3, ..everything() },
    ]
    .map(open);
    client.delete_prefix("k/7").expect("a delete");
    let revision = client.put("other", "").expect("a put");
    client.compact(pb::CompactionRequest { revision, physical: true }).expect("a compaction");
    for (list, bytes) in lists {
        assert!((bytes - short_bytes).abs() < 40e3, "{bytes} bytes against {short_bytes}");
        let body = runtime.block_on(list.into_body().collect()).expect("a body").to_bytes();
        let kvs = pb::RangeResponse::decode(body.slice(5..)).expect("a response").kvs;
        assert!(kvs.into_iter().map(|kv| kv.key).eq((0..KEYS).map(key)));
    }
}

#[test]
fn keys_that_were_deleted_elsewhere_do_not_make_an_empty_response_too_large() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let member = fixture.start(&["--memory-limit=128MiB", "--unsafe-no-fsync"]);
    let client = member.client().with_deadline(PATIENCE);
    // Eight bytes for each of them in each range would be over a quarter of the limit.
    fill(&client, 35_000, 3);
    client.delete_prefix("k/").expect("a delete");
    let revision = client.put("other", "").expect("a put");
    let empty = Op::RequestRange(pb::RangeRequest {
        key: "e/".into(),
        range_end: "e0".into(),
        revision,
        ..Default::default()
    });
    for first in [empty.clone(), put("other", "")] {
        let response = client.txn(txn([vec![first], vec![empty.clone(); 127]].concat()));
        assert_eq!(response.expect("a txn").responses.len(), 128);
    }
}
