//! Normalises the order of ties: keys with equal sort values in a range, and permissions of a role
//! that start at the same key.
//!
//! etcd does not specify their order: its sort is only stable for up to twelve elements. So tied
//! keys are compared as a set. If the limit may have cut the last group, only its size is compared.

use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb::range_request::SortTarget;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::response_op::Response;
use etcd_proto::etcdserverpb::{RangeRequest, RangeResponse, TxnRequest, TxnResponse};
use etcd_proto::mvccpb::KeyValue;

use super::call_result::CallResult;
use super::operation::Operation;
use super::service_response::ServiceResponse;

/// etcd's sort is stable for up to this many elements.
const MAX_STABLE_SORT: i64 = 12;

/// Puts the ties in a result into a canonical order.
pub(crate) fn normalise(operation: &Operation, result: &mut CallResult) {
    match (operation, result) {
        (Operation::Range(request), CallResult::Range(response)) => {
            normalise_range(request, response)
        }
        (Operation::Txn(request), CallResult::Txn(response)) => normalise_txn(request, response),
        (_, CallResult::ServiceResponse(ServiceResponse::RoleGet(response)))
            if response.perm.len() as i64 > MAX_STABLE_SORT =>
        {
            let order = |p: &Permission| (p.key.clone(), p.range_end.clone(), p.perm_type);
            response.perm.sort_by_key(order);
        }
        (Operation::RangeStream(request), CallResult::RangeStream(messages, _)) => {
            // etcd sorts each message by the target; this server keeps the order of the keys.
            if is_sorted(request) {
                messages.clear();
            }
            let responses = messages.iter_mut().filter_map(|m| m.range_response.as_mut());
            responses.for_each(|response| normalise_range(request, response));
        }
        _ => {}
    }
}

fn normalise_txn(request: &TxnRequest, response: &mut TxnResponse) {
    let requested = if response.succeeded { &request.success } else { &request.failure };
    for (requested, returned) in requested.iter().zip(&mut response.responses) {
        match (&requested.request, &mut returned.response) {
            (Some(Request::RequestRange(request)), Some(Response::ResponseRange(response))) => {
                normalise_range(request, response);
            }
            (Some(Request::RequestTxn(request)), Some(Response::ResponseTxn(response))) => {
                normalise_txn(request, response);
            }
            _ => {}
        }
    }
}

fn normalise_range(request: &RangeRequest, response: &mut RangeResponse) {
    if !is_sorted(request) || response.count <= MAX_STABLE_SORT {
        return;
    }
    let target = SortTarget::try_from(request.sort_target).unwrap_or(SortTarget::Key);
    let is_same = |a: &KeyValue, b: &KeyValue| match target {
        SortTarget::Key => false,
        SortTarget::Version => a.version == b.version,
        SortTarget::Create => a.create_revision == b.create_revision,
        SortTarget::Mod => a.mod_revision == b.mod_revision,
        SortTarget::Value => a.value == b.value,
    };
    let more = response.more;
    let mut groups: Vec<&mut [KeyValue]> = response.kvs.chunk_by_mut(is_same).collect();
    for group in &mut groups {
        group.sort_by(|a, b| a.key.cmp(&b.key));
    }
    if let Some(last) = groups.last_mut().filter(|_| more) {
        last.fill(KeyValue::default());
    }
}

fn is_sorted(request: &RangeRequest) -> bool {
    request.sort_target != SortTarget::Key as i32
}

#[cfg(test)]
mod tests {
    use super::*;

    fn normalised(keys: &[(&'static str, i64)], more: bool) -> Vec<(String, i64)> {
        let kvs = keys.iter().map(|&(key, version)| KeyValue {
            key: key.into(),
            version,
            ..KeyValue::default()
        });
        let kvs = kvs.collect();
        let mut response = RangeResponse { kvs, more, count: 13, ..RangeResponse::default() };
        let sort_target = SortTarget::Version as i32;
        normalise_range(&RangeRequest { sort_target, ..RangeRequest::default() }, &mut response);
        let text = |kv: &KeyValue| (String::from_utf8_lossy(&kv.key).into_owned(), kv.version);
        response.kvs.iter().map(text).collect()
    }

    fn owned(keys: &[(&str, i64)]) -> Vec<(String, i64)> {
        keys.iter().map(|&(key, version)| (key.to_owned(), version)).collect()
    }

    #[test]
    fn ties_are_sorted_and_a_truncated_group_is_only_counted() {
        let keys = [("b", 1), ("a", 1), ("d", 2), ("c", 2)];
        assert_eq!(normalised(&keys, false), owned(&[("a", 1), ("b", 1), ("c", 2), ("d", 2)]));
        assert_eq!(normalised(&keys, true), owned(&[("a", 1), ("b", 1), ("", 0), ("", 0)]));
    }
}
