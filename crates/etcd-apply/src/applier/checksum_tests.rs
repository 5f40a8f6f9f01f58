//! The running checksum covers keys, leases and users, and is the same in every release.

use etcd_proto::authpb::User;
use etcd_proto::etcdserverpb::{
    AuthUserAddRequest, InternalRaftRequest, LeaseGrantRequest, TxnRequest,
};
use etcd_storage::{Batch, Table};
use prost::Message as _;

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
    assert_eq!((&checksum[25..], state), (&0x2_c81d_5c18_u64.to_be_bytes()[..], 2_524_871_993));
}

/// Each member of etcd 3.4 salts a password itself, and counts the revision of authentication itself.
#[test]
fn what_healthy_members_of_etcd_store_differently_does_not_count() {
    let harness = &mut Harness::new();
    let hashes = [("salted", 3_u64), ("peppered", 4)].map(|(password, revision)| {
        harness.clear();
        let user = User { name: "app".into(), password: password.into(), ..User::default() };
        let (mut batch, views) = (Batch::new(), &harness.views);
        let start = batch.position();
        batch.put(Table::AuthUsers, b"app", &user.encode_to_vec());
        batch.put(Table::Auth, b"authRevision", &revision.to_be_bytes());
        let of_changes = outcome::of_changes(&batch, start);
        views.storage.commit(batch).expect("a commit");
        (of_changes, outcome::of_state(&views.mvcc, &views.storage).expect("a hash"))
    });
    assert_eq!(hashes[0], hashes[1]);
}
