//! Tests of changes of users and roles, of their stored rows, and of permission checks.

#[path = "keyspace_tests.rs"]
mod keyspaces;

use etcd_proto::authpb::permission::Type;
use etcd_proto::authpb::{Permission, UserAddOptions};
use etcd_proto::etcdserverpb::{
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserGrantRoleRequest, AuthUserRevokeRoleRequest,
};
use etcd_storage::StorageOptions;
use tempfile::TempDir;

use super::*;
use crate::{Identity, Right};

/// The text "hash" in base64, as commands carry password hashes.
const HASH: &str = "aGFzaA==";

/// A store that commits each change at once.
struct Harness {
    storage: Storage,
    store: Store,
    /// Declared last, so that the storage is closed before its files are removed. Otherwise closing
    /// it takes seconds.
    _directory: TempDir,
}

impl Harness {
    fn new() -> Harness {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let storage = Storage::open(&directory.path().join("state"), StorageOptions::default())
            .expect("an empty storage");
        let store = Store::open(&storage).expect("an empty store");
        Harness { _directory: directory, storage, store }
    }

    /// A store with authentication enabled, and the users root (role root) and ann (role r).
    fn enabled() -> Harness {
        let mut harness = Harness::new();
        harness.add_user("root").expect("added");
        harness.grant_role("root", "root").expect("granted");
        harness.add_user("ann").expect("added");
        harness.change(|store, batch| store.add_role("r", batch)).expect("added");
        harness.grant_role("ann", "r").expect("granted");
        harness.change(Store::enable).expect("enabled");
        harness
    }

    fn change<T>(
        &mut self,
        change: impl FnOnce(&mut Store, &mut Batch) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let mut batch = Batch::new();
        let result = change(&mut self.store, &mut batch);
        assert!(result.is_ok() || batch.is_empty(), "a refusal leaves no trace");
        self.storage.commit(batch).expect("the storage works");
        result
    }

    fn add_user(&mut self, name: &str) -> Result<(), Refusal> {
        let hashed_password = HASH.to_owned();
        let name = name.to_owned();
        let request = AuthUserAddRequest { name, hashed_password, ..Default::default() };
        self.change(|store, batch| store.add_user(&request, batch))
    }

    fn grant_role(&mut self, user: &str, role: &str) -> Result<(), Refusal> {
        let request = AuthUserGrantRoleRequest { user: user.to_owned(), role: role.to_owned() };
        self.change(|store, batch| store.grant_role(&request, batch))
    }

    fn revoke_role(&mut self, name: &str, role: &str) -> Result<(), Refusal> {
        let request = AuthUserRevokeRoleRequest { name: name.to_owned(), role: role.to_owned() };
        self.change(|store, batch| store.revoke_role(&request, batch))
    }

    fn grant(&mut self, perm_type: Type, key: &str, range_end: &str) -> Result<(), Refusal> {
        let perm = Some(permission(perm_type, key, range_end));
        let request = AuthRoleGrantPermissionRequest { name: "r".to_owned(), perm };
        self.change(|store, batch| store.grant_permission(&request, batch))
    }

    fn revoke(&mut self, key: &str, range_end: &str) -> Result<(), Refusal> {
        let request = AuthRoleRevokePermissionRequest {
            role: "r".to_owned(),
            key: key.to_owned().into(),
            range_end: range_end.to_owned().into(),
        };
        self.change(|store, batch| store.revoke_permission(&request, batch))
    }

    fn row(&self, table: Table, key: &str) -> Vec<u8> {
        let row = self.storage.get(table, key.as_bytes()).expect("the storage works");
        row.expect("the row").to_vec()
    }

    fn check(&self, caller: &Identity, right: Right, key: &str, end: &str) -> Result<(), Refusal> {
        self.store.check_keys(caller, right, key.as_bytes(), end.as_bytes())
    }

    fn identity(&self, user: &str) -> Identity {
        self.store.identity_of(user)
    }
}

fn permission(perm_type: Type, key: &str, range_end: &str) -> Permission {
    let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
    Permission { perm_type: perm_type as i32, key, range_end }
}

