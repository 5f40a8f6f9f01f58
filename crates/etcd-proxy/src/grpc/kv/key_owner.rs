//! `--experimental-leasing-prefix`: the owner's part of the protocol that `kv/leasing.rs` describes.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use etcd_namespace::Namespace;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::mvccpb::KeyValue;
use futures_util::TryStreamExt as _;
use parking_lot::Mutex;
use pb::compare::{CompareTarget, TargetUnion};
use pb::request_op::Request;
use pb::response_op::Response;
use pb::watch_request::RequestUnion;
use prost::Message;
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::grpc::caller::Caller;
use crate::grpc::codec::{decode, encode};
use crate::grpc::key_range::{KeyRange, UNBOUNDED};
use crate::grpc::kv::leasing::{REVOKE, created_at, wrap};
use crate::grpc::kv::owned_keys::OwnedKeys;
use crate::grpc::methods;
use crate::grpc::upstream::{Upstream, ended_early, is_unavailable};

/// As in etcd.
const TTL: Duration = Duration::from_secs(60);
/// How often the lease is renewed and the watch opened anew, since its member may hang.
const ROUND: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const REVOKE_TIMEOUT: Duration = Duration::from_secs(1);

/// Acquires the keys that clients without a token read, and serves them until a writer revokes them.
pub(crate) struct KeyOwner {
    upstream: Arc<Upstream>,
    namespace: Namespace,
    /// Where the owners of keys are recorded.
    pub(crate) records: Namespace,
    keys: Mutex<OwnedKeys>,
}

impl KeyOwner {
    pub(crate) fn new(upstream: Arc<Upstream>, namespace: &str, prefix: &str) -> KeyOwner {
        let records = Namespace::new(&format!("{namespace}{prefix}"));
        KeyOwner { upstream, namespace: Namespace::new(namespace), records, keys: Mutex::default() }
    }

    /// Responds to a plain get of one key. `None` if the read has to take the usual way.
    pub(crate) async fn read(&self, caller: &Caller, request: &pb::RangeRequest) -> Option<Bytes> {
        let &pb::RangeRequest { ref key, serializable, limit, .. } = request;
        let plain =
            pb::RangeRequest { key: key.clone(), serializable, limit, ..Default::default() };
        if *caller != Caller::default() || *request != plain {
            return None;
        }
        let owned = self.keys.lock().get(key, Instant::now());
        if owned.is_some() || serializable { owned } else { self.acquire(key).await }
    }

