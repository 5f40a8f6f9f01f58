//! The running checksum covers keys, leases and users, and is the same in every release.

use etcd_proto::etcdserverpb::{
    AuthUserAddRequest, InternalRaftRequest, LeaseGrantRequest, TxnRequest,
};
use etcd_storage::Table;

use crate::harness::{Harness, delete, put};
use crate::outcome;

/// The stored checksum after some commands, and the hash of the state.
fn after(harness: &mut Harness, value: &'static str, ttl: i64, user: &str) -> (Vec<u8>, u32) {
    harness.clear();
    let lease_grant = Some(LeaseGrantRequest { id: 7, ttl });
    harness.apply(InternalRaftRequest { lease_grant, ..Default::default() }).expect("a lease");
    harness.put("gone", "soon");
    harness.reopen();
    let success = vec![put("key", value), delete("gone", "")];
    harness.txn(TxnRequest { success, ..TxnRequest::default() }).expect("a txn");
    let user = AuthUserAddRequest {
        name: user.to_owned(),
        hashed_password: "aGFzaA==".to_owned(),
        ..AuthUserAddRequest::default()
    };
    let add = InternalRaftRequest { auth_user_add: Some(user), ..Default::default() };
    harness.apply(add).expect("a user");
    let views = &harness.views;
    let row = views.storage.get(Table::Raft, b"checksum").expect("a read").expect("a checksum");
    (row.to_vec(), outcome::of_state(&views.mvcc, &views.storage).expect("a hash"))
}

#[test]
fn one_value_one_lease_or_one_user_changes_the_checksum() {
    let harness = &mut Harness::new();
    let (checksum, state) = after(harness, "a", 60, "root");
    for (value, ttl, user) in [("b", 60, "root"), ("a", 61, "root"), ("a", 60, "toor")] {
        let other = after(harness, value, ttl, user);
        assert!(other.0 != checksum && other.1 != state, "{value} {ttl} {user}");
    }
    // If this changes, members of two releases would take each other for corrupt: see the module `outcome`.
    assert_eq!((&checksum[17..], state), (&0x1_a5f2_b744_u64.to_be_bytes()[..], 367_041_595));
}
