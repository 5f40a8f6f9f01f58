//! `--experimental-leasing-prefix`: the writer's part of the leasing protocol of etcd's client.
//!
//! A client that has created the key `prefix + key` owns `key`, and serves linearizable reads of it
//! from its memory. It gives up when that key gets the value `REVOKE`.

use std::time::Duration;

use etcd_namespace::Namespace;
use etcd_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::response_op::Response;
use etcd_proto::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use etcd_proto::mvccpb::KeyValue;
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::grpc::caller::Caller;
use crate::grpc::codec::{decode, encode};
use crate::grpc::key_range::KeyRange;
use crate::grpc::methods;
use crate::grpc::upstream::{Upstream, ended_early};

pub(crate) const REVOKE: &str = "REVOKE";
/// Longer than the lease of an owner that has died, which is a minute.
const MAX_WAIT: Duration = Duration::from_secs(90);
/// The pauses between attempts. An owner that has given up may take the key again after two seconds.
const MIN_BACKOFF: Duration = Duration::from_millis(5);
const MAX_BACKOFF: Duration = Duration::from_millis(500);

/// Executes an operation at a moment when none of the keys that it may write has an owner.
pub(crate) async fn write(
    upstream: &Upstream,
    caller: &Caller,
    owners: &Namespace,
    written: &[KeyRange],
    operation: Request,
) -> Result<Response, Status> {
    let mut guarded = TxnRequest { success: vec![wrap(operation)], ..TxnRequest::default() };
    for mut range in written.iter().cloned() {
        owners.prefix_range(&mut range.key, &mut range.end);
        guarded.compare.push(created_at(range.clone(), 0));
        let read = RangeRequest { key: range.key, range_end: range.end, ..RangeRequest::default() };
        guarded.failure.push(wrap(Request::RequestRange(read)));
    }
    let (guarded, started, mut backoff) = (encode(&guarded), Instant::now(), MIN_BACKOFF);
    while started.elapsed() < MAX_WAIT {
        let txn: TxnResponse = decode(upstream.call(caller, methods::TXN, &guarded).await?)?;
        if txn.succeeded {
            return only_response(txn).ok_or_else(ended_early);
        }
        for operation in txn.responses {
            let Some(Response::ResponseRange(range)) = operation.response else { continue };
            for owner in range.kvs {
                if owner.value != REVOKE {
                    upstream.call(caller, methods::TXN, &encode(&revocation(owner))).await?;
                }
            }
        }
        sleep(backoff).await;
        backoff = (backoff * 2).min(MAX_BACKOFF);
    }
    Err(Status::unavailable("grpc-proxy: the owner of a leased key does not give it up"))
}

fn revocation(KeyValue { key, create_revision, .. }: KeyValue) -> TxnRequest {
    let compare = vec![created_at(KeyRange { key: key.clone(), end: "".into() }, create_revision)];
    let put = PutRequest { key, value: REVOKE.into(), ignore_lease: true, ..PutRequest::default() };
    TxnRequest { compare, success: vec![wrap(Request::RequestPut(put))], failure: Vec::new() }
}

pub(crate) fn created_at(range: KeyRange, revision: i64) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Create.into(),
        key: range.key,
        range_end: range.end,
        target_union: Some(TargetUnion::CreateRevision(revision)),
    }
}

pub(crate) fn wrap(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

/// The response to a txn's only operation, with the txn's header.
fn only_response(mut txn: TxnResponse) -> Option<Response> {
    let mut response = txn.responses.pop()?.response?;
    match &mut response {
        Response::ResponseRange(inner) => inner.header = txn.header,
        Response::ResponsePut(inner) => inner.header = txn.header,
        Response::ResponseDeleteRange(inner) => inner.header = txn.header,
        Response::ResponseTxn(inner) => inner.header = txn.header,
    }
    Some(response)
}
