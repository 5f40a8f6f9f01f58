//! Tests of the owners of leases, and of their limit.

use etcd_auth::Refusal as Denial;
use etcd_proto::authpb::Permission;
use etcd_proto::authpb::permission::Type;
use etcd_proto::etcdserverpb::*;
use etcd_storage::{Batch, Table};

use super::auth_tests::{add_user, command};
use crate::Refusal;
use crate::harness::{Harness, put_request};

const DENIED: Result<(), Refusal> = Err(Refusal::Auth(Denial::PermissionDenied));

/// Each user may write the keys that start with its initial, and all may write those that start with `s`. The users
/// ann and bob are tenants, and eve was added by hand.
fn member() -> Harness {
    let mut harness = Harness::new();
    for (user, role, key, range_end) in [
        ("root", "root", "r", "s"),
        ("ann", "etcdctl-tenant/ann", "a", "b"),
        ("bob", "etcdctl-setup/bob", "b", "c"),
        ("eve", "eve", "e", "f"),
    ] {
        harness.expect(add_user(user));
        harness.expect(command!(auth_role_add: AuthRoleAddRequest { name: role.into() }));
        for (key, range_end) in [(key, range_end), ("s", "t")] {
            let perm_type = Type::Readwrite as i32;
            let perm = Some(Permission { perm_type, key: key.into(), range_end: range_end.into() });
            let request = AuthRoleGrantPermissionRequest { name: role.into(), perm };
            harness.expect(command!(auth_role_grant_permission: request));
        }
        let request = AuthUserGrantRoleRequest { user: user.into(), role: role.into() };
        harness.expect(command!(auth_user_grant_role: request));
    }
    harness.expect(command!(auth_enable: AuthEnableRequest {}));
    harness
}

fn upgraded_member() -> Harness {
    let mut harness = member();
    harness.upgrade_rules();
    harness
}

impl Harness {
    fn grant_as(&mut self, user: &str, id: i64) -> Result<(), Refusal> {
        self.apply_as(user, command!(lease_grant: LeaseGrantRequest { id, ttl: 60 })).map(drop)
    }

    fn revoke_as(&mut self, user: &str, id: i64) -> Result<(), Refusal> {
        self.apply_as(user, command!(lease_revoke: LeaseRevokeRequest { id })).map(drop)
    }

    fn attach_as(&mut self, user: &str, key: &'static str, lease: i64) -> Result<(), Refusal> {
        self.apply_as(user, command!(put: PutRequest { lease, ..put_request(key, "") })).map(drop)
    }

    fn renew_as(&self, user: &str, id: i64) -> Result<(), Refusal> {
        self.views.check_renewal(&self.identity(user), id)
    }

    fn list_as(&self, user: &str) -> Result<Vec<i64>, Refusal> {
        self.views.list_leases(&self.identity(user))
    }

    fn limit_leases(&mut self, user: &str, max_leases: u64) {
        let user =
            UserLimit { name: user.into(), max_leases: Some(max_leases), ..Default::default() };
        self.limit(TenantLimitRequest { users: vec![user], ..Default::default() });
    }
}

#[test]
fn a_lease_without_keys_is_only_for_its_owner_and_root() {
    let mut harness = upgraded_member();
    harness.grant_as("ann", 1).unwrap();
    let checkpoints = vec![LeaseCheckpoint { id: 1, remaining_ttl: 5 }];
    harness.expect(command!(lease_checkpoint: LeaseCheckpointRequest { checkpoints }));
    harness.reopen();
    for other in ["bob", "eve"] {
        assert_eq!(harness.revoke_as(other, 1), DENIED);
        assert_eq!(harness.attach_as(other, "shared", 1), DENIED);
        assert_eq!(harness.renew_as(other, 1), DENIED);
        assert_eq!(harness.list_as(other), Ok(vec![]));
    }
    for user in ["ann", "root"] {
        assert_eq!(harness.renew_as(user, 1), Ok(()));
        assert_eq!(harness.list_as(user), Ok(vec![1]));
    }
    harness.attach_as("ann", "shared", 1).unwrap();
    assert_eq!(harness.renew_as("bob", 1), Ok(()), "with keys it is as in etcd");
    harness.expect(command!(put: put_request("shared", "without a lease")));
    assert_eq!(harness.renew_as("bob", 1), DENIED);
    harness.revoke_as("root", 1).unwrap();
    harness.grant_as("eve", 1).unwrap();
    assert_eq!(harness.revoke_as("bob", 1), Ok(()), "the id has no owner any more");
}

#[test]
fn only_tenants_own_leases_and_only_those_that_they_grant_after_the_upgrade() {
    let mut harness = member();
    harness.grant_as("ann", 1).unwrap();
    harness.upgrade_rules();
    harness.limit_leases("root", 1);
    for (user, id) in [("root", 2), ("eve", 3), ("ann", 4), ("bob", 5)] {
        harness.grant_as(user, id).unwrap();
    }
    harness.limit_leases("eve", 0);
    harness.grant_as("eve", 6).unwrap();
    let owners = (1..=6).map(|id| harness.views.lessor.owner(id).unwrap_or_default());
    assert_eq!(Vec::from_iter(owners).join(","), ",,,ann,bob,eve");
    harness.expect(command!(auth_disable: AuthDisableRequest {}));
    assert_eq!(harness.revoke_as("", 4), Ok(()));
}

