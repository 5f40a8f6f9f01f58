//! The jobs that call gRPC.

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use etcd_proto::etcdserverpb::cluster_client::ClusterClient;
use etcd_proto::etcdserverpb::lease_client::LeaseClient;
use etcd_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_proto::etcdserverpb::watch_client::WatchClient;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    AlarmRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, MemberListRequest, PutRequest, RangeRequest, StatusRequest,
    WatchCreateRequest, WatchRequest, WatchResponse,
};
use etcd_proto::v3electionpb::election_client::ElectionClient;
use etcd_proto::v3electionpb::{CampaignRequest, ResignRequest};
use etcd_proto::v3lockpb::lock_client::LockClient;
use etcd_proto::v3lockpb::{LockRequest, UnlockRequest};
use futures_util::future::try_join_all;
use futures_util::{StreamExt as _, stream};
use tokio::sync::mpsc;
use tonic::Streaming;

use super::caller::Caller;
use crate::client::kv_requests::{self, Consistency, kv};
use crate::client::tonic_connection::TonicConnection;

/// The operations of a txn, the watchers of a key, and the keys of a lease, at the usual size.
const FEW: u64 = 10;
const TTL_SECONDS: i64 = 600;

pub(super) async fn put(mut caller: Caller<'_>) -> Result<()> {
    let (mut kv, mut last) = (kv(&caller.connect().await?), 0);
    while caller.goes_on().await {
        let response = kv.put(kv_requests::put(caller.own_key(), caller.value())).await?;
        let revision = response.into_inner().header.unwrap_or_default().revision;
        ensure!(revision > std::mem::replace(&mut last, revision), "the revision has not risen");
    }
    Ok(())
}

pub(super) async fn get(mut caller: Caller<'_>) -> Result<()> {
    let (mut kv, key, value) = (kv(&caller.connect().await?), caller.own_key(), caller.value());
    kv.put(kv_requests::put(key.clone(), value.clone())).await?;
    while caller.goes_on().await {
        let pairs =
            kv.range(kv_requests::get(&key, Consistency::Linearizable)).await?.into_inner().kvs;
        ensure!(pairs.iter().map(|pair| &pair.value).eq([&value]), "the value is wrong");
    }
    Ok(())
}

pub(super) async fn list(mut caller: Caller<'_>) -> Result<()> {
    let mut kv = kv(&caller.connect().await?);
    while caller.goes_on().await {
        let (key, range_end, count) = caller.stored_range();
        let request = RangeRequest { key: key.clone(), range_end, ..RangeRequest::default() };
        let pairs = kv.range(request).await?.into_inner().kvs;
        ensure!(pairs.len() == count && pairs[0].key == key, "the list has the wrong keys");
    }
    Ok(())
}

/// Several puts, if the first of their keys is unchanged.
pub(super) async fn txn(mut caller: Caller<'_>) -> Result<()> {
    let (mut kv, pairs, mut revision) = (kv(&caller.connect().await?), few_pairs(&caller), 0);
    while caller.goes_on().await {
        let mut request = kv_requests::guarded_put(pairs[0].0.clone(), Bytes::new(), revision);
        request.success = kv_requests::puts(pairs.clone()).success;
        let response = kv.txn(request).await?.into_inner();
        ensure!(response.succeeded, "the compare has failed");
        revision = response.header.unwrap_or_default().revision;
    }
    Ok(())
}

pub(super) async fn delete(mut caller: Caller<'_>) -> Result<()> {
    let (mut kv, pairs, key) = (kv(&caller.connect().await?), few_pairs(&caller), caller.own_key());
    let range_end = Bytes::from([&key[..], b"0"].concat());
    let request = DeleteRangeRequest { key, range_end, prev_kv: false };
    while caller.goes_on().await {
        kv.txn(kv_requests::puts(pairs.clone())).await?;
        let deleted = kv.delete_range(request.clone()).await?.into_inner().deleted;
        ensure!(deleted == pairs.len() as i64, "{deleted} keys were deleted");
    }
    Ok(())
}

