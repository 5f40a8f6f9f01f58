//! The services Lock and Election on one member.

use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use etcd_proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest,
};
use etcd_proto::v3electionpb::election_client::ElectionClient;
use etcd_proto::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest, ResignRequest,
};
use etcd_proto::v3lockpb::lock_client::LockClient;
use etcd_proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest};
use tokio::task::JoinHandle;
use tonic::metadata::MetadataMap;
use tonic::{Code, Extensions, Request, Status, Streaming};

use crate::harness::{Harness, get};

/// Longer than any step of these tests takes.
const TIMEOUT: Duration = Duration::from_secs(120);

async fn with_timeout<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, future).await.expect("in time")
}

async fn grant(harness: &Harness, id: i64) {
    harness.lease().lease_grant(LeaseGrantRequest { ttl: 60, id }).await.expect("a lease");
}

async fn revoke(harness: &Harness, id: i64) {
    harness.lease().lease_revoke(LeaseRevokeRequest { id }).await.expect("the lease exists");
}

fn lock(harness: &Harness, lease: i64) -> JoinHandle<Result<LockResponse, Status>> {
    let mut client = LockClient::new(harness.router.clone());
    let request = LockRequest { name: "lock".into(), lease };
    tokio::spawn(async move { Ok(client.lock(request).await?.into_inner()) })
}

async fn locked(harness: &Harness, lease: i64) -> (Bytes, i64) {
    let response = with_timeout(lock(harness, lease)).await.expect("no panic").expect("the lock");
    (response.key, response.header.expect("a header").revision)
}

async fn unlock(harness: &Harness, key: &Bytes) -> i64 {
    let mut client = LockClient::new(harness.router.clone());
    let response = client.unlock(UnlockRequest { key: key.clone() }).await.expect("unlocked");
    response.into_inner().header.expect("a header").revision
}

async fn delete(harness: &Harness, key: &'static str) {
    let request = DeleteRangeRequest { key: key.into(), ..DeleteRangeRequest::default() };
    let response = harness.kv().delete_range(request).await.expect("a delete").into_inner();
    assert_eq!(response.deleted, 1);
}

/// The keys under a prefix and their values, oldest first.
async fn keys(harness: &Harness, prefix: &'static str, end: &'static str) -> Vec<String> {
    let (key, range_end) = (prefix.into(), end.into());
    let all = RangeRequest { key, range_end, sort_target: 2, ..RangeRequest::default() };
    let found = harness.kv().range(all).await.expect("a range").into_inner().kvs;
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    found.iter().map(|kv| format!("{}={}", text(&kv.key), text(&kv.value))).collect()
}

