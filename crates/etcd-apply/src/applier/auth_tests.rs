//! Tests of commands on users and roles, and of permission checks.

use bytes::Bytes;
use etcd_auth::{Identity, Refusal as Denial, Token};
use etcd_proto::authpb::Permission;
use etcd_proto::authpb::permission::Type;
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_proto::etcdserverpb::*;
use prost::Message as _;

use crate::harness::{
    Harness, ProposedBy, compare, delete, nested, operation, put, put_request, range,
};
use crate::{AuthResponse, CommandResponse, Refusal, Reply};

/// The text "hash" in base64, as commands carry password hashes.
const HASH: &str = "aGFzaA==";

macro_rules! command {
    ($field:ident: $request:expr) => {
        InternalRaftRequest { $field: Some($request), ..InternalRaftRequest::default() }
    };
}
pub(super) use command;

/// A member with the users root and ann, who may write a and b, read c to d, and both in m to n.
fn member() -> Harness {
    let mut harness = Harness::new();
    for name in ["root", "ann"] {
        harness.expect(add_user(name));
    }
    let (user, role) = ("root".to_owned(), "root".to_owned());
    harness.expect(command!(auth_user_grant_role: AuthUserGrantRoleRequest { user, role }));
    let (user, role) = ("ann".to_owned(), "r".to_owned());
    harness.expect(command!(auth_role_add: AuthRoleAddRequest { name: role.clone() }));
    harness.expect(command!(auth_user_grant_role: AuthUserGrantRoleRequest { user, role }));
    for (perm_type, key, range_end) in [
        (Type::Write, "a", ""),
        (Type::Write, "b", ""),
        (Type::Read, "c", "d"),
        (Type::Readwrite, "m", "n"),
    ] {
        harness.expect(grant(perm_type, key, range_end));
    }
    harness.expect(command!(auth_enable: AuthEnableRequest {}));
    harness
}

pub(super) fn add_user(name: &str) -> InternalRaftRequest {
    let (name, hashed_password) = (name.to_owned(), HASH.to_owned());
    command!(auth_user_add: AuthUserAddRequest { name, hashed_password, ..Default::default() })
}

fn grant(perm_type: Type, key: &'static str, range_end: &'static str) -> InternalRaftRequest {
    let (key, range_end) = (key.into(), range_end.into());
    let perm = Some(Permission { perm_type: perm_type as i32, key, range_end });
    let name = "r".to_owned();
    command!(auth_role_grant_permission: AuthRoleGrantPermissionRequest { name, perm })
}

fn authenticate(name: &str) -> InternalRaftRequest {
    let (name, simple_token) = (name.to_owned(), "abcdefghijklmnop".to_owned());
    let request = InternalAuthenticateRequest { name, simple_token, ..Default::default() };
    command!(authenticate: request)
}