#[test]
fn a_first_start_writes_the_first_revision_and_nothing_else() {
    let harness = Harness::new();
    assert_eq!(harness.row(Table::Auth, "authRevision"), [0, 0, 0, 0, 0, 0, 0, 1]);
    let enabled = harness.storage.get(Table::Auth, b"authEnabled").expect("the storage works");
    assert_eq!(enabled, None);
    assert_eq!((harness.store.is_enabled(), harness.store.revision()), (false, 1));
}

#[test]
fn the_rights_of_a_row_are_encoded_as_in_earlier_releases() {
    let mut harness = Harness::enabled();
    harness.grant(Type::Write, "a", "c").expect("granted");
    harness.grant(Type::Write, "a", "b").expect("granted");
    harness.grant(Type::Read, "a", "b").expect("added beside the earlier one");
    harness.grant(Type::Read, "k", "").expect("granted");
    let expected = b"\0\0\0\0\0\0\0\x01a\0\0\0\0\0\0\0\x01b\x01\x01\
                     \0\0\0\0\0\0\0\x01a\0\0\0\0\0\0\0\x01c\0\x01\
                     \0\0\0\0\0\0\0\x01k\0\0\0\0\0\0\0\0\x01\0";
    assert_eq!(crate::encode_rights(&harness.row(Table::AuthRoles, "r")), expected);
}

#[test]
fn rows_are_byte_for_byte_those_of_etcd() {
    let mut harness = Harness::enabled();
    assert_eq!(harness.row(Table::AuthUsers, "root"), b"\n\x04root\x12\x04hash\x1a\x04root\"\0");
    let options = Some(UserAddOptions { no_password: true });
    let name = "nopw".to_owned();
    let request = AuthUserAddRequest { name, options, ..Default::default() };
    harness.change(|store, batch| store.add_user(&request, batch)).expect("added");
    assert_eq!(harness.row(Table::AuthUsers, "nopw"), b"\n\x04nopw\"\x02\x08\x01");
    harness.grant(Type::Readwrite, "m", "n").expect("granted");
    harness.grant(Type::Read, "a", "").expect("granted");
    let row = b"\n\x01r\x12\x03\x12\x01a\x12\x08\x08\x02\x12\x01m\x1a\x01n";
    assert_eq!(harness.row(Table::AuthRoles, "r"), row);
    assert_eq!(harness.row(Table::Auth, "authEnabled"), [1]);
    harness.change(Store::disable).expect("disabled");
    assert_eq!(harness.row(Table::Auth, "authEnabled"), [0]);
}

#[test]
fn the_store_is_loaded_as_it_was_stored() {
    let mut harness = Harness::enabled();
    harness.grant(Type::Read, "a", "c").expect("granted");
    let again = Store::open(&harness.storage).expect("a readable store");
    assert_eq!((again.is_enabled(), again.revision()), (true, harness.store.revision()));
    assert_eq!(again.user_names(), ["ann", "root"]);
    assert_eq!(again.permissions_of("r"), Ok(vec![permission(Type::Read, "a", "c")]));
    assert_eq!(again.check_keys(&harness.identity("ann"), Right::Read, b"b", b""), Ok(()));
}

#[test]
fn errors_of_damaged_rows_do_not_contain_their_values() {
    for (table, key, row) in [
        (Table::Auth, "authEnabled", &b"yes"[..]),
        (Table::Auth, "authRevision", b"1"),
        (Table::AuthUsers, "u", b"\x12\xffsecret"),
        (Table::AuthUsers, "u", b"\n\x01\xff"),
        (Table::AuthRoles, "r", b"\xff"),
    ] {
        let harness = Harness::new();
        let mut batch = Batch::new();
        batch.put(table, key.as_bytes(), row);
        harness.storage.commit(batch).expect("the storage works");
        let error = Store::open(&harness.storage).expect_err("damaged");
        assert!(matches!(error, Error::Damaged { .. }), "{key}");
        assert!(!error.to_string().contains("secret"), "{error}");
    }
}

