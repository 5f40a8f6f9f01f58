//! Tests of the quotas of prefixes, and of the count of their history.

use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::*;

use super::auth_tests::command;
use crate::Refusal;
use crate::harness::{Harness, operation};

const LEASE: i64 = 7;

fn quota(prefix: &str, max_keys: i64, max_bytes: i64) -> TenantLimitRequest {
    let limit =
        PrefixLimit { prefix: prefix.to_owned().into(), max_keys, max_bytes, ..Default::default() };
    TenantLimitRequest { prefixes: vec![limit], ..Default::default() }
}

/// A put whose key and value have `bytes` together.
fn put(key: &str, bytes: usize, lease: i64) -> PutRequest {
    let value = vec![0; bytes - key.len()].into();
    PutRequest { key: key.to_owned().into(), value, lease, ..Default::default() }
}

fn member(limit: TenantLimitRequest) -> Harness {
    let mut harness = Harness::new();
    harness.expect(command!(lease_grant: LeaseGrantRequest { id: LEASE, ttl: 60 }));
    harness.limit(limit);
    harness
}

impl Harness {
    /// Whether the quotas accept a txn of these puts.
    fn accepts(&mut self, puts: impl IntoIterator<Item = PutRequest>) -> bool {
        let success = puts.into_iter().map(|put| operation(Request::RequestPut(put))).collect();
        match self.txn(TxnRequest { success, ..Default::default() }) {
            Ok(_) => true,
            Err(Refusal::PrefixQuota(_)) => false,
            Err(other) => panic!("{other}"),
        }
    }

    fn histories(&self) -> Vec<i64> {
        self.views.tenants().usage().iter().map(|(_, used)| used.history_bytes).collect()
    }
}

#[test]
fn new_keys_with_a_lease_exceed_max_keys_by_a_twentieth_or_by_ten() {
    for (max_keys, reserve) in [(1, 10), (400, 20)] {
        let mut harness = member(quota("a", max_keys, 0));
        let keys = |start: &'static str, count: i64, lease: i64| {
            (0..count).map(move |number| put(&format!("{start}{number}"), 9, lease))
        };
        assert!(harness.accepts(keys("a", max_keys, 0)));
        assert!(!harness.accepts(keys("al", 1, LEASE)), "the rules of 0.2.0");
        harness.upgrade_rules();
        assert!(!harness.accepts(keys("al", 1, LEASE).chain(keys("ap", 1, 0))));
        assert!(!harness.accepts(keys("al", reserve + 1, LEASE)));
        assert!(harness.accepts(keys("al", reserve, LEASE).chain(keys("a", 1, 0))));
        assert!(!harness.accepts(keys("am", 1, LEASE)));
    }
}

#[test]
fn new_keys_with_a_lease_exceed_max_bytes_by_a_twentieth_and_updates_by_a_tenth() {
    let mut harness = member(quota("a", 0, 10_000));
    assert!(harness.accepts([put("a", 10_000, 0)]));
    assert!(!harness.accepts([put("a", 10_001, 0)]), "the rules of 0.2.0");
    harness.upgrade_rules();
    assert!(!harness.accepts([put("a1", 2, 0)]));
    assert!(!harness.accepts([put("a1", 501, LEASE)]));
    assert!(!harness.accepts([put("a", 10_001, 0), put("a1", 500, LEASE)]));
    assert!(harness.accepts([put("a1", 500, LEASE)]));
    assert!(!harness.accepts([put("a", 10_501, 0)]));
    assert!(harness.accepts([put("a", 10_500, 0), put("outside", 9, 0)]));
    harness.limit(quota("a", i64::MAX, i64::MAX));
    assert!(harness.accepts([put("a", 20_000, 0), put("a2", 9, LEASE)]));
}

#[test]
fn small_keys_with_a_lease_have_room_after_updates_have_used_up_theirs() {
    for (max_bytes, locks) in [(100, 10), (102_400, 20)] {
        let mut harness = member(quota("a", 0, max_bytes as i64));
        harness.upgrade_rules();
        assert!(harness.accepts([put("a", max_bytes, 0)]));
        assert!(harness.accepts([put("a", max_bytes + max_bytes / 10, 0)]));
        assert!(!harness.accepts([put("al", 257, LEASE)]));
        assert!((0..locks).all(|number| harness.accepts([put(&format!("a{number}"), 256, LEASE)])));
        assert!(!harness.accepts([put("al", 2, LEASE)]));
    }
}

#[test]
fn a_refusal_is_remembered_until_the_quota_changes() {
    let mut harness = member(quota("a", 0, 5));
    let last_refusal =
        |harness: &Harness| harness.views.tenants().usage()[0].1.last_refusal_seconds;
    harness.time_micros = 77_000_000;
    assert!(!harness.accepts([put("a", 6, 0)]));
    harness.limit(quota("b", 1, 0));
    assert_eq!(last_refusal(&harness), 77);
    harness.limit(quota("a", 0, 6));
    assert_eq!(last_refusal(&harness), 0);
}

#[test]
fn history_counts_for_the_longest_prefix_alone_whatever_changes() {
    const KEYS: [&str; 8] = ["a", "a0", "aa", "aab", "aac", "ab", "ac", "b"];
    let mut harness = member(quota("", 99, 0));
    for (prefix, max_keys) in [("aab", 99), ("a", 99), ("ab", 99), ("aa", 99), ("a", 0), ("aab", 0)]
    {
        for _ in 0..2 {
            assert!(harness.accepts(KEYS.map(|key| put(key, 20, 0))));
        }
        for (key, range_end) in [("aa", ""), ("a0", "ac")] {
            let delete =
                DeleteRangeRequest { key: key.into(), range_end: range_end.into(), prev_kv: false };
            harness.expect(command!(delete_range: delete));
        }
        harness.limit(quota(prefix, max_keys, 0));
        harness.views.tenants().recount_history();
        assert!(harness.accepts(KEYS.map(|key| put(key, 20, 0))));
        let all = DeleteRangeRequest { key: "a0".into(), range_end: "\0".into(), prev_kv: false };
        harness.expect(command!(delete_range: all));

        let usage = harness.views.tenants().usage();
        let mut expected = vec![0; usage.len()];
        for key in KEYS {
            let longest = usage.iter().rposition(|(it, _)| key.as_bytes().starts_with(&it.prefix));
            let range = etcd_mvcc::KeyRange::One(key.into());
            expected[longest.unwrap()] +=
                harness.views.mvcc.reader().superseded_bytes(&range) as i64;
        }
        assert_eq!(harness.histories(), expected, "after {prefix}");
        harness.reopen();
        assert_eq!(harness.histories(), expected, "after {prefix} and a restart");
    }
}