fn txn(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> TxnRequest {
    TxnRequest { success, failure, ..TxnRequest::default() }
}

fn is_absent(key: &'static str) -> Compare {
    compare(key, CompareTarget::Version, CompareResult::Equal, TargetUnion::Version(0))
}

impl Harness {
    pub(super) fn identity(&self, user: &str) -> Identity {
        self.views.auth.store().identity_of(user)
    }

    fn apply_by(&mut self, caller: &Identity, mut command: InternalRaftRequest) -> Reply {
        command.header = Some(caller.clone().into());
        self.apply(command)
    }

    pub(super) fn apply_as(&mut self, user: &str, command: InternalRaftRequest) -> Reply {
        let caller = self.identity(user);
        self.apply_by(&caller, command)
    }

    /// Applies a command as root, and expects it to succeed.
    #[track_caller]
    pub(super) fn expect(&mut self, command: InternalRaftRequest) -> CommandResponse {
        self.apply_as("root", command).expect("permitted")
    }

    /// Applies a txn as ann, and returns whether it was permitted. A denied txn must change
    /// nothing.
    fn txn_is_permitted(&mut self, txn: TxnRequest) -> bool {
        let before = self.views.mvcc.revision();
        match self.apply_as("ann", command!(txn: txn)) {
            Ok(_) => true,
            Err(Refusal::Auth(Denial::PermissionDenied)) => {
                assert_eq!(self.views.mvcc.revision(), before);
                false
            }
            other => panic!("{other:?}"),
        }
    }
}

#[track_caller]
fn check(reply: Reply, denial: Denial) {
    assert_eq!(reply, Err(Refusal::Auth(denial)));
}

#[test]
fn without_authentication_every_request_is_permitted() {
    let mut harness = Harness::new();
    assert!(harness.apply(add_user("ann")).is_ok());
    assert!(harness.apply_as("nobody knows", command!(put: put_request("z", "1"))).is_ok());
    let status = harness.apply(command!(auth_status: AuthStatusRequest {}));
    let answer = AuthResponse::Status { enabled: false, revision: 2 };
    assert_eq!(status, Ok(CommandResponse::Auth(answer, 2)));
    check(harness.apply(authenticate("ann")), Denial::NotEnabled);
}

#[test]
fn a_put_needs_permissions_for_its_key_its_lease_and_the_previous_value() {
    let mut harness = member();
    assert!(harness.apply_as("ann", command!(put: put_request("a", "1"))).is_ok());
    check(
        harness.apply_as("ann", command!(put: put_request("a\0", "1"))),
        Denial::PermissionDenied,
    );
    check(harness.apply_as("ann", command!(put: put_request("c", "1"))), Denial::PermissionDenied);
    let with_prev_kv = |key| PutRequest { prev_kv: true, ..put_request(key, "1") };
    check(harness.apply_as("ann", command!(put: with_prev_kv("a"))), Denial::PermissionDenied);
    assert!(harness.apply_as("ann", command!(put: with_prev_kv("m"))).is_ok());
    check(harness.apply(command!(put: put_request("a", "1"))), Denial::UserEmpty);
    let old = Identity { revision: 1, ..harness.identity("ann") };
    check(harness.apply_by(&old, command!(put: put_request("a", "1"))), Denial::OldRevision);
    check(harness.apply_as("gone", command!(put: put_request("a", "1"))), Denial::PermissionDenied);
}

#[test]
fn revoking_a_lease_needs_permission_to_write_all_its_keys() {
    let mut harness = member();
    for id in [7, 8] {
        harness.expect(command!(lease_grant: LeaseGrantRequest { id, ttl: 100 }));
    }
    let leased = |key, lease| command!(put: PutRequest { lease, ..put_request(key, "1") });
    harness.expect(leased("m1", 7));
    harness.expect(leased("m2", 8));
    harness.expect(leased("z", 8));
    assert!(harness.apply_as("ann", leased("a", 7)).is_ok());
    check(harness.apply_as("ann", leased("a", 8)), Denial::PermissionDenied);
    let request = PutRequest { lease: 8, ..put_request("a", "1") };
    let inner = txn(vec![operation(request_op::Request::RequestPut(request))], vec![]);
    assert!(!harness.txn_is_permitted(txn(vec![], vec![nested(inner)])));
    assert_eq!(harness.apply_as("ann", leased("a", 9)), Err(Refusal::LeaseNotFound));
    let revoke = |id| command!(lease_revoke: LeaseRevokeRequest { id });
    check(harness.apply_as("ann", revoke(8)), Denial::PermissionDenied);
    assert!(harness.apply_as("ann", revoke(7)).is_ok());
    assert!(harness.apply_as("root", revoke(8)).is_ok());
    assert!(!harness.has("z") && !harness.has("a"));
}

#[test]
fn a_delete_needs_permissions_for_its_whole_range_and_the_previous_values() {
    let mut harness = member();
    let mut is_permitted = |key: &'static str, end: &'static str, prev_kv| {
        let request = DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv };
        harness.apply_as("ann", command!(delete_range: request)).is_ok()
    };
    assert!(is_permitted("m", "n", true) && is_permitted("a", "", false));
    assert!(!is_permitted("a", "", true), "prev_kv needs read permission");
    assert!(!is_permitted("m", "n\0", false) && !is_permitted("l", "n", false));
    assert!(!is_permitted("m", "\0", false) && !is_permitted("a", "b\0", false));
}