#[test]
fn every_change_but_enabling_increments_the_revision() {
    let mut harness = Harness::enabled();
    assert_eq!(harness.store.revision(), 6);
    harness.change(Store::enable).expect("enabled already");
    harness.grant_role("ann", "r").expect("granted already");
    assert_eq!(harness.add_user("ann"), Err(Refusal::UserExists));
    assert_eq!(harness.store.revision(), 6);
    harness.revoke_role("ann", "r").expect("revoked");
    harness.change(|store, batch| store.delete_role("r", batch)).expect("deleted");
    harness.change(|store, batch| store.delete_user("ann", batch)).expect("deleted");
    assert_eq!(harness.store.revision(), 9);
    for _ in 0..2 {
        harness.change(Store::disable).expect("disabled");
        assert_eq!(harness.store.revision(), 10);
    }
}

#[test]
fn enabling_needs_the_user_root_with_the_role_root() {
    let mut harness = Harness::new();
    assert_eq!(harness.change(Store::enable), Err(Refusal::RootUserMissing));
    harness.add_user("root").expect("added");
    assert_eq!(harness.change(Store::enable), Err(Refusal::RootRoleMissing));
    harness.grant_role("root", "root").expect("granted, though there is no such role");
    assert_eq!(harness.change(Store::enable), Ok(()));
}

#[test]
fn root_cannot_be_changed_while_authentication_is_enabled() {
    let mut harness = Harness::enabled();
    harness.change(|store, batch| store.add_role("root", batch)).expect("added");
    let refused = Err(Refusal::InvalidManagement);
    assert_eq!(harness.change(|store, batch| store.delete_user("root", batch)), refused);
    assert_eq!(harness.change(|store, batch| store.delete_role("root", batch)), refused);
    assert_eq!(harness.revoke_role("root", "root"), refused);
    harness.grant_role("ann", "root").expect("granted");
    harness.revoke_role("ann", "root").expect("revoked from others");
    let all = vec![permission(Type::Readwrite, "", "\0")];
    assert_eq!(harness.store.permissions_of("root"), Ok(all));
}

#[test]
fn names_are_checked_in_etcds_order() {
    let mut harness = Harness::enabled();
    assert_eq!(harness.add_user(""), Err(Refusal::UserEmpty));
    assert_eq!(harness.change(|s, b| s.add_role("", b)), Err(Refusal::RoleEmpty));
    assert_eq!(harness.change(|s, b| s.add_role("r", b)), Err(Refusal::RoleExists));
    assert_eq!(harness.change(|s, b| s.delete_user("x", b)), Err(Refusal::UserNotFound));
    assert_eq!(harness.change(|s, b| s.delete_role("x", b)), Err(Refusal::RoleNotFound));
    assert_eq!(harness.grant_role("x", "x"), Err(Refusal::UserNotFound));
    assert_eq!(harness.grant_role("ann", "x"), Err(Refusal::RoleNotFound));
    assert_eq!(harness.revoke_role("x", "r"), Err(Refusal::UserNotFound));
    assert_eq!(harness.revoke_role("root", "r"), Err(Refusal::RoleNotGranted));
    assert_eq!(harness.store.roles_of("x"), Err(Refusal::UserNotFound));
    assert_eq!(harness.store.permissions_of("root"), Err(Refusal::RoleNotFound));
    let name = "x".to_owned();
    let nothing = AuthRoleGrantPermissionRequest { name: name.clone(), perm: None };
    let refused = harness.change(|store, batch| store.grant_permission(&nothing, batch));
    assert_eq!(refused, Err(Refusal::PermissionNotGiven));
    let perm = Some(permission(Type::Read, "", ""));
    let bad = AuthRoleGrantPermissionRequest { name: name.clone(), perm };
    let refused = harness.change(|store, batch| store.grant_permission(&bad, batch));
    assert_eq!(refused, Err(Refusal::InvalidManagement));
    let good = AuthRoleGrantPermissionRequest { name, perm: Some(permission(Type::Read, "a", "")) };
    let refused = harness.change(|store, batch| store.grant_permission(&good, batch));
    assert_eq!(refused, Err(Refusal::RoleNotFound));
}