    /// Holds one lease after the other, until it is dropped.
    pub(crate) async fn run(&self) {
        let mut logged = None;
        loop {
            let Err(status) = self.session().await;
            if logged.replace(status.code()) != logged {
                tracing::warn!(error = status.message(), "cannot lease keys; retrying");
            }
            self.release_all().await;
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Revokes the lease. If that fails, writers wait until it expires.
    pub(crate) async fn release_all(&self) {
        let Some(id) = self.keys.lock().clear() else { return };
        let revoke = self.call::<()>(methods::LEASE_REVOKE, pb::LeaseRevokeRequest { id });
        let _ = timeout(REVOKE_TIMEOUT, revoke).await;
    }

    /// Reads a key, and becomes its owner unless it has one, or a lease that could delete it.
    async fn acquire(&self, key: &Bytes) -> Option<Bytes> {
        let [stored, record] = [&self.namespace, &self.records].map(|namespace| {
            let mut key = key.clone();
            namespace.prefix_range(&mut key, &mut Bytes::new());
            key
        });
        // Never acquire the ownership records themselves, because they change without a revocation.
        if self.records.strip(&mut stored.clone()) {
            return None;
        }
        let attempt = self.keys.lock().begin(key, Instant::now())?;
        let txn = acquisition(stored, record, attempt.lease);
        let txn: pb::TxnResponse = self.call(methods::TXN, txn).await.ok()?;
        let mut ranges = txn.responses.into_iter().filter_map(|it| match it.response {
            Some(Response::ResponseRange(range)) => Some(range),
            _ => None,
        });
        let (mut range, record) = (ranges.next()?, ranges.next()?);
        range.header = txn.header;
        self.namespace.strip_all(&mut range.kvs);
        let response = encode(&range);
        // The record may also be from an attempt that was canceled.
        if record.kvs.iter().any(|kv| kv.lease == attempt.lease && kv.value != REVOKE) {
            self.keys.lock().complete(key, attempt, &response);
        }
        Some(response)
    }

    /// Keeps a new lease, also while no member is available.
    async fn session(&self) -> Result<Infallible, Status> {
        let grant = pb::LeaseGrantRequest { id: 0, ttl: TTL.as_secs() as i64 };
        let granted = timeout(ROUND, self.call(methods::LEASE_GRANT, grant)).await;
        let lease: pb::LeaseGrantResponse =
            granted.map_err(|_| etcd_grpc::statuses::timeout())??;
        let mut next_revision = lease.header.unwrap_or_default().revision;
        loop {
            match timeout(ROUND, self.round(lease.id, &mut next_revision)).await {
                Ok(Err(status)) if is_unavailable(&status) => sleep(RETRY_INTERVAL).await,
                Ok(Err(status)) => return Err(status),
                Err(_) => {}
            }
        }
    }

    /// Handles the revocations that it has missed, renews the lease, and watches for more. In this
    /// order, an owner that cannot release keys loses its lease.
    async fn round(&self, lease: i64, next_revision: &mut i64) -> Result<Infallible, Status> {
        let (mut key, mut range_end) = (UNBOUNDED, UNBOUNDED);
        self.records.prefix_range(&mut key, &mut range_end);
        let changed = pb::RangeRequest {
            key: key.clone(),
            range_end: range_end.clone(),
            min_mod_revision: *next_revision,
            ..Default::default()
        };
        let changed: pb::RangeResponse = self.call(methods::RANGE, changed).await?;
        for record in changed.kvs {
            self.handle_change(lease, record).await?;
        }
        let start_revision = changed.header.unwrap_or_default().revision + 1;
        *next_revision = start_revision;
        self.renew(lease).await?;
        let create =
            pb::WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let create = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut responses =
            self.upstream.stream(&Caller::default(), methods::WATCH, &encode(&create)).await?;
        while let Some(response) = responses.try_next().await? {
            let response: pb::WatchResponse = decode(response)?;
            if response.canceled {
                break;
            }
            for event in response.events {
                self.handle_change(lease, event.kv.unwrap_or_default()).await?;
            }
        }
        Err(ended_early())
    }

    async fn renew(&self, id: i64) -> Result<(), Status> {
        let sent = Instant::now();
        let renewed: pb::LeaseKeepAliveResponse =
            self.call(methods::LEASE_KEEP_ALIVE, pb::LeaseKeepAliveRequest { id }).await?;
        if renewed.ttl <= 0 {
            return Err(Status::not_found("the lease has expired"));
        }
        self.keys.lock().renew(id, sent, TTL);
        Ok(())
    }

    /// Forgets a key whose record is revoked, deleted or another's. Only then may the record go.
    async fn handle_change(&self, lease: i64, record: KeyValue) -> Result<(), Status> {
        let is_own = record.lease == lease;
        if is_own && record.value != REVOKE {
            return Ok(());
        }
        let mut key = record.key.clone();
        self.records.strip(&mut key);
        self.keys.lock().release(&key, Instant::now());
        if !is_own {
            return Ok(());
        }
        let range = KeyRange { key: record.key.clone(), end: Bytes::new() };
        let delete = pb::DeleteRangeRequest { key: record.key, ..Default::default() };
        let txn = pb::TxnRequest {
            compare: vec![created_at(range, record.create_revision)],
            success: vec![wrap(Request::RequestDeleteRange(delete))],
            failure: Vec::new(),
        };
        self.call(methods::TXN, txn).await
    }

    async fn call<R: Message + Default>(
        &self,
        path: &str,
        request: impl Message,
    ) -> Result<R, Status> {
        decode(self.upstream.call(&Caller::default(), path, &encode(&request)).await?)
    }
}

/// Creates the record if it may. In either case it reads the key, and then the record.
fn acquisition(key: Bytes, record: Bytes, lease: i64) -> pb::TxnRequest {
    let reads = [key.clone(), record.clone()]
        .map(|key| wrap(Request::RequestRange(pb::RangeRequest { key, ..Default::default() })));
    let has_no_owner = created_at(KeyRange { key: record.clone(), end: Bytes::new() }, 0);
    let has_no_lease = pb::Compare {
        key,
        target: CompareTarget::Lease.into(),
        target_union: Some(TargetUnion::Lease(0)),
        ..Default::default()
    };
    let put =
        wrap(Request::RequestPut(pb::PutRequest { key: record, lease, ..Default::default() }));
    pb::TxnRequest {
        compare: vec![has_no_owner, has_no_lease],
        success: [put].into_iter().chain(reads.clone()).collect(),
        failure: reads.into(),
    }
}