#[test]
fn a_txn_needs_permissions_for_both_branches_and_nested_txns() {
    let mut harness = member();
    assert!(harness.txn_is_permitted(txn(vec![put("a", "1")], vec![put("m", "1")])));
    for forbidden in [put("z", "1"), range("a", 0), delete("a", ""), delete("z", "")] {
        let deep = |operation| nested(txn(vec![], vec![nested(txn(vec![operation], vec![]))]));
        assert!(!harness.txn_is_permitted(txn(vec![forbidden.clone(), put("a", "1")], vec![])));
        assert!(!harness.txn_is_permitted(txn(vec![put("a", "1")], vec![forbidden.clone()])));
        assert!(!harness.txn_is_permitted(txn(vec![deep(forbidden.clone())], vec![])));
        assert!(!harness.txn_is_permitted(txn(vec![put("a", "1")], vec![deep(forbidden)])));
    }
    let with_prev_kv = PutRequest { prev_kv: true, ..put_request("a", "1") };
    let with_prev_kv = operation(request_op::Request::RequestPut(with_prev_kv));
    assert!(!harness.txn_is_permitted(txn(vec![nested(txn(vec![with_prev_kv], vec![]))], vec![])));
}

#[test]
fn a_txn_needs_permission_to_read_the_keys_that_it_compares() {
    let mut harness = member();
    let on = |compare| TxnRequest { compare: vec![compare], ..txn(vec![put("a", "1")], vec![]) };
    assert!(harness.txn_is_permitted(on(is_absent("c"))));
    assert!(!harness.txn_is_permitted(on(is_absent("a"))));
    let many = Compare { range_end: "d\0".into(), ..is_absent("c") };
    assert!(!harness.txn_is_permitted(on(many)));
    let inner = nested(on(is_absent("z")));
    assert!(!harness.txn_is_permitted(txn(vec![], vec![inner])));
}

#[test]
fn reads_are_checked_without_a_log_entry() {
    let mut harness = member();
    let ann = harness.identity("ann");
    assert_eq!(harness.views.check_range(&ann, b"c", b"d"), Ok(()));
    let denied = Err(Refusal::Auth(Denial::PermissionDenied));
    assert_eq!(harness.views.check_range(&ann, b"c", b"d\0"), denied);
    assert_eq!(harness.views.check_txn(&ann, &txn(vec![range("c", 0)], vec![])), Ok(()));
    assert_eq!(
        harness.views.check_txn(&ann, &txn(vec![range("c", 0)], vec![range("a", 0)])),
        denied
    );
    assert_eq!(harness.views.check_unchanged(&ann), Ok(()));
    harness.expect(add_user("bob"));
    let old = Err(Refusal::Auth(Denial::OldRevision));
    assert_eq!(harness.views.check_unchanged(&ann), old);
    assert_eq!(harness.views.check_range(&ann, b"c", b""), old);
}

/// Adds root's identity to a command that is applied after `changes` more changes of users and
/// roles.
fn by_root(
    harness: &Harness,
    changes: u64,
    mut command: InternalRaftRequest,
) -> InternalRaftRequest {
    let root = RequestHeader::from(harness.identity("root"));
    command.header = Some(RequestHeader { auth_revision: root.auth_revision + changes, ..root });
    command
}

