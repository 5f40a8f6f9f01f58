//! Measures whether files, descriptors, memory and disk level off under the writes of a control plane.
//!
//! `cargo run --release -p etcd-tests --example long_life [MILLIONS_OF_UPDATES]` prints one line of CSV
//! for each compaction. A txn carries a hundred updates, so that days pass in an hour.

#![expect(clippy::print_stdout, reason = "it prints its results")]

use std::collections::VecDeque;
use std::process::Command;
use std::time::{Duration, Instant};

use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::{CompactionRequest, PutRequest, RequestOp, TxnRequest};
use etcd_tests::{Client, Fixture, Member, Resources, random};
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

fn main() -> anyhow::Result<()> {
    let millions: usize = std::env::args().nth(1).map_or(Ok(50), |text| text.parse())?;
    let (fixture, mut random, start) = (Fixture::new(), random::rng(), Instant::now());
    let mut member = fixture.member(&[]);
    let client = member.start_serving().with_deadline(Duration::from_secs(60));
    let text = bytes::Bytes::from(Alphanumeric.sample_string(&mut random, 1 << 20));
    let put = |prefix: &str, count: usize, bytes: usize, lease| {
        let puts = (0..count).map(|number| {
            let (key, value) = (
                format!("/registry/{prefix}/{number}").into(),
                text.slice(number * bytes..).slice(..bytes),
            );
            RequestOp {
                request: Some(Request::RequestPut(PutRequest {
                    key,
                    value,
                    lease,
                    ..Default::default()
                })),
            }
        });
        for puts in puts.collect::<Vec<_>>().chunks(100) {
            client.txn(TxnRequest { success: puts.to_vec(), ..Default::default() }).expect("a txn");
        }
        count
    };
    let mut updates: usize =
        (0..DEPLOYMENTS).map(|it| put(&format!("pods/{it}/0"), 100, 3000, 0)).sum();
    let (mut leases, mut revision, mut minute) = (VecDeque::new(), 1, 0);
    println!("seconds,updates,files,descriptors,memory MiB,disk MiB,in use MiB");
    while updates < millions * 1_000_000 {
        minute += 1;
        updates += (0..6).map(|_| put("leases", NODES, 400, 0)).sum::<usize>();
        let lease = client.grant(0, 3600).expect("a lease");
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
