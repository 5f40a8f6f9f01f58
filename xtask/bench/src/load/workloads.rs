//! The basic workloads: puts, guarded puts, gets and lists.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use etcd_proto::etcdserverpb::{RangeRequest, TxnRequest};
use tonic::Status;

use crate::client::kv_requests::{self, Consistency};
use crate::client::load_connection::LoadConnection;
use crate::client::protobuf_fields::{bytes, number};
use crate::client::range_counter::{RangeCounter, ResponseKind};
use crate::client::request_headers::Method;
use crate::client::streams::{Awaited, End};
use crate::load::keys::{Keys, key, value};
use crate::load::{RequestContext, Workload};

/// Puts with a fixed value size.
#[derive(Clone)]
pub(crate) struct Puts {
    pub(crate) keys: Keys,
    pub(crate) clients: u64,
    pub(crate) value_bytes: usize,
}

impl Workload for Puts {
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let key = self.keys.next(context.random, context.client, self.clients, context.number);
        let value = value(context.random, self.value_bytes);
        let bytes = key.len() + value.len();
        context.connection.unary(Method::Put, &kv_requests::put(key, value)).await?;
        Ok(bytes as u64)
    }
}

/// Updates as a Kubernetes API server makes them: guarded by the object's revision, which the
/// client knows from its last update. Each client has objects of its own.
#[derive(Clone)]
pub(crate) struct GuardedPuts {
    value_bytes: usize,
    revisions: Arc<Vec<AtomicI64>>,
}

impl GuardedPuts {
    pub(crate) fn new(clients: u64, value_bytes: usize) -> GuardedPuts {
        let revisions = (0..clients).map(|_| AtomicI64::new(0)).collect();
        GuardedPuts { value_bytes, revisions: Arc::new(revisions) }
    }
}

impl Workload for GuardedPuts {
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let revision = &self.revisions[context.client as usize];
        let value = value(context.random, self.value_bytes);
        let txn =
            kv_requests::guarded_put(key(context.client), value, revision.load(Ordering::Relaxed));
        revision.store(update(context.connection, &txn).await?, Ordering::Relaxed);
        Ok(1)
    }
}

/// Sends a guarded put and returns the object's mod revision afterwards.
pub(crate) async fn update(
    connection: &LoadConnection,
    guarded_put: &TxnRequest,
) -> Result<i64, Status> {
    revision_after(connection.unary(Method::Txn, guarded_put).await?.message())
}

/// Reads the object's mod revision from the encoded response to a guarded put.
fn revision_after(txn: &[u8]) -> Result<i64, Status> {
    // TxnResponse: header 1, succeeded 2, responses 3. ResponseHeader: revision 3.
    if number(txn, 2)? != 0 {
        return Ok(number(bytes(txn, 1)?, 3)? as i64);
    }
    // ResponseOp: response_range 1. RangeResponse: kvs 2. KeyValue: mod_revision 3.
    let pair = bytes(bytes(bytes(txn, 3)?, 1)?, 2)?;
    Ok(number(pair, 3)? as i64)
}

/// Gets of single keys.
#[derive(Clone)]
pub(crate) struct Gets {
    pub(crate) keys: Keys,
    pub(crate) clients: u64,
    pub(crate) consistency: Consistency,
}

impl Workload for Gets {
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let key = self.keys.next(context.random, context.client, self.clients, context.number);
        let pairs = range(
            context.connection,
            &kv_requests::get(&key, self.consistency),
            ResponseKind::Unary,
        )
        .await?;
        if pairs.count == 1 { Ok(pairs.bytes) } else { Err(Status::not_found("no such key")) }
    }
}

/// Unary ranges from a key to the end of the key space.
#[derive(Clone)]
pub(crate) struct Lists {
    pub(crate) keys: Keys,
    /// The maximum number of keys in a response; 0 means no limit.
    pub(crate) limit: i64,
}

impl Workload for Lists {
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let from = match self.limit {
            0 => Bytes::from_static(&[0]),
            _ => self.keys.next(context.random, context.client, 1, context.number),
        };
        let list = kv_requests::list(from, self.limit);
        Ok(range(context.connection, &list, ResponseKind::Unary).await?.bytes)
    }
}

/// Streamed ranges over the whole key space.
#[derive(Clone)]
pub(crate) struct StreamedLists;

impl Workload for StreamedLists {
    async fn send(&self, context: RequestContext<'_>) -> Result<u64, Status> {
        let request = kv_requests::list(Bytes::from_static(&[0]), 0);
        Ok(range(context.connection, &request, ResponseKind::Streamed).await?.bytes)
    }
}

/// Sends a range request and counts the keys and bytes of the response without keeping it.
pub(crate) async fn range(
    connection: &LoadConnection,
    request: &RangeRequest,
    response_kind: ResponseKind,
) -> Result<RangeCounter, Status> {
    let method = match response_kind {
        ResponseKind::Unary => Method::Range,
        ResponseKind::Streamed => Method::RangeStream,
    };
    let call = connection.call(method).await?;
    call.send(request, End::Last);
    let mut pairs = RangeCounter::new(response_kind);
    let mut part = Vec::new();
    // The response for a single key is small, so the caller is woken only once, at its end.
    let awaited = if request.range_end.is_empty() { Awaited::End } else { Awaited::Bytes };
    loop {
        let end = call.receive(&mut part, awaited).await?;
        pairs.feed(&part)?;
        if end == End::Last {
            pairs.finish()?;
            return Ok(pairs);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcd_proto::etcdserverpb::response_op::Response;
    use etcd_proto::etcdserverpb::{
        PutResponse, RangeResponse, ResponseHeader, ResponseOp, TxnResponse,
    };
    use etcd_proto::mvccpb::KeyValue;
    use prost::Message;

    #[test]
    fn a_guarded_put_reads_the_revision_from_either_branch() {
        let header = Some(ResponseHeader { revision: 300, ..ResponseHeader::default() });
        let after = |succeeded, response| {
            let responses = vec![ResponseOp { response: Some(response) }];
            let txn = TxnResponse { header, succeeded, responses };
            revision_after(&txn.encode_to_vec()).expect("a response")
        };
        assert_eq!(after(true, Response::ResponsePut(PutResponse::default())), 300);
        let pair = KeyValue { mod_revision: 200, ..KeyValue::default() };
        let found = RangeResponse { kvs: vec![pair], ..RangeResponse::default() };
        assert_eq!(after(false, Response::ResponseRange(found)), 200);
        assert_eq!(after(false, Response::ResponseRange(RangeResponse::default())), 0);
    }
}
