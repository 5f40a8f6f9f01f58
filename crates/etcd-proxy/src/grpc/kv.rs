//! Reads and writes of keys: through the cache, and into the namespace.

mod cache;
mod leasing;
mod owned_keys;
pub(crate) mod key_owner;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Instant;

use crate::config::GrpcProxyFlags;
use bytes::Bytes;
use etcd_namespace::{Keyed as _, Namespace};
use etcd_nesting::{Malformed, count_operations, decode_txn};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::response_op::Response;
use etcd_proto::etcdserverpb::{
    CompactionResponse, RangeRequest, RangeResponse, RangeStreamResponse,
};
use futures_util::StreamExt as _;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tonic::Status;

use crate::grpc::caller::Caller;
use crate::grpc::codec::{Messages, decode, encode};
use crate::grpc::key_range::KeyRange;
use crate::grpc::kv::cache::Cache;
use crate::grpc::kv::key_owner::KeyOwner;
use crate::grpc::methods;
use crate::grpc::metrics::Metrics;
use crate::grpc::upstream::Upstream;

/// The deepest txn whose response the proxy can rewrite: prost decodes 100 nested messages, and each
/// level has two.
const MAX_REWRITTEN_LEVELS: usize = 40;
/// The compares and operations of all txns that are decoded at a time: about 50 MiB with their results.
const MAX_DECODED_OPERATIONS: usize = 128 << 10;
/// A txn with no more than these does not count.
const FEW_OPERATIONS: usize = 64;

/// The KV service. Its responses are encoded.
pub(crate) struct Kv {
    upstream: Arc<Upstream>,
    metrics: Arc<Metrics>,
    pub(crate) namespace: Namespace,
    /// Only with `--experimental-leasing-prefix`.
    pub(crate) owner: Option<KeyOwner>,
    cache: Mutex<Cache>,
    decoded_operations: Semaphore,
    /// With `--experimental-serializable-ordering`, the highest revision of any response, or zero.
    highest_revision: Option<AtomicI64>,
}

/// Removes reads from the cache when a write ends, however it ends.
pub(crate) struct Invalidation<'k>(&'k Kv, Vec<KeyRange>);

impl Drop for Invalidation<'_> {
    fn drop(&mut self) {
        self.0.change_cache(|cache| cache.invalidate(&self.1, Instant::now()));
    }
}

impl Kv {
    pub(crate) fn new(
        upstream: Arc<Upstream>,
        metrics: Arc<Metrics>,
        flags: &GrpcProxyFlags,
    ) -> Kv {
        let (namespace, leasing) = (&flags.namespace, &flags.experimental_leasing_prefix);
        Kv {
            owner: (!leasing.is_empty())
                .then(|| KeyOwner::new(upstream.clone(), namespace, leasing)),
            upstream,
            metrics,
            namespace: Namespace::new(namespace),
            cache: Mutex::default(),
            decoded_operations: Semaphore::new(MAX_DECODED_OPERATIONS),
            highest_revision: flags.experimental_serializable_ordering.then(AtomicI64::default),
        }
    }

    pub(crate) async fn range(
        &self,
        caller: &Caller,
        request: RangeRequest,
    ) -> Result<Bytes, Status> {
        if let Some(owner) = &self.owner
            && let Some(response) = owner.read(caller, &request).await
        {
            self.record_revision(&response);
            return Ok(response);
        }
        let key = (caller.clone(), RangeRequest { serializable: true, ..request.clone() });
        let highest = self.highest_revision.as_ref().map(|highest| highest.load(Ordering::Acquire));
        // The first read is linearizable, so that the order also holds across a restart.
        let is_in_order = |response: &Bytes| {
            highest.is_none_or(|highest| highest > 0 && revision(response) >= highest)
        };
        if request.serializable {
            let cached = self.cache.lock().get(&key, Instant::now());
            if let Some(response) = cached.filter(is_in_order) {
                self.metrics.cache_hits.inc();
                return Ok(response);
            }
            self.metrics.cache_misses.inc();
            let ticket = self.change_cache(|cache| cache.reserve(&key, Instant::now()));
            let response = self.read(caller, request.clone()).await?;
            if is_in_order(&response) {
                self.record_revision(&response);
                if let Some(ticket) = ticket {
                    self.cache.lock().fill(&key, ticket, &response);
                }
                return Ok(response);
            }
        }
        let response = self.read(caller, RangeRequest { serializable: false, ..request }).await?;
        self.change_cache(|cache| cache.remove(&key));
        self.record_revision(&response);
        Ok(response)
    }

    pub(crate) async fn range_stream(
        self: Arc<Self>,
        caller: &Caller,
        mut request: RangeRequest,
    ) -> Result<Messages, Status> {
        request.serializable &= self.highest_revision.is_none();
        self.namespace.prefix_range(&mut request.key, &mut request.range_end);
        let responses =
            self.upstream.stream(caller, methods::RANGE_STREAM, &encode(&request)).await?;
        if self.namespace.is_empty() && self.highest_revision.is_none() {
            return Ok(responses);
        }
        let rewritten = responses.map(move |response| {
            let mut response: RangeStreamResponse = decode(response?)?;
            if let Some(range) = &mut response.range_response {
                self.namespace.strip_all(&mut range.kvs);
                if let (Some(highest), Some(header)) = (&self.highest_revision, range.header) {
                    highest.fetch_max(header.revision, Ordering::AcqRel);
                }
            }
            Ok(encode(&response))
        });
        Ok(rewritten.boxed())
    }