/// Waits until exactly the given keys are under a prefix.
async fn wait_for_keys(harness: &Harness, prefix: &'static str, end: &'static str, all: &[&str]) {
    with_timeout(async {
        while keys(harness, prefix, end).await != all {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_get_a_lock_in_the_order_of_their_calls() {
    let harness = Harness::alone().await;
    for id in [0x1a, -0x2b, 3] {
        grant(&harness, id).await;
    }
    let (first, revision) = locked(&harness, 0x1a).await;
    assert_eq!((&first[..], revision), (&b"lock/1a"[..], 2));
    assert_eq!(locked(&harness, 0x1a).await, (first.clone(), 2), "the caller has it already");
    let second = lock(&harness, -0x2b);
    wait_for_keys(&harness, "lock/", "lock0", &["lock/1a=", "lock/-2b="]).await;
    let third = lock(&harness, 3);
    wait_for_keys(&harness, "lock/", "lock0", &["lock/1a=", "lock/-2b=", "lock/3="]).await;
    assert_eq!(unlock(&harness, &first).await, 5);
    let second = with_timeout(second).await.expect("no panic").expect("the lock");
    assert_eq!(second.key, "lock/-2b");
    assert_eq!(second.header.expect("a header").revision, 5);
    assert!(!third.is_finished());
    // The lease of the lock's owner ends.
    revoke(&harness, -0x2b).await;
    assert_eq!(with_timeout(third).await.expect("no panic").expect("the lock").key, "lock/3");
    assert_eq!(
        unlock(&harness, &first).await,
        6,
        "unlocking deletes any key, and this one is gone"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_without_a_lease_gets_one_with_a_minute_to_live() {
    let harness = Harness::alone().await;
    let (key, _) = locked(&harness, 0).await;
    let ids = harness.views.lessor.ids();
    assert_eq!(ids.len(), 1);
    assert_eq!(key, format!("lock/{:x}", ids[0]));
    let time = harness.views.lessor.time_to_live(ids[0]).expect("an active lease");
    assert_eq!(time.granted_seconds, 60);
    assert_eq!(harness.views.lessor.keys(ids[0]), [key]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_that_leaves_the_queue_does_not_delay_the_next_one() {
    let harness = Harness::alone().await;
    for id in [1, 2, 3] {
        grant(&harness, id).await;
    }
    let (first, _) = locked(&harness, 1).await;
    let second = lock(&harness, 2);
    wait_for_keys(&harness, "lock/", "lock0", &["lock/1=", "lock/2="]).await;
    let third = lock(&harness, 3);
    wait_for_keys(&harness, "lock/", "lock0", &["lock/1=", "lock/2=", "lock/3="]).await;
    second.abort();
    wait_for_keys(&harness, "lock/", "lock0", &["lock/1=", "lock/3="]).await;
    unlock(&harness, &first).await;
    assert_eq!(with_timeout(third).await.expect("no panic").expect("the lock").key, "lock/3");
}

/// Waits for the lock, or to be elected, with this timeout of the client.
async fn wait_for(harness: &Harness, name: &'static str, lease: i64, timeout: Duration) -> Code {
    let mut metadata = MetadataMap::new();
    let timeout = format!("{}m", timeout.as_millis());
    metadata.insert("grpc-timeout", timeout.parse().expect("ASCII"));
    let result = match name {
        "lock" => {
            let request = LockRequest { name: name.into(), lease };
            let request = Request::from_parts(metadata, Extensions::default(), request);
            LockClient::new(harness.router.clone()).lock(request).await.map(drop)
        }
        _ => {
            let request = CampaignRequest { name: name.into(), lease, value: Bytes::new() };
            let request = Request::from_parts(metadata, Extensions::default(), request);
            election(harness).campaign(request).await.map(drop)
        }
    };
    result.map_or_else(|status| status.code(), |()| Code::Ok)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_ends_at_the_clients_deadline_and_its_key_is_deleted() {
    let harness = Harness::alone().await;
    grant(&harness, 1).await;
    grant(&harness, 2).await;
    locked(&harness, 1).await;
    elected(&harness, 1, "").await;
    let timeout = Duration::from_millis(200);
    for name in ["lock", "vote"] {
        let code = with_timeout(wait_for(&harness, name, 2, timeout)).await;
        assert_eq!(code, Code::DeadlineExceeded, "{name}");
    }
    wait_for_keys(&harness, "lock/", "lock0", &["lock/1="]).await;
    wait_for_keys(&harness, "vote/", "vote0", &["vote/1="]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_of_a_client_that_tries_again_at_once_is_kept() {
    let harness = Harness::alone().await;
    grant(&harness, 1).await;
    grant(&harness, 2).await;
    for round in 0..200 {
        let (first, _) = locked(&harness, 1).await;
        // The first call times out at any of its steps, while the lock becomes free.
        let timeout = Duration::from_millis(round % 8);
        let waiting = wait_for(&harness, "lock", 2, timeout);
        let (code, _) = tokio::join!(waiting, unlock(&harness, &first));
        let (key, _) = locked(&harness, 2).await;
        // If the first call deleted the key now, the third call would get the lock too.
        let third = lock(&harness, 1);
        wait_for_keys(&harness, "lock/", "lock0", &["lock/2=", "lock/1="]).await;
        assert!(!third.is_finished(), "round {round}, {code:?}: two have the lock");
        unlock(&harness, &key).await;
        let third = with_timeout(third).await.expect("no panic").expect("the lock").key;
        unlock(&harness, &third).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_stops_first_deletes_the_keys_of_waiting_callers() {
    let harness = Harness::alone().await;
    for id in 1..=10 {
        grant(&harness, id).await;
    }
    locked(&harness, 1).await;
    elected(&harness, 1, "").await;
    let waiting: Vec<_> =
        (2..=10).map(|id| (lock(&harness, id), campaign(&harness, id, ""))).collect();
    let count = async |prefix, end| keys(&harness, prefix, end).await.len();
    with_timeout(async {
        while count("lock/", "lock0").await + count("vote/", "vote0").await < 20 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    harness.stopping.stop();
    with_timeout(harness.stopping.released()).await;
    assert_eq!(harness.views.lessor.keys(1).len(), 2);
    assert!((2..=10).all(|id| harness.views.lessor.keys(id).is_empty()));
    for (lock, campaign) in waiting {
        assert!(
            lock.await.expect("no panic").is_err() && campaign.await.expect("no panic").is_err()
        );
    }
}

/// Returns the key of lease 1, which holds the lock, and the waiting call of lease 2.
async fn holder_and_waiter(harness: &Harness) -> (Bytes, JoinHandle<Result<LockResponse, Status>>) {
    grant(harness, 1).await;
    grant(harness, 2).await;
    let (first, _) = locked(harness, 1).await;
    let second = lock(harness, 2);
    wait_for_keys(harness, "lock/", "lock0", &["lock/1=", "lock/2="]).await;
    (first, second)
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_for_a_lock_fails_when_the_lease_ends() {
    let harness = Harness::alone().await;
    let (first, second) = holder_and_waiter(&harness).await;
    revoke(&harness, 2).await;
    unlock(&harness, &first).await;
    let status = with_timeout(second).await.expect("no panic").expect_err("no lease, no lock");
    assert_eq!((status.code(), status.message()), (Code::Unknown, "mutex: session is expired"));
    let status = lock(&harness, 2).await.expect("no panic").expect_err("no lease, no lock");
    let text = "etcdserver: requested lease not found";
    assert_eq!((status.code(), status.message()), (Code::Unknown, text));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_campaign_fails_when_the_candidates_key_is_deleted() {
    let harness = Harness::alone().await;
    for id in [1, 2, 3] {
        grant(&harness, id).await;
    }
    let (first, _) = elected(&harness, 1, "one").await;
    let (second, third) = (campaign(&harness, 2, "two"), campaign(&harness, 3, "three"));
    with_timeout(async {
        while keys(&harness, "vote/", "vote0").await.len() < 3 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    revoke(&harness, 2).await;
    delete(&harness, "vote/3").await;
    resign(&harness, Some(first)).await.expect("no error");
    for campaign in [second, third] {
        let refused = refused(with_timeout(campaign).await.expect("no panic"));
        assert_eq!(refused, (Code::Unknown, "election: not leader".to_owned()));
    }
    assert_eq!(keys(&harness, "vote/", "vote0").await, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_for_a_lock_fails_when_another_client_overwrites_and_deletes_the_key() {
    let harness = Harness::alone().await;
    let (first, second) = holder_and_waiter(&harness).await;
    let without_lease = PutRequest { key: "lock/2".into(), ..PutRequest::default() };
    harness.kv().put(without_lease).await.expect("no error");
    delete(&harness, "lock/2").await;
    unlock(&harness, &first).await;
    let refused = refused(with_timeout(second).await.expect("no panic"));
    assert_eq!(refused, (Code::Unknown, "mutex: session is expired".to_owned()));
}

/// An earlier call of the same client on another member may write the key late, and then delete it,
/// since that call has ended.
#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_an_earlier_call_has_deleted_is_put_into_the_queue_again() {
    let harness = Harness::alone().await;
    for id in [1, 2] {
        grant(&harness, id).await;
    }
    let (lock_key, _) = locked(&harness, 1).await;
    let (leader, _) = elected(&harness, 1, "one").await;
    let (lock, campaign) = (lock(&harness, 2), campaign(&harness, 2, "two"));
    wait_for_keys(&harness, "lock/", "lock0", &["lock/1=", "lock/2="]).await;
    wait_for_keys(&harness, "vote/", "vote0", &["vote/1=one", "vote/2=two"]).await;
    for key in ["lock/2", "vote/2"] {
        let again = PutRequest { key: key.into(), ignore_value: true, ..PutRequest::default() };
        let again = PutRequest { ignore_lease: true, ..again };
        harness.kv().put(again).await.expect("the key exists");
        delete(&harness, key).await;
    }
    unlock(&harness, &lock_key).await;
    resign(&harness, Some(leader)).await.expect("no error");
    assert_eq!(with_timeout(lock).await.expect("no panic").expect("the lock").key, "lock/2");
    let (leader, _) = with_timeout(campaign).await.expect("no panic").expect("it leads");
    assert_eq!(keys(&harness, "vote/", "vote0").await, ["vote/2=two"]);
    proclaim(&harness, Some(leader), "three").await.expect("it leads");
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_for_a_lock_fails_when_the_member_stops() {
    let harness = Harness::alone().await;
    grant(&harness, 1).await;
    grant(&harness, 2).await;
    locked(&harness, 1).await;
    let second = lock(&harness, 2);
    wait_for_keys(&harness, "lock/", "lock0", &["lock/1=", "lock/2="]).await;
    harness.stopping.stop();
    let status = with_timeout(second).await.expect("no panic").expect_err("the member stops");
    assert_eq!(status.message(), "etcdserver: server stopped");
}

fn election(harness: &Harness) -> ElectionClient<crate::Services> {
    ElectionClient::new(harness.router.clone())
}

fn campaign(
    harness: &Harness,
    lease: i64,
    value: &'static str,
) -> JoinHandle<Result<(LeaderKey, i64), Status>> {
    let mut client = election(harness);
    let request = CampaignRequest { name: "vote".into(), lease, value: value.into() };
    tokio::spawn(async move {
        let response = client.campaign(request).await?.into_inner();
        let revision = response.header.expect("a header").revision;
        Ok((response.leader.expect("a leader"), revision))
    })
}

async fn elected(harness: &Harness, lease: i64, value: &'static str) -> (LeaderKey, i64) {
    with_timeout(campaign(harness, lease, value)).await.expect("no panic").expect("it leads")
}

async fn proclaim(
    harness: &Harness,
    leader: Option<LeaderKey>,
    value: &'static str,
) -> Result<i64, Status> {
    let request = ProclaimRequest { leader, value: value.into() };
    let response = election(harness).proclaim(request).await?.into_inner();
    Ok(response.header.expect("a header").revision)
}

async fn resign(harness: &Harness, leader: Option<LeaderKey>) -> Result<i64, Status> {
    let response = election(harness).resign(ResignRequest { leader }).await?.into_inner();
    Ok(response.header.expect("a header").revision)
}

async fn leader(harness: &Harness) -> Result<(Bytes, Bytes), Status> {
    let response = election(harness).leader(LeaderRequest { name: "vote".into() }).await?;
    let kv = response.into_inner().kv.expect("a key-value");
    Ok((kv.key, kv.value))
}

async fn observe(harness: &Harness) -> Streaming<LeaderResponse> {
    let request = LeaderRequest { name: "vote".into() };
    election(harness).observe(request).await.expect("a stream").into_inner()
}

/// The key, the value and the revision of the next response.
async fn observed(stream: &mut Streaming<LeaderResponse>) -> (String, String, i64) {
    let response = with_timeout(stream.message()).await.expect("no error").expect("an open stream");
    let kv = response.kv.expect("a key-value");
    let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
    (text(&kv.key), text(&kv.value), response.header.expect("a header").revision)
}

fn response(key: &str, value: &str, revision: i64) -> (String, String, i64) {
    (key.to_owned(), value.to_owned(), revision)
}

fn refused<T: std::fmt::Debug>(result: Result<T, Status>) -> (Code, String) {
    let status = result.expect_err("an error");
    (status.code(), status.message().to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_is_elected_proclaims_values_and_resigns() {
    let harness = Harness::alone().await;
    grant(&harness, 0x1a).await;
    let no_leader = refused(leader(&harness).await);
    assert_eq!(no_leader, (Code::Unknown, "election: no leader".to_owned()));
    let (first, revision) = elected(&harness, 0x1a, "one").await;
    let expected = LeaderKey { name: "vote".into(), key: "vote/1a".into(), rev: 2, lease: 0x1a };
    assert_eq!((first.clone(), revision), (expected.clone(), 2));
    assert_eq!(leader(&harness).await.expect("a leader"), ("vote/1a".into(), "one".into()));
    // The same candidate campaigns again, with the same value and then with another one.
    assert_eq!(elected(&harness, 0x1a, "one").await, (expected.clone(), 2));
    assert_eq!(
        elected(&harness, 0x1a, "two").await,
        (expected, 2),
        "the revision before the new value"
    );
    assert_eq!(leader(&harness).await.expect("a leader").1, "two");
    assert_eq!(proclaim(&harness, Some(first.clone()), "three").await.expect("it leads"), 4);
    assert_eq!(harness.views.lessor.keys(0x1a), ["vote/1a"], "the key still has the lease");
    let other = LeaderKey { rev: 1, ..first.clone() };
    let not_leader = (Code::Unknown, "election: not leader".to_owned());
    assert_eq!(refused(proclaim(&harness, Some(other.clone()), "four").await), not_leader);
    assert_eq!(resign(&harness, Some(other)).await.expect("no error"), 4);
    assert_eq!(resign(&harness, Some(first.clone())).await.expect("no error"), 5);
    assert_eq!(refused(proclaim(&harness, Some(first), "five").await), not_leader);
    let missing = (Code::Unknown, "\"leader\" field must be provided".to_owned());
    assert_eq!(refused(proclaim(&harness, None, "six").await), missing);
    assert_eq!(refused(resign(&harness, None).await), missing);
}

#[tokio::test(flavor = "multi_thread")]
async fn candidates_lead_in_the_order_of_their_calls_unless_they_leave() {
    let harness = Harness::alone().await;
    for id in [1, 2, 3] {
        grant(&harness, id).await;
    }
    let (first, _) = elected(&harness, 1, "one").await;
    let second = campaign(&harness, 2, "two");
    wait_for_keys(&harness, "vote/", "vote0", &["vote/1=one", "vote/2=two"]).await;
    let third = campaign(&harness, 3, "three");
    let all = ["vote/1=one", "vote/2=two", "vote/3=three"];
    wait_for_keys(&harness, "vote/", "vote0", &all).await;
    second.abort();
    wait_for_keys(&harness, "vote/", "vote0", &["vote/1=one", "vote/3=three"]).await;
    assert!(!third.is_finished());
    resign(&harness, Some(first)).await.expect("no error");
    let (third, revision) = with_timeout(third).await.expect("no panic").expect("it leads");
    assert_eq!((third.rev, revision), (4, 4));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_observer_gets_every_leader_and_all_its_values() {
    let harness = Harness::alone().await;
    grant(&harness, 1).await;
    grant(&harness, 2).await;
    let (mut early, (first, _)) = tokio::join!(observe(&harness), elected(&harness, 1, "one"));
    assert_eq!(observed(&mut early).await, response("vote/1", "one", 2));
    harness.put("other", "x").await;
    let mut late = observe(&harness).await;
    assert_eq!(observed(&mut late).await, response("vote/1", "one", 3));
    assert_eq!(proclaim(&harness, Some(first.clone()), "more").await.expect("it leads"), 4);
    let second = campaign(&harness, 2, "two");
    wait_for_keys(&harness, "vote/", "vote0", &["vote/1=more", "vote/2=two"]).await;
    for stream in [&mut early, &mut late] {
        assert_eq!(observed(stream).await, response("vote/1", "more", 4));
    }
    revoke(&harness, 1).await;
    with_timeout(second).await.expect("no panic").expect("it leads");
    for stream in [&mut early, &mut late] {
        assert_eq!(observed(stream).await, response("vote/2", "two", 6));
    }
    let count = harness.kv().range(get("other")).await.expect("a range").into_inner().count;
    assert_eq!(count, 1);
    harness.stopping.stop();
    let stopped = with_timeout(late.message()).await.expect_err("the member stops");
    assert_eq!(stopped.message(), "etcdserver: server stopped");
}
