//! Many clients that open streams of every kind and read nothing, beside a few that work.

use etcd_proto::etcdserverpb as pb;
use etcd_proto::v3lockpb::lock_client::LockClient;
use etcd_proto::v3lockpb::{LockRequest, UnlockRequest};
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Fixture, GoWorkload, Resources, random, stalled_clients};
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use pb::watch_client::WatchClient;
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_stream::StreamExt as _;
use tonic::transport::Channel;

/// Clients that read nothing, unless `ETCD_TEST_ROUNDS` says otherwise.
const STALLED: usize = 200;
/// The Go workers keep this many leases alive for each stalled client.
const GO_LEASES: usize = 20;
const WORKERS: i64 = 10;
/// The puts of each worker. It then watches from the first one.
const PUTS: i64 = 30;
/// The leases of each worker.
const LEASES: i64 = 50;
/// Renewals come three times as often.
const TTL_SECONDS: i64 = 10;
const VALUES: usize = 20;
const VALUE_BYTES: usize = 100 << 10;
/// The runtime starts threads under load, and the storage keeps what the workers have written.
const RESOURCE_MARGIN: Resources =
    Resources { sockets: 0, files: 10, threads: 10, memory_kib: 48 << 10 };

#[test]
fn stalled_clients_block_nobody_and_leave_nothing_behind() {
    GoWorkload::build();
    let fixture = Fixture::new();
    let mut member = fixture.member(&[]);
    let client = member.start_serving();
    for key in 0..VALUES {
        client
            .put(&format!("{}{key}", stalled_clients::PREFIX), &"v".repeat(VALUE_BYTES))
            .expect("a put");
    }
    let url = &member.client_url;
    let runtime = Runtime::new().expect("threads");
    // A warm-up, so that the baseline includes what the member opens once and keeps.
    runtime.block_on(run_workers(url, "before", 1));
    let before = Resources::of(member.process());

    let count = random::rounds(STALLED);
    let in_go = count / 5;
    let prefix = format!("--prefix={}", stalled_clients::PREFIX);
    let stalled_in_go =
        GoWorkload::start(url, &["stalled", &prefix, &format!("--clients={in_go}")]);
    let stalled = runtime.block_on(stalled_clients::open(url, count - in_go));
    stalled_in_go.wait_for("all streams are open");
    // A busy machine renews fewer leases in time.
    let slowdown = etcd_tests::Slowdown::probe().factor() as usize;
    let leases = format!("--leases={}", count * GO_LEASES / 10 / slowdown);
    let go_workers = GoWorkload::start(url, &["mixed", "--clients=10", "--rounds=10", &leases]);
    runtime.block_on(run_workers(url, "beside", 1 + WORKERS * LEASES));
    go_workers.finish();
    let peak = Resources::of(member.process());
    assert!(peak.sockets > before.sockets + count, "they are still connected");

    drop((stalled, stalled_in_go, runtime));
    eventually(&format!("a return from {peak:?} to {before:?}"), || {
        Resources::of(member.process()).is_within(before, RESOURCE_MARGIN).then_some(())
    });
}

/// Runs all workers concurrently.
async fn run_workers(url: &str, name: &str, first_lease: i64) {
    let mut workers = JoinSet::new();
    for number in 0..WORKERS {
        let (url, prefix) = (url.to_owned(), format!("{name}-{number}/"));
        workers.spawn(async move {
            let working =
                work(stalled_clients::connect(&url).await, &prefix, first_lease + number * LEASES);
            tokio::time::timeout(PATIENCE, working).await.expect("the worker is not blocked");
        });
    }
    while let Some(done) = workers.join_next().await {
        done.expect("the worker succeeds");
    }
}

/// Puts and gets, watches from an old revision, renews leases, and takes a contended lock.
async fn work(channel: Channel, prefix: &str, first_lease: i64) {
    let mut kv = KvClient::new(channel.clone());
    let leases = first_lease..first_lease + LEASES;
    let mut lessor = LeaseClient::new(channel.clone());
    // Renewals start at once: on a slow disk all grants together outlast the first lease.
    let granted = watch::Sender::new(first_lease..first_lease);
    let renewing = tokio::spawn(renew(lessor.clone(), granted.subscribe()));
    for id in leases.clone() {
        let grant = pb::LeaseGrantRequest { ttl: TTL_SECONDS, id };
        lessor.lease_grant(grant).await.expect("a lease");
        granted.send_replace(first_lease..id + 1);
    }

    let mut revisions = Vec::new();
    for put in 0..PUTS {
        let key = format!("{prefix}{put:03}");
        let put = pb::PutRequest { key: key.into(), lease: first_lease, ..Default::default() };
        let header = kv.put(put).await.expect("a put").into_inner().header;
        revisions.push(header.expect("a header").revision);
    }
    let end = format!("{prefix}~");
    let watch = tokio_stream::once(stalled_clients::watch_from(prefix, &end, revisions[0]));
    let watch = watch.chain(tokio_stream::pending());
    let mut responses =
        WatchClient::new(channel.clone()).watch(watch).await.expect("a stream").into_inner();
    let mut seen = Vec::new();
    while seen.len() < revisions.len() {
        let response = responses.next().await.expect("an open stream").expect("no error");
        seen.extend(
            response.events.iter().filter_map(|event| Some(event.kv.as_ref()?.mod_revision)),
        );
    }
    assert_eq!(seen, revisions);

    let mut locks = LockClient::new(channel);
    let lock = LockRequest { name: "lock".into(), lease: first_lease };
    let key = locks.lock(lock).await.expect("the lock").into_inner().key;
    locks.unlock(UnlockRequest { key }).await.expect("an unlock");
    let range = pb::RangeRequest {
        key: prefix.to_owned().into(),
        range_end: end.into(),
        ..Default::default()
    };
    let found = kv.range(range).await.expect("a get").into_inner();
    assert_eq!(found.count, PUTS, "the lease of these keys lives");

    let living = lessor.lease_leases(pb::LeaseLeasesRequest {}).await.expect("a list").into_inner();
    let living: BTreeSet<i64> = living.leases.iter().map(|lease| lease.id).collect();
    assert!(leases.into_iter().all(|id| living.contains(&id)), "each was renewed in time");
    renewing.abort();
}

/// Renews all leases over and over, each within a third of its time.
async fn renew(mut lessor: LeaseClient<Channel>, granted: watch::Receiver<Range<i64>>) {
    let mut rounds = tokio::time::interval(Duration::from_secs(TTL_SECONDS.unsigned_abs()) / 3);
    loop {
        rounds.tick().await;
        let leases = granted.borrow().clone();
        let renewals = tokio_stream::iter(leases.map(|id| pb::LeaseKeepAliveRequest { id }));
        let mut responses = lessor.lease_keep_alive(renewals).await.expect("a stream").into_inner();
        while let Some(response) = responses.next().await {
            assert!(response.expect("no error").ttl > 0, "a lease that is renewed lives");
        }
    }
}
