//! Measures whether files, descriptors, memory and disk level off under the writes of a control plane.
//!
//! `cargo run --release -p etcd-tests --example long_life [MILLIONS_OF_UPDATES]` prints one line of CSV
//! for each compaction. A txn carries a hundred updates, so that days pass in an hour.

#![expect(clippy::print_stdout, reason = "it prints its results")]

use std::collections::VecDeque;
use std::process::Command;
use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{CompactionRequest, PutRequest, RequestOp, TxnRequest};
use etcd_tests::{Call, Client, Fixture, Member, Outcome, RawClient, Resources, random};
use prost::Message as _;
use rand::RngExt as _;
use rand::distr::{Alphanumeric, SampleString as _};

/// Each renews its lease every ten seconds.
const NODES: usize = 2000;
/// Each has a hundred pods.
const DEPLOYMENTS: usize = 300;
const ROLLOUTS_PER_MINUTE: usize = 5;
const EVENTS_PER_MINUTE: usize = 1000;
const EVENT_MINUTES: usize = 60;
const COMPACTION_MINUTES: usize = 5;
/// On a busy machine a txn may time out.
const ATTEMPTS: usize = 30;

fn main() -> anyhow::Result<()> {
    let millions: usize = std::env::args().nth(1).map_or(Ok(50), |text| text.parse())?;
    let (fixture, mut random, start) = (Fixture::new(), random::rng(), Instant::now());
    let mut member = fixture.member(&[]);
    let client = member.start_serving().with_deadline(Duration::from_secs(600));
    let text = Bytes::from(Alphanumeric.sample_string(&mut random, 1 << 20));
    let raw = RawClient::connect(&member.client_url);
    let send = |(calls, count): &(Vec<Call>, usize)| {
        for call in calls {
            let mut outcomes = (0..ATTEMPTS).map(|_| raw.send(call.clone()));
            let outcome = outcomes.find(|outcome| *outcome != Outcome::Timeout);
            assert!(matches!(outcome, Some(Outcome::Ok(_))), "a txn: {outcome:?}");
        }
        *count
    };
    let put = |prefix: &str, count, bytes, lease| send(&encode(&text, prefix, count, bytes, lease));
    // Most updates are these, so the client has little to do.
    let renewals = encode(&text, "leases", NODES, 400, 0);
    let mut updates: usize =
        (0..DEPLOYMENTS).map(|it| put(&format!("pods/{it}/0"), 100, 3000, 0)).sum();
    let (mut leases, mut revision, mut minute) = (VecDeque::new(), 1, 0);
    println!("seconds,updates,files,descriptors,memory MiB,disk MiB,in use MiB");
    while updates < millions * 1_000_000 {
        minute += 1;
        updates += (0..6).map(|_| send(&renewals)).sum::<usize>();
        let lease = client.grant(0, 24 * 3600).expect("a lease");
        updates += put(&format!("events/{minute}"), EVENTS_PER_MINUTE, 600, lease);
        leases.push_back(lease);
        if leases.len() > EVENT_MINUTES
            && let Some(oldest) = leases.pop_front()
        {
            client.revoke(oldest).expect("a revocation");
        }
        for _ in 0..ROLLOUTS_PER_MINUTE {
            // Some deployments hardly ever change.
            let deployment = random.random_range(0..DEPLOYMENTS) >> random.random_range(0..5);
            client.delete_prefix(&format!("/registry/pods/{deployment}/")).expect("a delete");
            updates += (0..2)
                .map(|_| put(&format!("pods/{deployment}/{minute}"), 100, 3000, 0))
                .sum::<usize>();
        }
        if minute % COMPACTION_MINUTES == 0 {
            client.compact(CompactionRequest { revision, physical: false }).expect("a compaction");
            revision = client.put("compact_rev_key", "").expect("a put");
            println!("{},{updates},{}", start.elapsed().as_secs(), sample(&member, &client)?);
        }
    }
    Ok(())
}

/// The txns that put `count` values of `bytes` each, and that count.
fn encode(
    text: &Bytes,
    prefix: &str,
    count: usize,
    bytes: usize,
    lease: i64,
) -> (Vec<Call>, usize) {
    let put = |number: usize| {
        let key = format!("/registry/{prefix}/{number}").into();
        let value = text.slice(number * bytes..).slice(..bytes);
        let put = PutRequest { key, value, lease, ..Default::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
    };
    let txn = |first: usize| {
        let success = (first..count.min(first + 100)).map(put).collect();
        Call::new("KV/Txn").message(&TxnRequest { success, ..Default::default() }.encode_to_vec())
    };
    ((0..count).step_by(100).map(txn).collect(), count)
}

fn sample(member: &Member, client: &Client) -> anyhow::Result<String> {
    let sizes = Command::new("find")
        .arg(&member.data_dir)
        .args(["-type", "f", "-printf", "%k\n"])
        .output()?;
    let sizes: Vec<usize> = String::from_utf8(sizes.stdout)?.lines().flat_map(str::parse).collect();
    let Resources { files, memory_kib, .. } = Resources::of(member.process());
    let (disk, in_use) = (
        sizes.iter().sum::<usize>() >> 10,
        client.status().expect("a status").db_size_in_use >> 20,
    );
    Ok(format!("{},{files},{},{disk},{in_use}", sizes.len(), memory_kib >> 10))
}
