//! The Lease service on one member.

use std::time::Duration;

use etcd_lease::Leadership;
use etcd_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest,
};
use futures_util::TryStreamExt as _;
use futures_util::stream::BoxStream;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status};

use crate::harness::{CLUSTER, Harness, MEMBER, Start, get, leases as options, put, responses};
use crate::lease::time_to_live::LeaseReply;
use crate::{LeaseOptions, Limits};

/// A timeout that no step of these tests reaches.
const TIMEOUT: Duration = Duration::from_secs(120);

async fn grant(harness: &Harness, id: i64, ttl: i64) -> Result<(i64, i64), Status> {
    let response = harness.lease().lease_grant(LeaseGrantRequest { ttl, id }).await?.into_inner();
    let header = response.header.expect("a header");
    assert_eq!((header.cluster_id, header.member_id), (CLUSTER.0, MEMBER.0));
    assert_eq!((header.revision, response.error.as_str()), (harness.views.mvcc.revision(), ""));
    Ok((response.id, response.ttl))
}

async fn put_leased(harness: &Harness, key: &'static str, lease: i64) {
    let request = PutRequest { lease, ..put(key, "1") };
    harness.kv().put(request).await.expect("a put");
}

/// The remaining time, the granted time, and the keys.
async fn time_to_live(harness: &Harness, id: i64) -> (i64, i64, Vec<bytes::Bytes>) {
    let request = LeaseTimeToLiveRequest { id, keys: true };
    let response = harness.lease().lease_time_to_live(request).await.expect("a response");
    let response = response.into_inner();
    assert_eq!(response.id, id);
    assert_eq!(response.header.expect("a header").revision, harness.views.mvcc.revision());
    (response.ttl, response.granted_ttl, response.keys)
}

fn refused<T: std::fmt::Debug>(result: Result<T, Status>) -> (Code, String) {
    let status = result.expect_err("an error");
    (status.code(), status.message().to_owned())
}

/// A stream of renewals.
struct KeepAlive {
    requests: mpsc::Sender<LeaseKeepAliveRequest>,
    responses: BoxStream<'static, Result<LeaseKeepAliveResponse, Status>>,
}

impl KeepAlive {
    fn open(harness: &Harness) -> KeepAlive {
        let (requests, stream) = mpsc::channel(4);
        let mut client = harness.lease();
        let call = async move { client.lease_keep_alive(ReceiverStream::new(stream)).await };
        KeepAlive { requests, responses: responses(call) }
    }

    async fn send(&self, id: i64) {
        self.requests.send(LeaseKeepAliveRequest { id }).await.expect("the stream is open");
    }

    async fn response(&mut self) -> Result<Option<LeaseKeepAliveResponse>, Status> {
        let response = tokio::time::timeout(TIMEOUT, self.responses.try_next()).await;
        response.expect("a response in time")
    }