#[test]
fn the_owner_keeps_using_a_lease_while_it_may_write_one_of_its_keys() {
    let mut harness = upgraded_member();
    harness.grant_as("ann", 1).unwrap();
    harness.attach_as("ann", "shared", 1).unwrap();
    harness.attach_as("bob", "bob's", 1).unwrap();
    assert_eq!(harness.renew_as("ann", 1), Ok(()));
    assert_eq!(harness.attach_as("ann", "shared too", 1), Ok(()));
    assert_eq!(harness.renew_as("eve", 1), DENIED);
    assert_eq!(harness.revoke_as("ann", 1), DENIED, "it would delete a key of bob");
    let shared = DeleteRangeRequest { key: "s".into(), range_end: "t".into(), prev_kv: false };
    harness.expect(command!(delete_range: shared));
    assert_eq!(harness.renew_as("ann", 1), DENIED);
    assert_eq!(harness.attach_as("ann", "ann's", 1), DENIED);
    assert_eq!(harness.list_as("ann"), Ok(vec![1]));
}

#[test]
fn a_lease_of_another_user_denies_the_whole_list_only_to_those_who_are_no_tenants() {
    let mut harness = member();
    for (user, id) in [("ann", 1), ("bob", 2)] {
        harness.grant_as(user, id).unwrap();
        harness.attach_as(user, user, id).unwrap();
    }
    assert_eq!(harness.list_as("ann").map(drop), DENIED);
    harness.upgrade_rules();
    assert_eq!(harness.list_as("ann"), Ok(vec![1]));
    assert_eq!(harness.list_as("eve").map(drop), DENIED);
}

#[test]
fn a_tenant_owns_at_most_its_max_leases() {
    let mut harness = upgraded_member();
    let store = harness.views.auth.store();
    assert_eq!(harness.views.tenants().max_leases(&store, "ann"), Some(100_000));
    harness.limit_leases("ann", 2);
    for id in [1, 2] {
        harness.grant_as("ann", id).unwrap();
    }
    harness.reopen();
    let refusal = Refusal::TooManyLeases(r#"user "ann" has max-leases 2"#.into());
    assert_eq!(harness.grant_as("ann", 3), Err(refusal));
    harness.expect(command!(lease_expire: LeaseExpireRequest { id: 1, term: 2 }));
    assert_eq!(harness.grant_as("ann", 2), Err(Refusal::LeaseExists));
    assert_eq!(harness.grant_as("ann", 3), Ok(()));
    harness.limit_leases("ann", 0);
    assert_eq!(harness.grant_as("ann", 4), Ok(()));
}

/// An etcd keeps the limits of a snapshot, and its members may have applied different parts of its log at a migration.
#[test]
fn the_log_of_a_migrated_etcd_is_applied_as_etcd_has_applied_it() {
    let mut harness = upgraded_member();
    let prefixes = vec![PrefixLimit { prefix: "b".into(), max_bytes: 1, ..Default::default() }];
    harness.limit(TenantLimitRequest { prefixes, ..Default::default() });
    harness.grant_as("ann", 1).unwrap();
    let auth_revision = harness.views.auth.store().revision();
    let header =
        Some(RequestHeader { username: "bob".into(), auth_revision, id: 77, ..Default::default() });
    for command in [
        command!(lease_grant: LeaseGrantRequest { id: 2, ttl: 60 }),
        command!(put: PutRequest { lease: 1, ..put_request("bob's", "") }),
    ] {
        harness.apply(InternalRaftRequest { header: header.clone(), ..command }).unwrap();
    }
    assert_eq!(harness.views.lessor.owner(2), None);
}

#[test]
fn the_leases_of_a_deleted_user_lose_their_owner() {
    let mut harness = upgraded_member();
    assert_eq!([harness.grant_as("ann", 1), harness.grant_as("bob", 2)], [Ok(()), Ok(())]);
    let delete = command!(auth_user_delete: AuthUserDeleteRequest { name: "ann".into() });
    harness.apply_as("root", delete).expect("deleted");
    for _ in 0..2 {
        assert_eq!([1, 2].map(|id| harness.views.lessor.owner(id)), [None, Some("bob".into())]);
        harness.reopen();
    }
}

#[test]
fn after_a_restore_by_release_0_2_0_a_member_stores_what_that_release_does() {
    for dropped in [Table::Meta, Table::Cluster] {
        let mut harness = upgraded_member();
        harness.limit_leases("ann", 1);
        harness.grant_as("ann", 1).expect("her first lease");
        let mut batch = Batch::new();
        batch.delete(dropped, crate::RULES_KEY);
        harness.storage.commit(batch).expect("the storage works");
        harness.reopen();
        assert!(!harness.views.tenants().is_upgraded());
        harness.grant_as("ann", 2).expect("no limit");
        harness.limit(TenantLimitRequest::default());
        let record = harness.storage.get(Table::Cluster, crate::LIMITS_KEY).expect("a read");
        assert_eq!(&record.expect("a record")[..], b"\x08\x01");
        let checkpoints = vec![LeaseCheckpoint { id: 1, remaining_ttl: 5 }];
        harness.expect(command!(lease_checkpoint: LeaseCheckpointRequest { checkpoints }));
        harness.reopen();
        assert_eq!(harness.views.lessor.owner(1), None);
    }
}