/// A put, and its event for each of several watchers.
pub(super) async fn watch_event(mut caller: Caller<'_>) -> Result<()> {
    let (connection, key, watchers) =
        (caller.connect().await?, caller.own_key(), FEW * caller.scale);
    let create = WatchCreateRequest { key: key.clone(), ..WatchCreateRequest::default() };
    let mut responses = watch(&connection, create, watchers).await?;
    for _ in 0..watchers {
        ensure!(next(&mut responses).await?.created, "a watcher was not created");
    }
    while caller.goes_on().await {
        let value = caller.stored_key();
        kv(&connection).put(kv_requests::put(key.clone(), value.clone())).await?;
        for _ in 0..watchers {
            let events = next(&mut responses).await?.events;
            let values =
                events.iter().filter_map(|event| event.kv.as_ref()).map(|pair| &pair.value);
            ensure!(values.eq([&value]), "the event is wrong");
        }
    }
    Ok(())
}

/// A new stream gets the history of a tenth of the keys.
pub(super) async fn watch_past(mut caller: Caller<'_>) -> Result<()> {
    let connection = caller.connect().await?;
    while caller.goes_on().await {
        let (key, range_end, count) = caller.stored_range();
        let create = WatchCreateRequest { key, range_end, start_revision: 1, ..Default::default() };
        let (mut responses, mut events) = (watch(&connection, create, 1).await?, 0);
        while events < count {
            events += next(&mut responses).await?.events.len();
        }
        ensure!(events == count, "there are {events} events");
    }
    Ok(())
}

pub(super) async fn grant(mut caller: Caller<'_>) -> Result<()> {
    let connection = caller.connect().await?;
    while caller.goes_on().await {
        let id = new_lease(&connection).await?;
        leases(&connection).lease_revoke(LeaseRevokeRequest { id }).await?;
    }
    Ok(())
}

pub(super) async fn renew(mut caller: Caller<'_>) -> Result<()> {
    let connection = caller.connect().await?;
    let id = lease_with_keys(&caller, &connection).await?;
    let (sender, mut receiver) = mpsc::unbounded_channel();
    // Like etcd, the server sends a stream's headers with its first response.
    sender.send(LeaseKeepAliveRequest { id })?;
    let requests = stream::poll_fn(move |context| receiver.poll_recv(context));
    let mut responses = leases(&connection).lease_keep_alive(requests).await?.into_inner();
    next(&mut responses).await?;
    while caller.goes_on().await {
        sender.send(LeaseKeepAliveRequest { id })?;
        ensure!(next(&mut responses).await?.ttl == TTL_SECONDS, "the lease is not renewed");
    }
    Ok(())
}

/// Grants several leases, renews each once, and revokes them. etcd's proxy would answer a second renewal only after a
/// third of the TTL.
pub(super) async fn many_leases(mut caller: Caller<'_>) -> Result<()> {
    let (connection, count) = (caller.connect().await?, FEW * caller.scale);
    while caller.goes_on().await {
        let ids = try_join_all((0..count).map(|_| new_lease(&connection))).await?;
        let requests = stream::iter(ids.clone()).map(|id| LeaseKeepAliveRequest { id });
        let requests = requests.chain(stream::pending());
        let mut responses = leases(&connection).lease_keep_alive(requests).await?.into_inner();
        for _ in &ids {
            ensure!(next(&mut responses).await?.ttl == TTL_SECONDS, "a lease is not renewed");
        }
        let revoke = async |id| leases(&connection).lease_revoke(LeaseRevokeRequest { id }).await;
        try_join_all(ids.into_iter().map(revoke)).await?;
    }
    Ok(())
}

pub(super) async fn time_to_live(mut caller: Caller<'_>) -> Result<()> {
    let connection = caller.connect().await?;
    let id = lease_with_keys(&caller, &connection).await?;
    while caller.goes_on().await {
        let request = LeaseTimeToLiveRequest { id, keys: true };
        let lease = leases(&connection).lease_time_to_live(request).await?.into_inner();
        ensure!(lease.ttl > 0 && lease.keys.len() as u64 == FEW * caller.scale, "{lease:?}");
    }
    Ok(())
}