    async fn renew(&mut self, id: i64) -> i64 {
        self.send(id).await;
        let response = self.response().await.expect("a response").expect("an open stream");
        assert_eq!(response.id, id);
        assert_eq!(response.header.expect("a header").member_id, MEMBER.0);
        response.ttl
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grant_chooses_an_id_and_raises_the_time_to_live_to_the_minimum() {
    let harness = Harness::alone().await;
    assert_eq!(grant(&harness, 7, 10).await.expect("a lease"), (7, 10));
    assert_eq!(grant(&harness, -7, -5).await.expect("a lease"), (-7, 2));
    let (first, ttl) = grant(&harness, 0, 0).await.expect("a lease");
    let (second, _) = grant(&harness, 0, 1).await.expect("a lease");
    assert!(first > 0 && ttl == 2, "{first} {ttl}");
    assert_eq!(second, first + 1);
    assert_eq!(first >> 48, (MEMBER.0 & 0x7fff) as i64);
    let refusal = refused(grant(&harness, 7, 10).await);
    assert_eq!(refusal, (Code::FailedPrecondition, "etcdserver: lease already exists".to_owned()));
    let refusal = refused(grant(&harness, 7, 9_000_000_001).await);
    assert_eq!(refusal, (Code::OutOfRange, "etcdserver: too large lease TTL".to_owned()));
    assert_eq!(grant(&harness, 9, 9_000_000_000).await.expect("a lease"), (9, 9_000_000_000));
    let listed = harness.lease().lease_leases(LeaseLeasesRequest {}).await.expect("a list");
    let ids: Vec<i64> = listed.into_inner().leases.into_iter().map(|lease| lease.id).collect();
    assert_eq!(ids.len(), 5);
    assert_eq!(ids[4], 9, "the one that lives longest");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_lease_is_gone_with_its_keys() {
    let harness = Harness::alone().await;
    grant(&harness, 7, 60).await.expect("a lease");
    put_leased(&harness, "b", 7).await;
    put_leased(&harness, "a", 7).await;
    let (left, granted, keys) = time_to_live(&harness, 7).await;
    assert!((58..60).contains(&left), "{left}");
    assert_eq!((granted, keys), (60, vec!["a".into(), "b".into()]));
    let revoked = harness.lease().lease_revoke(LeaseRevokeRequest { id: 7 }).await;
    assert_eq!(revoked.expect("revoked").into_inner().header.expect("a header").revision, 4);
    assert_eq!(harness.kv().range(get("a")).await.expect("a range").into_inner().count, 0);
    assert_eq!(time_to_live(&harness, 7).await, (-1, 0, vec![]));
    let again = harness.lease().lease_revoke(LeaseRevokeRequest { id: 7 }).await;
    let text = "etcdserver: requested lease not found".to_owned();
    assert_eq!(refused(again), (Code::NotFound, text.clone()));
    let orphan = harness.kv().put(PutRequest { lease: 7, ..put("a", "1") }).await;
    assert_eq!(refused(orphan), (Code::NotFound, text));
}

#[tokio::test(flavor = "multi_thread")]
async fn renewals_are_answered_in_order_and_end_with_the_requests() {
    let harness = Harness::alone().await;
    grant(&harness, 7, 60).await.expect("a lease");
    grant(&harness, 8, 70).await.expect("a lease");
    let mut stream = KeepAlive::open(&harness);
    for id in [8, 1, 7, 8] {
        stream.send(id).await;
    }
    for expected in [(8, 70), (1, 0), (7, 60), (8, 70)] {
        let response = stream.response().await.expect("a response").expect("an open stream");
        assert_eq!((response.id, response.ttl), expected);
    }
    let KeepAlive { requests, mut responses } = stream;
    drop(requests);
    assert_eq!(responses.try_next().await.expect("no error"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_expires_with_its_keys_unless_it_is_renewed() {
    let harness = Harness::alone().await;
    harness.run_expiry();
    let asked = std::time::Instant::now();
    grant(&harness, 7, 2).await.expect("a lease");
    grant(&harness, 8, 2).await.expect("a lease");
    for (key, lease) in [("lost-1", 7), ("lost-2", 7), ("kept", 8)] {
        put_leased(&harness, key, lease).await;
    }
    let mut stream = KeepAlive::open(&harness);
    let gone = async {
        while harness.views.lessor.contains(7) {
            assert_eq!(stream.renew(8).await, 2);
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, gone).await.expect("it expires");
    assert!(asked.elapsed() >= Duration::from_secs(2), "the lease expired too early");
    assert_eq!(harness.kv().range(get("lost-1")).await.expect("a range").into_inner().count, 0);
    let kept = harness.kv().range(get("kept")).await.expect("a range").into_inner();
    assert_eq!((kept.count, kept.header.expect("a header").revision), (1, 5));
    assert_eq!(stream.renew(7).await, 0, "the lease has expired");
    assert_eq!(stream.renew(8).await, 2, "the stream goes on");
}

#[tokio::test(flavor = "multi_thread")]
async fn renewing_an_expired_lease_waits_until_it_is_revoked() {
    let harness = Harness::alone().await;
    // The task that revokes expired leases does not run in this test.
    grant(&harness, 7, 2).await.expect("a lease");
    put_leased(&harness, "a", 7).await;
    let mut stream = KeepAlive::open(&harness);
    assert_eq!(stream.renew(7).await, 2);
    let expired = async {
        while time_to_live(&harness, 7).await.0 > 0 || {
            // The TTL is rounded towards zero, so a TTL of 0 does not prove expiry.
            harness.views.lessor.due(1, TIMEOUT).ids.is_empty()
        } {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, expired).await.expect("it expires");
    stream.send(7).await;
    let early = tokio::time::timeout(Duration::from_millis(200), stream.responses.try_next()).await;
    assert!(early.is_err(), "it waits: {early:?}");
    harness.lease().lease_revoke(LeaseRevokeRequest { id: 7 }).await.expect("revoked");
    let response = stream.response().await.expect("a response").expect("an open stream");
    assert_eq!(response.ttl, 0);
    // The response has a revision at which the keys existed.
    assert_eq!(response.header.expect("a header").revision, 2);
    assert_eq!(harness.views.mvcc.revision(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn many_expired_leases_are_returned_in_batches() {
    let harness = Harness::alone().await;
    let granted = (1..=1200).map(|id| grant(&harness, id, 2));
    for granted in futures_util::future::join_all(granted).await {
        granted.expect("a lease");
    }
    let lessor = &harness.views.lessor;
    // The TTL is rounded towards zero, so it turns negative only a second after expiry.
    let has_time = |id: &i64| lessor.time_to_live(*id).expect("the lease exists").left_seconds >= 0;
    let expired = async {
        while lessor.ids().iter().any(has_time) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, expired).await.expect("they expire");
    let mut batches = Vec::new();
    let mut seen = std::collections::BTreeSet::new();
    for _ in 0..4 {
        let due = harness.services.lease.expiry.expired_leases().await.ids;
        batches.push(due.len());
        seen.extend(due);
    }
    // No lease is returned twice while its revocation may be in progress.
    assert_eq!((batches, seen.len()), (vec![500, 500, 200, 0], 1200));
}

/// Grants leases with ids from 1, and waits until all have expired. They are not revoked.
async fn grant_and_expire(harness: &Harness, leases: i64) {
    let granted = (1..=leases).map(|id| grant(harness, id, 2));
    for granted in futures_util::future::join_all(granted).await {
        granted.expect("a lease");
    }
    let lessor = &harness.views.lessor;
    // The TTL is rounded towards zero, so it turns negative only a second after expiry.
    let has_time = |id| lessor.time_to_live(id).expect("the lease exists").left_seconds >= 0;
    let expired = async {
        while (1..=leases).any(has_time) {
            // A pause of the process restarts the clocks, which must not happen after this wait.
            harness.services.lease.expiry.lease_leader.poll_primary();
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, expired).await.expect("they expire");
    harness.services.lease.expiry.lease_leader.poll_primary();
}

#[tokio::test(flavor = "multi_thread")]
async fn one_round_revokes_all_expired_leases() {
    let harness = Harness::alone().await;
    grant_and_expire(&harness, 900).await;
    grant(&harness, -1, 60).await.expect("a lease");
    harness.services.lease.expiry.lease_round().await;
    assert_eq!(harness.views.lessor.ids(), [-1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_is_granted_again_is_not_revoked_with_the_expired_one() {
    const LEASES: i64 = 400;
    const RENEWED: i64 = 50;
    let harness = Harness::alone().await;
    grant_and_expire(&harness, LEASES).await;
    let due = harness.services.lease.expiry.expired_leases().await;
    assert_eq!(due.ids.len(), LEASES as usize);
    let last: Vec<i64> = due.ids.iter().rev().take(RENEWED as usize).copied().collect();
    let renewed = async {
        for id in &last {
            // The lease may be revoked already.
            let _ = harness.lease().lease_revoke(LeaseRevokeRequest { id: *id }).await;
            grant(&harness, *id, 60).await.expect("another lease");
        }
    };
    let expiry = &harness.services.lease.expiry;
    tokio::join!(expiry.revoke_expired(due), renewed);
    let mut left = harness.views.lessor.ids();
    left.sort_unstable();
    let mut expected = last.clone();
    expected.sort_unstable();
    assert_eq!(left, expected, "some were revoked with the expired ones");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_renews_leases_that_need_only_their_clock_set() {
    let harness = Harness::alone().await;
    for (id, ttl) in [(7, 60), (8, 70), (9, 2)] {
        grant(&harness, id, ttl).await.expect("a lease");
    }
    let expired = async {
        while harness.views.lessor.due(1, TIMEOUT).ids.is_empty() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, expired).await.expect("it expires");
    assert!(time_to_live(&harness, 8).await.0 < 69);
    // Lease 9 has expired and 10 does not exist. The batch leaves both to individual renewals,
    // which may wait.
    let renewed = async |harness: &Harness| {
        let renewer = &harness.services.lease.peer_service.renewer;
        match renewer.renew_leases_locally(&[8, 9, 10, 7, 8]).await {
            LeaseReply::Found(ttls) => Some(ttls),
            LeaseReply::NotFound | LeaseReply::NotPrimary => None,
        }
    };
    assert_eq!(renewed(&harness).await, Some(vec![70, 0, 0, 60, 70]));
    assert_eq!(time_to_live(&harness, 8).await.0, 69, "just below 70");

    // With these options a renewal waits for committed entries, or replaces a checkpoint.
    for (checkpoint, fast_keep_alive) in [(true, true), (false, false)] {
        let options = LeaseOptions { checkpoint, fast_keep_alive, ..options() };
        let harness = Harness::with_leases(options).await;
        for (id, ttl) in [(7, 60), (8, 70)] {
            grant(&harness, id, ttl).await.expect("a lease");
        }
        assert_eq!(renewed(&harness).await, Some(vec![0; 5]));
    }

    let harness = Harness::start(Start::Leaderless, Limits::default()).await;
    assert_eq!(renewed(&harness).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_leader_requests_for_leases_fail() {
    let limits = Limits { request_timeout: Duration::from_millis(300), ..Limits::default() };
    let harness = Harness::start(Start::Leaderless, limits).await;
    let mut stream = KeepAlive::open(&harness);
    stream.send(7).await;
    let no_leader = (Code::Unavailable, "etcdserver: no leader".to_owned());
    assert_eq!(refused(stream.response().await), no_leader);
    assert_eq!(stream.response().await.expect("the end"), None);
    let request = LeaseTimeToLiveRequest { id: 7, keys: false };
    assert_eq!(refused(harness.lease().lease_time_to_live(request).await), no_leader);
    let listed = harness.lease().lease_leases(LeaseLeasesRequest {}).await.expect("a list");
    assert_eq!(listed.into_inner().leases, []);
    let late = (Code::DeadlineExceeded, "context deadline exceeded".to_owned());
    assert_eq!(refused(grant(&harness, 7, 10).await), late);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_needs_a_leader_ends_without_one() {
    let harness = Harness::start(Start::Leaderless, Limits::default()).await;
    let (_requests, stream) = mpsc::channel(1);
    let mut request = Request::new(ReceiverStream::<LeaseKeepAliveRequest>::new(stream));
    request.metadata_mut().insert("hasleader", "true".parse().expect("ASCII"));
    let refusal = refused(harness.lease().lease_keep_alive(request).await);
    assert_eq!(refusal, (Code::Unavailable, "etcdserver: no leader".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_end_when_the_member_stops() {
    let harness = Harness::alone().await;
    let mut stream = KeepAlive::open(&harness);
    assert_eq!(stream.renew(7).await, 0);
    harness.stopping.stop();
    let text = "etcdserver: server stopped; renew at another member";
    let stopped = (Code::Unavailable, text.to_owned());
    assert_eq!(refused(stream.response().await), stopped);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewal_replaces_the_checkpoint_of_the_remaining_time() {
    let options = LeaseOptions { checkpoint: true, fast_keep_alive: false, ..options() };
    let harness = Harness::with_leases(options).await;
    grant(&harness, 7, 1000).await.expect("a lease");
    let lessor = &harness.views.lessor;
    let expiry = &harness.services.lease.expiry;
    expiry.checkpoint_leases(vec![(7, 400), (8, 1)]).await.expect("checkpointed");
    assert_eq!(lessor.remaining_at_checkpoint(7), 400);
    let left = time_to_live(&harness, 7).await.0;
    assert!(left > 900, "the clock here is not changed: {left}");
    assert_eq!(harness.services.lease.peer_service.renewer.renew_lease(7).await, Ok(1000));
    assert_eq!(lessor.remaining_at_checkpoint(7), 0);
    assert_eq!(harness.services.lease.peer_service.renewer.renew_lease(8).await, Ok(0));
}

#[tokio::test]
async fn a_leader_that_makes_no_checkpoints_resets_that_of_an_earlier_leader() {
    let harness = Harness::alone().await;
    grant(&harness, 7, 1000).await.expect("a lease");
    harness.services.lease.expiry.checkpoint_leases(vec![(7, 400)]).await.expect("checkpointed");
    assert_eq!(harness.services.lease.peer_service.renewer.renew_lease(7).await, Ok(1000));
    assert_eq!(harness.views.lessor.remaining_at_checkpoint(7), 0);
}

/// One thread runs the member, so the renewal comes at a different step of the checkpoint in each round.
#[tokio::test]
async fn a_checkpoint_in_flight_does_not_undo_a_renewal() {
    let options = LeaseOptions { checkpoint: true, ..options() };
    let harness = Harness::with_leases(options).await;
    grant(&harness, 7, 1000).await.expect("a lease");
    let lessor = &harness.views.lessor;
    let expiry = &harness.services.lease.expiry;
    let term = expiry.lease_leader.primary_term().expect("it leads");
    for steps in 0..20 {
        // This leaves the lease with 400 s and no checkpoint, and makes one due.
        expiry.checkpoint_leases(vec![(7, 400)]).await.expect("checkpointed");
        lessor.demote();
        let checkpoint_interval = Some(Duration::from_nanos(1));
        lessor.promote(Leadership { term, extension: Duration::ZERO, checkpoint_interval });
        assert!(expiry.expired_leases().await.ids.is_empty());
        expiry.checkpoint_leases(vec![(7, 0)]).await.expect("reset");

        let renewal = async {
            for _ in 0..steps {
                tokio::task::yield_now().await;
            }
            harness.services.lease.peer_service.renewer.renew_lease(7).await
        };
        assert_eq!(tokio::join!(expiry.lease_round(), renewal).1, Ok(1000));
        let remaining = lessor.remaining_at_checkpoint(7);
        assert!(!(1..=400).contains(&remaining), "{remaining} s remain, at step {steps}");
    }
}
