//! The Lock and Election services allow one holder at a time, whichever members the clients use.

use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::lease_client::LeaseClient;
use etcd_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, RangeRequest};
use etcd_proto::mvccpb::KeyValue;
use etcd_proto::v3electionpb::election_client::ElectionClient;
use etcd_proto::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest, ResignRequest,
};
use etcd_proto::v3lockpb::lock_client::LockClient;
use etcd_proto::v3lockpb::{LockRequest, UnlockRequest};
use etcd_tests::wait::PATIENCE;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Signal};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect("no timeout")
}

/// Returns a lazily connected channel to each member.
fn channels(cluster: &Cluster) -> Vec<Channel> {
    let urls = cluster.client_urls().into_iter();
    urls.map(|url| Endpoint::from_shared(url).expect("a URL").connect_lazy()).collect()
}

async fn grant(channel: &Channel, id: i64) {
    let request = LeaseGrantRequest { ttl: 60, id };
    LeaseClient::new(channel.clone()).lease_grant(request).await.expect("a lease");
}

async fn revoke(channel: &Channel, id: i64) {
    let request = LeaseRevokeRequest { id };
    LeaseClient::new(channel.clone()).lease_revoke(request).await.expect("the lease exists");
}

fn lock(channel: &Channel, lease: i64) -> JoinHandle<Result<String, Status>> {
    let mut client = LockClient::new(channel.clone());
    tokio::spawn(async move {
        let response = client.lock(LockRequest { name: "lock".into(), lease }).await?.into_inner();
        Ok(String::from_utf8_lossy(&response.key).into_owned())
    })
}

async fn unlock(channel: &Channel, key: &str) {
    let request = UnlockRequest { key: key.to_owned().into() };
    LockClient::new(channel.clone()).unlock(request).await.expect("unlock never fails");
}