/// One batch revokes a permission and then writes a key that it covered. A reader that passed its
/// first check earlier reads that key, so its second check must fail.
#[test]
fn a_revoked_permission_does_not_cover_later_writes() {
    let name = || "r".to_owned();
    let user = || "ann".to_owned();
    let (key, range_end) = (Bytes::from("c"), Bytes::from("d"));
    let revoked = AuthRoleRevokePermissionRequest { role: name(), key, range_end };
    for revocation in [
        command!(auth_role_revoke_permission: revoked),
        command!(auth_role_delete: AuthRoleDeleteRequest { role: name() }),
        command!(auth_user_revoke_role: AuthUserRevokeRoleRequest { name: user(), role: name() }),
        command!(auth_user_delete: AuthUserDeleteRequest { name: user() }),
        grant(Type::Write, "c", "d"),
    ] {
        let mut harness = member();
        let ann = harness.identity("ann");
        assert_eq!(harness.views.check_range(&ann, b"c", b""), Ok(()));
        let secret = by_root(&harness, 1, command!(put: put_request("c", "secret")));
        let batch = [by_root(&harness, 0, revocation.clone()), secret];
        let replies = harness.apply_and_inspect(&batch, |views| {
            let read = RangeRequest { key: "c".into(), ..RangeRequest::default() };
            assert_eq!(views.range(&read).expect("a range").kvs[0].value, "secret");
            let old = Err(Refusal::Auth(Denial::OldRevision));
            assert_eq!(views.check_unchanged(&ann), old, "{revocation:?}");
            assert_eq!(views.check_lease_keys(&ann, &["c".into()]), old, "{revocation:?}");
        });
        assert!(replies.iter().all(Result::is_ok), "{replies:?}");
    }
}

/// One batch enables authentication and then writes a key. The second check of an anonymous reader
/// must fail.
#[test]
fn a_read_without_identity_fails_if_authentication_was_enabled_meanwhile() {
    let mut harness = member();
    harness.expect(command!(auth_disable: AuthDisableRequest {}));
    let anonymous = Identity::anonymous();
    assert_eq!(harness.views.check_range(&anonymous, b"c", b""), Ok(()));
    assert_eq!(harness.views.check_unchanged(&anonymous), Ok(()));
    let secret = by_root(&harness, 0, command!(put: put_request("c", "secret")));
    let batch = [command!(auth_enable: AuthEnableRequest {}), secret];
    let replies = harness.apply_and_inspect(&batch, |views| {
        let empty = Err(Refusal::Auth(Denial::UserEmpty));
        assert_eq!(views.check_unchanged(&anonymous), empty);
    });
    assert!(replies.iter().all(Result::is_ok), "{replies:?}");
}

#[test]
fn only_administrators_change_and_list_users_and_roles() {
    let mut harness = member();
    let list = || command!(auth_user_list: AuthUserListRequest {});
    for command in [
        list(),
        add_user("bob"),
        grant(Type::Read, "z", ""),
        command!(auth_enable: AuthEnableRequest {}),
        command!(auth_disable: AuthDisableRequest {}),
        command!(auth_role_list: AuthRoleListRequest {}),
        command!(auth_role_add: AuthRoleAddRequest::default()),
        command!(auth_role_delete: AuthRoleDeleteRequest::default()),
        command!(auth_user_delete: AuthUserDeleteRequest::default()),
        command!(auth_user_change_password: AuthUserChangePasswordRequest::default()),
        command!(auth_user_grant_role: AuthUserGrantRoleRequest::default()),
        command!(auth_user_revoke_role: AuthUserRevokeRoleRequest::default()),
        command!(auth_role_revoke_permission: AuthRoleRevokePermissionRequest::default()),
    ] {
        let before = harness.rows();
        check(harness.apply(command.clone()), Denial::UserEmpty);
        check(harness.apply_as("ann", command.clone()), Denial::PermissionDenied);
        check(harness.apply_as("gone", command), Denial::UserNotFound);
        assert_eq!(harness.rows(), before);
    }
    let names = AuthResponse::Names(vec!["ann".to_owned(), "root".to_owned()]);
    assert_eq!(harness.expect(list()), CommandResponse::Auth(names, 1));
}

#[test]
fn alarms_are_checked_before_permissions() {
    let mut harness = member();
    let raise = |alarm: AlarmType| {
        let action = AlarmAction::Activate as i32;
        command!(alarm: AlarmRequest { action, member_id: 1, alarm: alarm as i32 })
    };
    harness.expect(raise(AlarmType::Nospace));
    assert_eq!(harness.apply(command!(put: put_request("z", "1"))), Err(Refusal::NoSpace));
    let delete = DeleteRangeRequest { key: "z".into(), ..Default::default() };
    check(harness.apply(command!(delete_range: delete.clone())), Denial::UserEmpty);
    harness.expect(raise(AlarmType::Corrupt));
    assert_eq!(harness.apply(command!(delete_range: delete)), Err(Refusal::Corrupt));
}