    pub(crate) async fn txn(&self, caller: &Caller, mut message: Bytes) -> Result<Bytes, Status> {
        let _decoded = match count_operations(&message) {
            ..=FEW_OPERATIONS => None,
            count @ ..=MAX_DECODED_OPERATIONS => {
                self.decoded_operations.acquire_many(count as u32).await.ok()
            }
            _ => return self.forward_undecoded_txn(caller, &message).await,
        };
        let mut txn = decode_txn(message.clone()).map_err(|error| match error {
            Malformed::Wire(error) => Status::internal(error.to_string()),
            error => Status::internal(format!("failed to decode Protobuf message: {error}")),
        })?;
        if self.highest_revision.is_some() {
            // A txn is serializable if all its operations are serializable ranges.
            let txn = &mut *txn;
            for operation in txn.success.iter_mut().chain(&mut txn.failure) {
                if let Some(Request::RequestRange(range)) = &mut operation.request {
                    range.serializable = false;
                }
            }
            message = etcd_nesting::encode(&*txn);
        }
        // A client whose comparison fails reads those keys again, and must not get the old values.
        let compared = txn.compare.iter();
        let compared =
            compared.map(|it| KeyRange { key: it.key.clone(), end: it.range_end.clone() });
        let _compared = self.invalidation(compared.collect());
        if self.namespace.is_empty() && self.owner.is_none() {
            let _written = self.invalidation(KeyRange::written_by_txn(&txn));
            let response = self.upstream.call(caller, methods::TXN, &message).await?;
            self.record_revision(&response);
            return Ok(response);
        }
        if txn.levels() > MAX_REWRITTEN_LEVELS {
            return Err(Status::invalid_argument(format!(
                "grpc-proxy: txn is nested more than {MAX_REWRITTEN_LEVELS} levels deep"
            )));
        }
        self.write(caller, Request::RequestTxn(txn.into_inner())).await
    }

    /// Leaves a txn that is too large to decode to a member, unless it would have to be rewritten.
    async fn forward_undecoded_txn(&self, caller: &Caller, txn: &Bytes) -> Result<Bytes, Status> {
        if !self.namespace.is_empty() || self.owner.is_some() || self.highest_revision.is_some() {
            return Err(Status::invalid_argument(format!(
                "grpc-proxy: txn has more than {MAX_DECODED_OPERATIONS} operations"
            )));
        }
        let _written = self.invalidation(vec![KeyRange::ALL]);
        self.upstream.call(caller, methods::TXN, txn).await
    }

    /// Executes a put, a delete, or a txn that is shallow enough.
    pub(crate) async fn write(
        &self,
        caller: &Caller,
        mut request: Request,
    ) -> Result<Bytes, Status> {
        let invalidation = self.invalidation(KeyRange::written_by(&request));
        request.add_prefix(&self.namespace);
        let mut response = match (&self.owner, &invalidation.1[..]) {
            (Some(owner), written @ [_, ..]) => {
                leasing::write(&self.upstream, caller, &owner.records, written, request).await?
            }
            _ => self.execute(caller, &request).await?,
        };
        response.strip_prefix(&self.namespace);
        let response = match &response {
            Response::ResponseRange(range) => encode(range),
            Response::ResponsePut(put) => encode(put),
            Response::ResponseDeleteRange(delete) => encode(delete),
            Response::ResponseTxn(txn) => encode(txn),
        };
        self.record_revision(&response);
        Ok(response)
    }

    pub(crate) fn invalidation(&self, written: Vec<KeyRange>) -> Invalidation<'_> {
        Invalidation(self, written)
    }

    /// Reads from a member, whatever the cache has.
    pub(crate) async fn read(
        &self,
        caller: &Caller,
        mut request: RangeRequest,
    ) -> Result<Bytes, Status> {
        self.namespace.prefix_range(&mut request.key, &mut request.range_end);
        let response = self.upstream.read(caller, methods::RANGE, &encode(&request)).await?;
        if self.namespace.is_empty() {
            return Ok(response);
        }
        let mut response: RangeResponse = decode(response)?;
        self.namespace.strip_all(&mut response.kvs);
        Ok(encode(&response))
    }

    async fn execute(&self, caller: &Caller, request: &Request) -> Result<Response, Status> {
        let (path, message) = match request {
            Request::RequestRange(range) => (methods::RANGE, encode(range)),
            Request::RequestPut(put) => (methods::PUT, encode(put)),
            Request::RequestDeleteRange(delete) => (methods::DELETE_RANGE, encode(delete)),
            Request::RequestTxn(txn) => (methods::TXN, encode(txn)),
        };
        let response = self.upstream.call(caller, path, &message).await?;
        match request {
            Request::RequestRange(_) => decode(response).map(Response::ResponseRange),
            Request::RequestPut(_) => decode(response).map(Response::ResponsePut),
            Request::RequestDeleteRange(_) => decode(response).map(Response::ResponseDeleteRange),
            Request::RequestTxn(_) => decode(response).map(Response::ResponseTxn),
        }
    }

    fn record_revision(&self, response: &Bytes) {
        if let Some(highest) = &self.highest_revision {
            highest.fetch_max(revision(response), Ordering::AcqRel);
        }
    }

    fn change_cache<T>(&self, change: impl FnOnce(&mut Cache) -> T) -> T {
        let mut cache = self.cache.lock();
        let result = change(&mut cache);
        self.metrics.cache_keys.set(cache.len() as i64);
        result
    }
}

/// The revision of any response. It is decoded as the one that has nothing but a header.
fn revision(response: &Bytes) -> i64 {
    let response: CompactionResponse = decode(response.clone()).unwrap_or_default();
    response.header.unwrap_or_default().revision
}