/// Waits until the keys under `prefix` are exactly `all`, in order of creation.
async fn wait_for_keys(channel: &Channel, prefix: &'static str, all: &[&str]) {
    let range_end = prefix.replace('/', "0").into();
    let request =
        RangeRequest { key: prefix.into(), range_end, sort_target: 2, ..Default::default() };
    let mut client = KvClient::new(channel.clone());
    with_timeout(async {
        loop {
            let kvs = client.range(request.clone()).await.expect("a range").into_inner().kvs;
            if kvs.iter().map(|kv| &kv.key[..]).eq(all.iter().map(|key| key.as_bytes())) {
                return;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
    .await;
}

#[track_caller]
fn check_rejected<T: std::fmt::Debug>(result: Result<T, Status>, text: &str) {
    let status = result.expect_err("an error");
    assert_eq!((status.code(), status.message()), (Code::Unknown, text));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_is_exclusive_and_granted_in_order() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let leader = tokio::task::block_in_place(|| cluster.leader());
    let all = channels(&cluster);
    let (one, two) = (&all[(leader + 1) % 3], &all[(leader + 2) % 3]);
    for id in [1, -2, 3, 4] {
        grant(one, id).await;
    }
    assert_eq!(with_timeout(lock(one, 1)).await.expect("no panic").expect("the lock"), "lock/1");
    let second = lock(two, -2);
    wait_for_keys(one, "lock/", &["lock/1", "lock/-2"]).await;
    let third = lock(one, 3);
    wait_for_keys(one, "lock/", &["lock/1", "lock/-2", "lock/3"]).await;
    let fourth = lock(two, 4);
    wait_for_keys(one, "lock/", &["lock/1", "lock/-2", "lock/3", "lock/4"]).await;
    // One waiter cancels and the Raft leader dies. The others still acquire the lock in order.
    third.abort();
    wait_for_keys(one, "lock/", &["lock/1", "lock/-2", "lock/4"]).await;
    // Give each waiter time to find its predecessor and start watching it.
    for _ in 0..20 {
        wait_for_keys(two, "lock/", &["lock/1", "lock/-2", "lock/4"]).await;
    }
    tokio::task::block_in_place(|| {
        cluster.members[leader].stop(Signal::KILL);
        cluster.leader();
    });
    assert!(!second.is_finished() && !fourth.is_finished());
    unlock(two, "lock/1").await;
    assert_eq!(with_timeout(second).await.expect("no panic").expect("the lock"), "lock/-2");
    assert!(!fourth.is_finished());
    revoke(one, -2).await;
    assert_eq!(with_timeout(fourth).await.expect("no panic").expect("the lock"), "lock/4");
    let rejected = with_timeout(lock(one, 99)).await.expect("no panic");
    check_rejected(rejected, "etcdserver: requested lease not found");
}

#[test]
fn an_unresponsive_waiter_leaves_the_queue_at_its_deadline() {
    let cluster = Cluster::start(&ClusterConfig::loopback(1));
    let runtime = Runtime::new().expect("a runtime");
    let entered = runtime.enter();
    let channel = channels(&cluster).remove(0);
    drop(entered);
    runtime.block_on(async {
        grant(&channel, 1).await;
        grant(&channel, 2).await;
        with_timeout(lock(&channel, 1)).await.expect("no panic").expect("the lock");
    });
    // After `block_on` returns, the connection stays open but nothing drives it.
    let silent = Builder::new_current_thread().enable_all().build().expect("a runtime");
    silent.block_on(async {
        let mut client = LockClient::new(channels(&cluster).remove(0));
        let mut request = Request::new(LockRequest { name: "lock".into(), lease: 2 });
        request.set_timeout(Duration::from_secs(5));
        tokio::spawn(async move { client.lock(request).await });
        wait_for_keys(&channel, "lock/", &["lock/1", "lock/2"]).await;
    });
    runtime.block_on(wait_for_keys(&channel, "lock/", &["lock/1"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_leaves_no_waiter_keys_behind() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let all = channels(&cluster);
    for id in 1..=5 {
        grant(&all[0], id).await;
    }
    with_timeout(lock(&all[0], 1)).await.expect("no panic").expect("the lock");
    for at in 0..3 {
        let waiting: Vec<_> = (2..=5).map(|id| lock(&all[at], id)).collect();
        let other = &all[(at + 1) % 3];
        with_timeout(async {
            while count_keys(other).await < 5 {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        })
        .await;
        tokio::task::block_in_place(|| cluster.members[at].stop(Signal::TERM));
        for waiting in waiting {
            with_timeout(waiting).await.expect("no panic").expect_err("its member has stopped");
        }
        assert_eq!(count_keys(other).await, 1, "after stopping member {at}");
        tokio::task::block_in_place(|| cluster.start_all());
    }
}

/// The key-value of a lock's holder or waiter, and the revision at which it was read.
async fn get_key(channel: &Channel, key: &'static str) -> (Option<KeyValue>, i64) {
    let request = RangeRequest { key: key.into(), ..Default::default() };
    let response = KvClient::new(channel.clone()).range(request).await.expect("a range");
    let response = response.into_inner();
    (response.kvs.into_iter().next(), response.header.expect("a header").revision)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_that_retries_on_another_member_keeps_its_queue_position() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let all = channels(&cluster);
    grant(&all[0], 1).await;
    grant(&all[0], 2).await;
    with_timeout(lock(&all[0], 1)).await.expect("no panic").expect("the lock");
    let first = lock(&all[1], 2);
    wait_for_keys(&all[0], "lock/", &["lock/1", "lock/2"]).await;
    let (waiter, _) = get_key(&all[0], "lock/2").await;
    let waiter = waiter.expect("it waits");
    let second = lock(&all[2], 2);
    with_timeout(async {
        // Wait until the second member has taken over the key.
        while get_key(&all[0], "lock/2").await.0.is_some_and(|kv| kv.version == waiter.version) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
    .await;
    // A member deletes the keys of its own waiters during shutdown.
    tokio::task::block_in_place(|| cluster.members[1].stop(Signal::TERM));
    with_timeout(first).await.expect("no panic").expect_err("its member has stopped");
    unlock(&all[0], "lock/1").await;
    assert_eq!(with_timeout(second).await.expect("no panic").expect("the lock"), "lock/2");
    let (held, _) = get_key(&all[0], "lock/2").await;
    assert_eq!(held.map(|kv| kv.create_revision), Some(waiter.create_revision));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_acquired_by_a_retry_elsewhere_survives_the_first_calls_cancellation() {
    let mut cluster = Cluster::start(&ClusterConfig::loopback(3));
    let leader = tokio::task::block_in_place(|| cluster.leader());
    let all = channels(&cluster);
    let (paused, other) = ((leader + 1) % 3, &all[(leader + 2) % 3]);
    grant(other, 1).await;
    grant(other, 2).await;
    with_timeout(lock(other, 1)).await.expect("no panic").expect("the lock");
    let first = lock(&all[paused], 2);
    wait_for_keys(other, "lock/", &["lock/1", "lock/2"]).await;
    // Pause the member, so that it sees the cancellation late.
    cluster.members[paused].process().signal(Signal::STOP);
    first.abort();
    unlock(other, "lock/1").await;
    assert_eq!(with_timeout(lock(other, 2)).await.expect("no panic").expect("the lock"), "lock/2");
    cluster.members[paused].process().signal(Signal::CONT);
    // The member finishes cleaning up after canceled calls before it exits.
    tokio::task::block_in_place(|| cluster.members[paused].stop(Signal::TERM));
    wait_for_keys(other, "lock/", &["lock/2"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn locking_again_as_the_holder_changes_nothing_on_any_member() {
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let all = channels(&cluster);
    grant(&all[0], 1).await;
    with_timeout(lock(&all[0], 1)).await.expect("no panic").expect("the lock");
    let held = get_key(&all[0], "lock/1").await;
    for channel in &all {
        assert_eq!(
            with_timeout(lock(channel, 1)).await.expect("no panic").expect("the lock"),
            "lock/1"
        );
    }
    assert_eq!(get_key(&all[0], "lock/1").await, held);
}

/// Counts the keys of the lock's holder and waiters. Retries until the read succeeds.
async fn count_keys(channel: &Channel) -> i64 {
    let request = RangeRequest {
        key: "lock/".into(),
        range_end: "lock0".into(),
        count_only: true,
        ..Default::default()
    };
    let mut client = KvClient::new(channel.clone());
    with_timeout(async {
        loop {
            if let Ok(response) = client.range(request.clone()).await {
                return response.into_inner().count;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    })
    .await
}

async fn campaign(channel: &Channel, lease: i64, value: &'static str) -> LeaderKey {
    let mut client = ElectionClient::new(channel.clone());
    let request = CampaignRequest { name: "vote".into(), lease, value: value.into() };
    let response = with_timeout(client.campaign(request)).await.expect("it leads");
    response.into_inner().leader.expect("a leader")
}

async fn observed(stream: &mut Streaming<LeaderResponse>) -> (String, String) {
    let response = with_timeout(stream.message()).await.expect("no error").expect("an open stream");
    let kv = response.kv.expect("a key-value");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (text(&kv.key), text(&kv.value))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_election_has_one_leader_and_observers_see_each_change() {
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let all = channels(&cluster);
    grant(&all[0], 1).await;
    grant(&all[0], 2).await;
    let mut client = ElectionClient::new(all[1].clone());
    let name = || LeaderRequest { name: "vote".into() };
    check_rejected(client.leader(name()).await, "election: no leader");
    // Observe may not respond at all until the election has a leader.
    let mut observer = client.clone();
    let stream = tokio::spawn(async move { observer.observe(name()).await });
    let first = campaign(&all[0], 1, "one").await;
    let stream = with_timeout(stream).await.expect("no panic").expect("a stream");
    let mut stream = stream.into_inner();
    assert_eq!((&first.key[..], first.lease), (&b"vote/1"[..], 1));
    assert_eq!(observed(&mut stream).await, ("vote/1".to_owned(), "one".to_owned()));
    let other = all[2].clone();
    let second = tokio::spawn(async move { campaign(&other, 2, "two").await });
    wait_for_keys(&all[1], "vote/", &["vote/1", "vote/2"]).await;
    let leader = Some(first.clone());
    let proclaim = ProclaimRequest { leader: leader.clone(), value: "more".into() };
    client.proclaim(proclaim.clone()).await.expect("it leads");
    assert_eq!(observed(&mut stream).await, ("vote/1".to_owned(), "more".to_owned()));
    assert!(!second.is_finished());
    client.resign(ResignRequest { leader }).await.expect("it leads");
    assert_eq!(with_timeout(second).await.expect("no panic").key, "vote/2");
    assert_eq!(observed(&mut stream).await, ("vote/2".to_owned(), "two".to_owned()));
    check_rejected(client.proclaim(proclaim).await, "election: not leader");
    let without_leader = ProclaimRequest { leader: None, value: "x".into() };
    check_rejected(client.proclaim(without_leader).await, "\"leader\" field must be provided");
    let kv = client.leader(name()).await.expect("a leader").into_inner().kv.expect("a key-value");
    assert_eq!((&kv.key[..], &kv.value[..]), (&b"vote/2"[..], &b"two"[..]));
}

#[test]
fn etcdctl_holds_a_lock_for_a_command() {
    let cluster = Cluster::start(&ClusterConfig::loopback(3));
    let etcdctl = Etcdctl::newest().with_endpoints(&cluster.advertised_urls());
    let output = etcdctl.succeed(&["lock", "mine", "printenv", "ETCD_LOCK_KEY"]);
    let lease = output.trim_end().strip_prefix("mine/").expect("the key of the lock");
    assert!(i64::from_str_radix(lease, 16).is_ok_and(|lease| lease > 0), "{output}");
    assert_eq!(etcdctl.succeed(&["get", "mine/", "--prefix"]), "", "it was unlocked");
}