/// All clients contend for one lock.
pub(super) async fn lock(mut caller: Caller<'_>) -> Result<()> {
    let connection = caller.connect().await?;
    let lease = new_lease(&connection).await?;
    let mut locks = LockClient::with_origin(connection.clone(), connection.origin());
    while caller.goes_on().await {
        let key = locks.lock(LockRequest { name: "lock".into(), lease }).await?.into_inner().key;
        ensure!(key == format!("lock/{lease:x}"), "the lock has another key");
        locks.unlock(UnlockRequest { key }).await?;
    }
    Ok(())
}

pub(super) async fn elect(mut caller: Caller<'_>) -> Result<()> {
    let connection = caller.connect().await?;
    let lease = new_lease(&connection).await?;
    let mut elections = ElectionClient::with_origin(connection.clone(), connection.origin());
    while caller.goes_on().await {
        let request = CampaignRequest { name: "office".into(), lease, value: caller.value() };
        let leader = elections.campaign(request).await?.into_inner().leader;
        ensure!(leader.as_ref().is_some_and(|leader| leader.lease == lease), "another one leads");
        elections.resign(ResignRequest { leader }).await?;
    }
    Ok(())
}

pub(super) async fn inspect(mut caller: Caller<'_>) -> Result<()> {
    let connection = caller.connect().await?;
    let mut cluster = ClusterClient::with_origin(connection.clone(), connection.origin());
    let mut maintenance = MaintenanceClient::with_origin(connection.clone(), connection.origin());
    while caller.goes_on().await {
        let members = cluster.member_list(MemberListRequest { linearizable: true }).await?;
        let leader = maintenance.status(StatusRequest {}).await?.into_inner().leader;
        ensure!(members.get_ref().members.iter().any(|member| member.id == leader), "no leader");
        let alarms = maintenance.alarm(AlarmRequest::default()).await?.into_inner().alarms;
        ensure!(alarms.is_empty(), "there is an alarm");
    }
    Ok(())
}

/// A new connection, with the route's handshake and login, and one get that needs no other member.
pub(super) async fn connect(mut caller: Caller<'_>) -> Result<()> {
    // A follower may still lack the stored keys.
    kv(&caller.connect().await?).range(kv_requests::get(b"k", Consistency::Linearizable)).await?;
    while caller.goes_on().await {
        let request = kv_requests::get(&caller.stored_key(), Consistency::Serializable);
        let count = kv(&caller.connect().await?).range(request).await?.into_inner().count;
        ensure!(count == 1, "the key is missing");
    }
    Ok(())
}

/// Keys below the caller's own, with values of the usual size.
fn few_pairs(caller: &Caller<'_>) -> Vec<(Bytes, Bytes)> {
    let (own, value) = (caller.own_key(), Bytes::from(vec![b'v'; caller.config.value_bytes]));
    let key = |number| [&own[..], format!("/{number}").as_bytes()].concat().into();
    (0..FEW * caller.scale).map(|number| (key(number), value.clone())).collect()
}

async fn watch(
    connection: &TonicConnection,
    create: WatchCreateRequest,
    watchers: u64,
) -> Result<Streaming<WatchResponse>> {
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = stream::repeat(request).take(watchers as usize).chain(stream::pending());
    let mut client = WatchClient::with_origin(connection.clone(), connection.origin());
    Ok(client.watch(requests).await?.into_inner())
}

async fn next<T>(responses: &mut Streaming<T>) -> Result<T> {
    responses.message().await?.context("the stream has ended")
}

fn leases(connection: &TonicConnection) -> LeaseClient<TonicConnection> {
    LeaseClient::with_origin(connection.clone(), connection.origin())
}

pub(super) async fn new_lease(connection: &TonicConnection) -> Result<i64> {
    let request = LeaseGrantRequest { ttl: TTL_SECONDS, id: 0 };
    let lease = leases(connection).lease_grant(request).await?.into_inner();
    ensure!(lease.ttl == TTL_SECONDS, "{lease:?}");
    Ok(lease.id)
}

async fn lease_with_keys(caller: &Caller<'_>, connection: &TonicConnection) -> Result<i64> {
    let lease = new_lease(connection).await?;
    for (key, value) in few_pairs(caller) {
        kv(connection).put(PutRequest { key, value, lease, ..PutRequest::default() }).await?;
    }
    Ok(lease)
}