#[test]
fn a_permission_needs_a_range_that_is_not_empty() {
    let mut harness = Harness::enabled();
    for (key, end) in [("", ""), ("", "\0"), ("b", "a"), ("b", "b")] {
        assert_eq!(harness.grant(Type::Read, key, end), Err(Refusal::InvalidManagement));
    }
    assert_eq!(harness.grant(Type::Read, "b", "\0"), Ok(()));
    assert_eq!(harness.revoke("b", ""), Err(Refusal::PermissionNotGranted));
    assert_eq!(harness.revoke("b", "\0"), Ok(()));
}

#[test]
fn a_permission_is_replaced_only_if_it_is_the_first_with_its_key() {
    let mut harness = Harness::enabled();
    for (perm_type, end) in
        [(Type::Write, "d"), (Type::Read, "d"), (Type::Read, "e"), (Type::Write, "e")]
    {
        harness.grant(perm_type, "c", end).expect("granted");
    }
    let listed = [(Type::Read, "d"), (Type::Read, "e"), (Type::Write, "e")];
    let listed = listed.map(|(perm_type, end)| permission(perm_type, "c", end));
    assert_eq!(harness.store.permissions_of("r"), Ok(listed.to_vec()));
    let granted = listed.clone().map(|listed| harness.store.has_granted("r", &listed));
    assert_eq!(granted, [true, false, false]);
    let both = permission(Type::Readwrite, "c", "e");
    assert!(!harness.store.has_granted("r", &both));
    harness.grant(Type::Readwrite, "c", "e").expect("granted");
    assert!(harness.store.has_granted("r", &both));
    harness.revoke("c", "e").expect("all duplicates are revoked");
    assert_eq!(harness.store.permissions_of("r"), Ok(listed[..1].to_vec()));
}

#[test]
fn a_user_has_the_permissions_of_all_its_roles_at_once() {
    let mut harness = Harness::enabled();
    harness.grant(Type::Read, "a", "c").expect("granted");
    harness.change(|store, batch| store.add_role("s", batch)).expect("added");
    let perm = Some(permission(Type::Readwrite, "c", "e"));
    let request = AuthRoleGrantPermissionRequest { name: "s".to_owned(), perm };
    harness.change(|store, batch| store.grant_permission(&request, batch)).expect("granted");
    let denied = Err(Refusal::PermissionDenied);
    assert_eq!(harness.check(&harness.identity("ann"), Right::Read, "a", "d"), denied);
    harness.grant_role("ann", "s").expect("granted");
    assert_eq!(harness.check(&harness.identity("ann"), Right::Read, "a", "e"), Ok(()));
    assert_eq!(harness.check(&harness.identity("ann"), Right::Write, "b", "d"), denied);
    assert_eq!(harness.check(&harness.identity("ann"), Right::Write, "c", "d"), Ok(()));
    harness.revoke("a", "c").expect("revoked");
    assert_eq!(harness.check(&harness.identity("ann"), Right::Read, "a", ""), denied);
    harness.change(|store, batch| store.delete_role("s", batch)).expect("deleted");
    assert_eq!(harness.check(&harness.identity("ann"), Right::Read, "c", ""), denied);
    assert_eq!(harness.store.roles_of("ann"), Ok(vec!["r".to_owned()]));
}

#[test]
fn missing_identities_old_revisions_and_deleted_users_are_refused_in_this_order() {
    let mut harness = Harness::enabled();
    let check = |harness: &Harness, caller: &Identity| harness.check(caller, Right::Read, "a", "");
    let anonymous = Identity::anonymous();
    assert_eq!(check(&harness, &anonymous), Err(Refusal::UserEmpty));
    let old = Identity { revision: harness.store.revision() - 1, ..harness.identity("root") };
    assert_eq!(check(&harness, &old), Err(Refusal::OldRevision));
    assert_eq!(check(&harness, &harness.identity("gone")), Err(Refusal::PermissionDenied));
    assert_eq!(check(&harness, &harness.identity("")), Err(Refusal::PermissionDenied));
    assert_eq!(check(&harness, &harness.identity("root")), Ok(()));
    harness.change(Store::disable).expect("disabled");
    assert_eq!(check(&harness, &anonymous), Ok(()));
}