#[test]
fn a_token_is_valid_until_its_user_changes() {
    let mut harness = member();
    let token = |harness: &mut Harness, user: &str| match harness.apply(authenticate(user)) {
        Ok(CommandResponse::Auth(
            AuthResponse::Authenticated { token: Some(Token(token)), identity },
            _,
        )) => {
            assert_eq!(identity, harness.identity(user));
            assert_eq!(token, format!("abcdefghijklmnop.{}", harness.views.applied().index));
            token
        }
        other => panic!("{other:?}"),
    };
    let is_known =
        |harness: &Harness, token: &str| harness.views.auth.tokens().user(token).is_some();
    let (anns, roots) = (token(&mut harness, "ann"), token(&mut harness, "root"));
    harness.expect(grant(Type::Read, "z", ""));
    assert!(is_known(&harness, &anns), "other changes do not matter");
    let request = AuthUserChangePasswordRequest {
        name: "ann".to_owned(),
        hashed_password: HASH.to_owned(),
        ..Default::default()
    };
    harness.expect(command!(auth_user_change_password: request));
    assert!(!is_known(&harness, &anns) && is_known(&harness, &roots));
    let anns = token(&mut harness, "ann");
    harness.expect(command!(auth_user_delete: AuthUserDeleteRequest { name: "ann".to_owned() }));
    assert!(!is_known(&harness, &anns) && is_known(&harness, &roots));
    check(harness.apply(authenticate("ann")), Denial::AuthFailed);
    harness.expect(command!(auth_disable: AuthDisableRequest {}));
    assert!(!is_known(&harness, &roots));
}

#[test]
fn the_state_does_not_depend_on_whether_a_caller_waits() {
    let commands: Vec<InternalRaftRequest> = vec![
        add_user("root"),
        command!(auth_role_add: AuthRoleAddRequest { name: "r".to_owned() }),
        grant(Type::Read, "a", "b"),
        command!(auth_user_list: AuthUserListRequest {}),
        add_user("root"),
    ];
    let rows = [ProposedBy::Here, ProposedBy::Elsewhere].map(|proposer| {
        let mut harness = Harness::new();
        let commands: Vec<(Bytes, ProposedBy)> =
            commands.iter().map(|command| (command.encode_to_vec().into(), proposer)).collect();
        harness.apply_bytes(&commands);
        harness.rows()
    });
    assert_eq!(rows[0], rows[1]);
}

#[test]
fn permissions_survive_a_restart_and_tokens_do_not() {
    let mut harness = member();
    assert!(harness.apply(authenticate("ann")).is_ok());
    harness.reopen();
    assert_eq!(format!("{:?}", harness.views.auth.tokens()), "SimpleTokens { held: 0 }");
    assert!(harness.views.auth.is_enabled());
    assert!(harness.apply_as("ann", command!(put: put_request("a", "1"))).is_ok());
    check(harness.apply_as("ann", command!(put: put_request("z", "1"))), Denial::PermissionDenied);
}

#[test]
fn a_snapshot_invalidates_the_tokens_of_users_that_differ() {
    use etcd_raft::StateMachine as _;
    use etcd_storage::{Batch, Table};
    let mut harness = member();
    let tokens = ["ann", "root"].map(|user| match harness.apply(authenticate(user)) {
        Ok(CommandResponse::Auth(
            AuthResponse::Authenticated { token: Some(Token(token)), .. },
            _,
        )) => token,
        other => panic!("{other:?}"),
    });
    // Simulates a snapshot in which ann is deleted.
    let mut batch = Batch::new();
    batch.delete(Table::AuthUsers, b"ann");
    harness.views.storage.commit(batch).expect("the storage works");
    harness.applier.reload().expect("a readable state");
    let known = tokens.map(|token| harness.views.auth.tokens().user(&token).is_some());
    assert_eq!(known, [false, true]);
    assert_eq!(harness.views.auth.store().user_names(), ["root"]);
}
