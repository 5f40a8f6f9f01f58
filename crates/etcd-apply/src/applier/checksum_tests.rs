//! The running checksum covers keys, leases and users, and is the same in every release.

use etcd_proto::authpb::permission::Type;
use etcd_proto::authpb::{Permission, Role, User};
use etcd_proto::etcdserverpb::{
    AuthUserAddRequest, InternalRaftRequest, LeaseGrantRequest, TxnRequest,
};
use etcd_proto::leasepb::Lease;
use etcd_storage::{Batch, Table};
use prost::Message as _;

use crate::harness::{Harness, delete, put};
use crate::outcome;

/// The stored checksum after some commands, and the hash of the state.
fn after(harness: &mut Harness, value: &'static str, id: i64, user: &str) -> (Vec<u8>, u32) {
    harness.clear();
    let lease_grant = Some(LeaseGrantRequest { id, ttl: 60 });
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
    let (checksum, state) = after(harness, "a", 7, "root");
    for (value, lease, user) in [("b", 7, "root"), ("a", 8, "root"), ("a", 7, "toor")] {
        let other = after(harness, value, lease, user);
        assert!(other.0 != checksum && other.1 != state, "{value} {lease} {user}");
    }
    // If this changes, members of two releases would take each other for corrupt: see the module `outcome`.
    assert_eq!(
        (&checksum[25..], state),
        (&0x0772_3d34_d06c_73b5_u64.to_be_bytes()[..], 951_450_439)
    );
}

#[test]
fn a_grant_and_a_revocation_have_different_hashes() {
    let hashes = [Some(Lease { id: 7, ..Lease::default() }), None].map(|lease| {
        let mut batch = Batch::new();
        let start = batch.position();
        match lease {
            Some(lease) => batch.put(Table::Lease, b"7", &lease.encode_to_vec()),
            None => batch.delete(Table::Lease, b"7"),
        }
        outcome::of_changes(&batch, start)
    });
    assert_ne!(hashes[0], hashes[1]);
}

/// Each member of etcd raises a TTL to its own minimum. In 3.4 it also salts a password, and counts the revision of
/// authentication, by itself.
#[test]
fn what_healthy_members_of_etcd_store_differently_does_not_count() {
    let harness = &mut Harness::new();
    let hashes = [("salted", 3_u64, 5), ("peppered", 4, 8)].map(|(password, revision, ttl)| {
        harness.clear();
        let user = User { name: "app".into(), password: password.into(), ..User::default() };
        let (mut batch, views) = (Batch::new(), &harness.views);
        let start = batch.position();
        batch.put(Table::AuthUsers, b"app", &user.encode_to_vec());
        batch.put(Table::Lease, b"7", &Lease { id: 7, ttl, ..Lease::default() }.encode_to_vec());
        batch.put(Table::Auth, b"authRevision", &revision.to_be_bytes());
        let of_changes = outcome::of_changes(&batch, start);
        views.storage.commit(batch).expect("a commit");
        (of_changes, outcome::of_state(&views.mvcc, &views.storage).expect("a hash"))
    });
    assert_eq!(hashes[0], hashes[1]);
}

#[test]
fn a_role_counts_by_its_ranges_and_their_rights() {
    let hash = |permissions: &[(Type, &'static str, &'static str)]| {
        let permission = |&(kind, key, range_end): &(Type, &'static str, &'static str)| {
            Permission { perm_type: kind as i32, key: key.into(), range_end: range_end.into() }
        };
        let key_permission = permissions.iter().map(permission).collect();
        let role = Role { name: "app".into(), key_permission };
        let mut batch = Batch::new();
        let start = batch.position();
        batch.put(Table::AuthRoles, b"app", &role.encode_to_vec());
        outcome::of_changes(&batch, start)
    };
    let key = (Type::Read, "a", "");
    let range = |kind| (kind, "a", "b");
    let expected = hash(&[key, range(Type::Readwrite)]);
    assert_eq!(hash(&[range(Type::Readwrite), key]), expected);
    assert_eq!(hash(&[range(Type::Write), key, range(Type::Read), key]), expected);
    for other in [range(Type::Read), range(Type::Write), (Type::Readwrite, "ab", ""), key] {
        assert_ne!(hash(&[key, other]), expected, "{other:?}");
    }
}
