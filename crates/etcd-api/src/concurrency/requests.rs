//! The keys and requests of locks and elections.

use bytes::{BufMut as _, Bytes, BytesMut};
use etcd_namespace::prefix_end;
use etcd_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use etcd_proto::etcdserverpb::request_op::Request as Operation;
use etcd_proto::etcdserverpb::response_op::Response as Outcome;
use etcd_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use etcd_proto::mvccpb::KeyValue;

/// The prefix of all keys of a lock or an election.
pub(crate) fn prefix_of(name: &[u8]) -> Bytes {
    let mut prefix = BytesMut::with_capacity(name.len() + 1);
    prefix.put_slice(name);
    prefix.put_u8(b'/');
    prefix.freeze()
}

/// The key of a lease's owner: the prefix and the lease in hexadecimal, as Go writes signed
/// numbers.
pub(crate) fn key_of(prefix: &Bytes, lease: i64) -> Bytes {
    let sign = if lease < 0 { "-" } else { "" };
    let number = format!("{sign}{:x}", lease.unsigned_abs());
    Bytes::from([prefix, number.as_bytes()].concat())
}

/// Reads one key.
pub(crate) fn get(key: Bytes) -> RangeRequest {
    RangeRequest { key, ..RangeRequest::default() }
}

/// Reads the oldest key with this prefix. Its owner has the lock, or leads.
pub(crate) fn first_created(prefix: &Bytes) -> RangeRequest {
    RangeRequest {
        sort_order: SortOrder::Ascend as i32,
        sort_target: SortTarget::Create as i32,
        limit: 1,
        ..all(prefix)
    }
}

/// Reads the newest key with this prefix that was created up to a revision.
pub(crate) fn last_created(prefix: &Bytes, max_create_revision: i64) -> RangeRequest {
    RangeRequest {
        sort_order: SortOrder::Descend as i32,
        sort_target: SortTarget::Create as i32,
        limit: 1,
        max_create_revision,
        ..all(prefix)
    }
}

fn all(prefix: &Bytes) -> RangeRequest {
    let (key, range_end) = (prefix.clone(), prefix_end(prefix));
    RangeRequest { key, range_end, ..RangeRequest::default() }
}

/// Puts a key with a lease.
pub(crate) fn put(key: &Bytes, value: &Bytes, lease: i64) -> Operation {
    let (key, value) = (key.clone(), value.clone());
    Operation::RequestPut(PutRequest { key, value, lease, ..PutRequest::default() })
}

/// Puts a key with its current value and lease, which changes only its mod revision and version.
pub(crate) fn touch(key: &Bytes) -> Operation {
    Operation::RequestPut(PutRequest {
        key: key.clone(),
        ignore_value: true,
        ignore_lease: true,
        ..PutRequest::default()
    })
}

/// Deletes one key.
pub(crate) fn delete(key: &Bytes) -> Operation {
    Operation::RequestDeleteRange(DeleteRangeRequest {
        key: key.clone(),
        ..DeleteRangeRequest::default()
    })
}

/// The first key-value in the response to the range at this index of a txn's operations.
pub(crate) fn found(response: &TxnResponse, index: usize) -> Option<&KeyValue> {
    match response.responses.get(index)?.response.as_ref()? {
        Outcome::ResponseRange(range) => range.kvs.first(),
        _ => None,
    }
}

/// Runs `success` if the key has this create revision (zero: if it does not exist), else `failure`.
pub(crate) fn if_create_revision(
    key: &Bytes,
    revision: i64,
    success: Vec<Operation>,
    failure: Vec<Operation>,
) -> TxnRequest {
    let expected = (CompareTarget::Create, TargetUnion::CreateRevision(revision));
    TxnRequest { failure: list(failure), ..if_equal(key, expected, success) }
}

/// Runs `success` if the key has this mod revision.
pub(crate) fn if_mod_revision(key: &Bytes, revision: i64, success: Vec<Operation>) -> TxnRequest {
    if_equal(key, (CompareTarget::Mod, TargetUnion::ModRevision(revision)), success)
}

fn if_equal(
    key: &Bytes,
    (target, value): (CompareTarget, TargetUnion),
    success: Vec<Operation>,
) -> TxnRequest {
    let compare = Compare {
        result: CompareResult::Equal as i32,
        target: target as i32,
        key: key.clone(),
        target_union: Some(value),
        ..Compare::default()
    };
    TxnRequest { compare: vec![compare], success: list(success), failure: Vec::new() }
}

fn list(operations: Vec<Operation>) -> Vec<RequestOp> {
    operations.into_iter().map(|operation| RequestOp { request: Some(operation) }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_the_name_and_the_lease_in_hexadecimal() {
        let prefix = prefix_of(b"my/lock");
        assert_eq!((&prefix[..], &prefix_end(&prefix)[..]), (&b"my/lock/"[..], &b"my/lock0"[..]));
        assert_eq!(key_of(&prefix, 0x1234_abcd), "my/lock/1234abcd");
        assert_eq!(key_of(&prefix, -0x1f), "my/lock/-1f");
        assert_eq!(key_of(&prefix_of(b""), i64::MIN), "/-8000000000000000");
    }
}