#[test]
fn administrators_are_accepted_with_an_old_revision() {
    let harness = Harness::enabled();
    let check =
        |user: &str| harness.store.check_admin(&Identity { revision: 1, ..harness.identity(user) });
    assert_eq!(check("root"), Ok(()));
    assert_eq!(check("ann"), Err(Refusal::PermissionDenied));
    assert_eq!(check("gone"), Err(Refusal::UserNotFound));
    assert_eq!(check(""), Err(Refusal::UserEmpty));
}

#[test]
fn users_may_read_themselves_and_their_roles() {
    let harness = Harness::enabled();
    let (ann, anonymous) = (harness.identity("ann"), Identity::anonymous());
    let denied = Err(Refusal::PermissionDenied);
    assert_eq!(harness.store.check_get_user(&ann, "ann"), Ok(()));
    assert_eq!(harness.store.check_get_user(&ann, "root"), denied);
    assert_eq!(harness.store.check_get_user(&anonymous, "ann"), Err(Refusal::UserEmpty));
    assert_eq!(harness.store.check_get_role(&ann, "r"), Ok(()));
    assert_eq!(harness.store.check_get_role(&ann, "root"), denied);
    assert_eq!(harness.store.check_get_role(&anonymous, "r"), Err(Refusal::UserEmpty));
    assert_eq!(harness.store.check_authenticated(&harness.identity("")), Ok(()));
    assert_eq!(harness.store.check_authenticated(&anonymous), Err(Refusal::UserEmpty));
}

#[test]
fn a_read_fails_if_users_or_roles_have_changed_meanwhile() {
    let mut harness = Harness::enabled();
    let ann = harness.identity("ann");
    assert_eq!(harness.store.check_unchanged(&ann), Ok(()));
    harness.add_user("bob").expect("added");
    assert_eq!(harness.store.check_unchanged(&ann), Err(Refusal::OldRevision));
    let later = Identity { revision: harness.store.revision() + 1, ..ann };
    assert_eq!(harness.store.check_unchanged(&later), Err(Refusal::OldRevision));
    assert_eq!(harness.store.check_unchanged(&Identity::anonymous()), Ok(()));
}

#[test]
fn only_users_with_a_password_can_log_in_with_one() {
    let mut harness = Harness::new();
    assert_eq!(harness.store.check_login("root"), Err(Refusal::NotEnabled));
    harness = Harness::enabled();
    assert_eq!(harness.store.check_login("x"), Err(Refusal::AuthFailed));
    assert_eq!(harness.store.check_login("ann"), Ok(()));
    assert_eq!(harness.store.password_hash("ann").expect("a user"), "hash");
    let options = Some(UserAddOptions { no_password: true });
    let name = "nopw".to_owned();
    let request = AuthUserAddRequest { name: name.clone(), options, ..Default::default() };
    harness.change(|store, batch| store.add_user(&request, batch)).expect("added");
    assert_eq!(harness.store.check_login("nopw"), Err(Refusal::NoPasswordUser));
    let hashed_password = HASH.to_owned();
    let request = AuthUserChangePasswordRequest { name, hashed_password, ..Default::default() };
    harness.change(|store, batch| store.change_password(&request, batch)).expect("accepted");
    assert_eq!(harness.store.check_login("nopw"), Err(Refusal::NoPasswordUser));
}

#[test]
fn a_changed_password_must_be_a_valid_hash_or_empty() {
    let mut harness = Harness::enabled();
    let mut change = |hashed_password: &str| {
        let request = AuthUserChangePasswordRequest {
            name: "ann".to_owned(),
            hashed_password: hashed_password.to_owned(),
            ..Default::default()
        };
        harness.change(|store, batch| store.change_password(&request, batch))?;
        Ok(harness.store.password_hash("ann").expect("a user").clone())
    };
    assert_eq!(change("aGVsbG8=").as_deref(), Ok(&b"hello"[..]));
    assert_eq!(change("!!!"), Err(Refusal::NoPasswordUser));
    assert_eq!(change("").as_deref(), Ok(&b""[..]));
}

#[test]
fn debug_output_contains_no_password_hash() {
    let harness = Harness::enabled();
    let printed = "Store { is_enabled: true, revision: 6, users: 2, roles: 1 }";
    assert_eq!(format!("{:?}", harness.store), printed);
}

