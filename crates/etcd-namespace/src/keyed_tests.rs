//! Tests of the translation of requests and responses.

use std::collections::BTreeSet;
use std::fmt::Debug;

use etcd_proto::mvccpb::KeyValue;
use pb::request_op::Request;
use pb::response_op::Response;
use prost::Message;
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};

use super::*;

/// Translates a request into `/a/`, and checks the bound of its growth.
fn prefixed<M: Keyed + Message + Debug>(mut request: M) -> M {
    let before = request.encoded_len();
    let bound = request.add_prefix(&Namespace::new("/a/"));
    assert!(request.encoded_len() <= before + bound, "{request:?}");
    request
}

fn stripped<M: Keyed>(mut response: M) -> M {
    response.strip_prefix(&Namespace::new("/a/"));
    response
}

fn range(key: &str, range_end: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: key.to_owned().into(),
        range_end: range_end.to_owned().into(),
        ..Default::default()
    }
}

#[test]
fn a_range_stays_inside_the_namespace() {
    for (given, expected) in [
        (range("k", ""), range("/a/k", "")),
        (range("k", "l"), range("/a/k", "/a/l")),
        (range("l", "k"), range("/a/l", "/a/k")),
        (range("\0", "\0"), range("/a/\0", "/a0")),
        (range("", "\0"), range("", "\0")),
    ] {
        assert_eq!(prefixed(given), expected);
    }
}

#[test]
fn the_gain_of_a_range_is_exact() {
    for length in 120..130 {
        let mut request = range(&"k".repeat(length), "\0");
        let before = request.encoded_len();
        let gain = request.add_prefix(&Namespace::new("/a/"));
        assert_eq!(request.encoded_len(), before + gain);
    }
}

#[test]
fn an_empty_namespace_changes_no_range() {
    let mut request = range("k", "\0");
    assert_eq!(request.add_prefix(&Namespace::new("")), 0);
    assert_eq!(request, range("k", "\0"));
}

#[test]
fn empty_names_and_the_empty_key_of_a_watch_get_the_prefix() {
    assert_eq!(prefixed(v3lockpb::LockRequest::default()).name, "/a/");
    assert_eq!(prefixed(v3electionpb::LeaderRequest::default()).name, "/a/");
    assert_eq!(prefixed(pb::WatchCreateRequest::default()).key, "/a/\0");
    assert_eq!(prefixed(v3lockpb::UnlockRequest::default()).key, "");
    assert_eq!(prefixed(pb::PutRequest::default()).key, "");
}

#[test]
fn a_leader_key_comes_back_as_it_was_sent() {
    let leader = v3electionpb::LeaderKey { name: "e".into(), key: "e/1".into(), rev: 2, lease: 1 };
    let real = prefixed(v3electionpb::ResignRequest { leader: Some(leader.clone()) }).leader;
    assert!(real.as_ref().is_some_and(|it| it.name == "/a/e" && it.key == "/a/e/1"));
    let response = v3electionpb::CampaignResponse { header: None, leader: real };
    assert_eq!(stripped(response).leader, Some(leader));
}

#[test]
fn every_level_and_branch_of_a_txn_is_translated() {
    let nested = |key: &str| {
        let operation = |request| pb::RequestOp { request: Some(request) };
        let compare = pb::Compare { key: key.to_owned().into(), ..Default::default() };
        (0..40).fold(pb::TxnRequest::default(), |inner, _| pb::TxnRequest {
            compare: vec![compare.clone()],
            success: vec![operation(Request::RequestRange(range(key, key)))],
            failure: vec![operation(Request::RequestTxn(inner))],
        })
    };
    assert_eq!(prefixed(nested("k")), nested("/a/k"));
}

#[test]
fn every_level_of_a_txn_response_loses_the_prefix_once() {
    let nested = |key: &'static str| {
        let prev_kv = Some(KeyValue { key: key.into(), ..KeyValue::default() });
        let put = Response::ResponsePut(pb::PutResponse { header: None, prev_kv });
        (0..3).fold(pb::TxnResponse::default(), |inner, _| {
            let responses = [put.clone(), Response::ResponseTxn(inner)];
            let responses = responses.map(|it| pb::ResponseOp { response: Some(it) }).into();
            pb::TxnResponse { responses, ..Default::default() }
        })
    };
    assert_eq!(stripped(nested("/a//a/k")), nested("/a/k"));
}

#[test]
fn a_lease_loses_its_foreign_keys() {
    let keys = vec!["/a/k".into(), "/a0".into()];
    assert_eq!(stripped(pb::LeaseTimeToLiveResponse { keys, ..Default::default() }).keys, ["k"]);
}

#[test]
fn a_list_of_tenants_shows_nothing_outside_the_namespace() {
    let list = |prefixes: &[&'static str], keyspace: &str| {
        let limit =
            |it: &&'static str| pb::PrefixLimit { prefix: (*it).into(), ..Default::default() };
        let used = |it: &&'static str| pb::PrefixUse { prefix: (*it).into(), ..Default::default() };
        let limits = prefixes.iter().map(limit).collect();
        pb::TenantListResponse {
            limits: Some(pb::TenantLimits { prefixes: limits, ..Default::default() }),
            prefixes: prefixes.iter().map(used).collect(),
            users: vec![pb::TenantUser { keyspace: keyspace.to_owned(), ..Default::default() }],
            ..Default::default()
        }
    };
    let mut real = list(&["/", "/a/", "/a/b/", "/b/"], "/a/");
    real.keyspaces.push(pb::Keyspace::default());
    assert_eq!(stripped(real), list(&["", "b/"], ""));
}

/// Whether a message has a field of bytes, at any depth.
fn has_bytes(message: &MessageDescriptor, seen: &mut BTreeSet<String>) -> bool {
    seen.insert(message.full_name().to_owned())
        && message.fields().any(|field| match field.kind() {
            Kind::Bytes => true,
            Kind::Message(inner) => has_bytes(&inner, seen),
            _ => false,
        })
}

/// A message that gains a key fails this test until it is translated.
#[test]
fn no_untranslated_message_has_a_key_of_its_caller() {
    let pool = DescriptorPool::decode(etcd_proto::DESCRIPTORS).unwrap();
    let mut with_bytes = BTreeSet::new();
    for message in pool.all_messages().filter(|it| it.package_name() != "raftpb") {
        let is_listed = UNTRANSLATED.iter().any(|name| name.eq_ignore_ascii_case(message.name()));
        if is_listed && has_bytes(&message, &mut BTreeSet::new()) {
            with_bytes.insert(message.name().to_owned());
        }
    }
    let expected = [
        "AuthRoleGetResponse",
        "AuthRoleGrantPermissionRequest",
        "AuthRoleRevokePermissionRequest",
        "SnapshotResponse",
        "TenantLimitRequest",
    ];
    assert_eq!(Vec::from_iter(with_bytes), expected);
}