#[test]
fn a_set_of_keys_is_checked_like_each_of_them_with_one_step_for_each_permitted_range() {
    let mut harness = Harness::enabled();
    harness.grant(Type::Write, "b", "d").unwrap();
    harness.grant(Type::Readwrite, "e", "").unwrap();
    harness.grant(Type::Read, "f", "").unwrap();
    harness.grant(Type::Write, "g", "\0").unwrap();
    let check = |caller: &Identity, right, keys: &[String]| {
        let mut steps = 0;
        let result = harness.store.check_set(caller, right, |from| {
            steps += 1;
            keys.iter().find(|key| key.as_bytes() >= from).cloned().map(Into::into)
        });
        let each = keys.iter().try_for_each(|key| harness.check(caller, right, key, ""));
        assert_eq!(result, each, "{caller:?} {right:?} {keys:?}");
        steps
    };
    let (all, ann) = (["a", "b", "c", "d", "e", "e\0", "f", "g", "h"], harness.identity("ann"));
    let old = Identity { revision: 1, ..ann.clone() };
    for caller in
        [&ann, &old, &harness.identity("root"), &harness.identity("x"), &Identity::anonymous()]
    {
        for subset in 0..1 << all.len() {
            let keys = all.iter().enumerate().filter(|(at, _)| subset >> at & 1 == 1);
            let keys = Vec::from_iter(keys.map(|(_, key)| (*key).to_owned()));
            check(caller, Right::Read, &keys);
            check(caller, Right::Write, &keys);
        }
    }
    let many =
        ["c", "h"].iter().flat_map(|start| (0..1000).map(move |at| format!("{start}{at:03}")));
    assert_eq!(check(&ann, Right::Write, &Vec::from_iter(many)), 2);
}

#[test]
fn streams_check_their_rights_again_only_after_a_change_that_can_take_one_away() {
    let mut harness = Harness::enabled();
    let auth = crate::Auth::new(Arc::new(harness.store.clone()));
    let mut is_revocation = |change: fn(&mut Harness) -> Result<(), Refusal>| {
        change(&mut harness).unwrap();
        let (store, before) = (Arc::new(harness.store.clone()), auth.revocations());
        auth.announce(&store);
        let announced = auth.revocations();
        auth.publish(&store);
        assert_eq!(announced != before, auth.revocations() != announced);
        announced != before
    };
    assert!(!is_revocation(|it| it.add_user("bob")));
    assert!(!is_revocation(|it| it.change(|store, batch| store.add_role("new", batch))));
    assert!(!is_revocation(|it| it.change(|store, batch| store.delete_role("new", batch))));
    assert!(!is_revocation(|it| it.grant_role("bob", "r")));
    assert!(!is_revocation(|it| it.grant(Type::Read, "x", "y")));
    assert!(!is_revocation(|it| it.grant(Type::Readwrite, "x", "y")));
    assert!(is_revocation(|it| it.grant(Type::Write, "x", "y")), "a narrowing grant");
    assert!(is_revocation(|it| it.revoke("x", "y")));
    let set_password = |it: &mut Harness| {
        let (name, hashed_password) = ("ann".to_owned(), "aGVsbG8=".to_owned());
        let request = AuthUserChangePasswordRequest { name, hashed_password, ..Default::default() };
        it.change(|store, batch| store.change_password(&request, batch))
    };
    assert!(is_revocation(set_password));
    assert!(!is_revocation(set_password), "the same hash");
    assert!(is_revocation(|it| it.revoke_role("bob", "r")));
    assert!(is_revocation(|it| it.change(|store, batch| store.delete_user("bob", batch))));
    assert!(is_revocation(|it| it.change(|store, batch| store.delete_role("r", batch))));
    assert!(is_revocation(|it| it.change(|store, batch| {
        store.disable(batch)?;
        store.enable(batch)
    })));
    let from_snapshot = |it: &mut Harness| {
        it.store = Store::open(&it.storage).unwrap();
        Ok(())
    };
    assert!(is_revocation(from_snapshot));
}
