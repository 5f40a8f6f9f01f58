//! Tests of keyspaces: their changes, their floors and leases, and the bump.

use etcd_auth::Refusal as Denial;
use etcd_auth::lease_owner;
use etcd_mvcc::KeyRange;
use etcd_namespace::Fence;
use etcd_proto::etcdserverpb::request_op::Request;
use etcd_proto::etcdserverpb::tenant_keyspace_request::Action;
use etcd_proto::etcdserverpb::*;
use etcd_raft::{Payload, Proposal, StateMachine as _};
use etcd_storage::{Batch, Table};
use etcd_watch::{Filter, Interest, Notification};
use futures_util::FutureExt as _;
use prost::Message as _;

use super::auth_tests::{add_user, command};
use crate::harness::{Harness, ProposedBy, delete, nested, operation, put, put_request, range};
use crate::{Authors, CommandResponse, Refusal};

const CHANGED: Result<(), Refusal> = Err(Refusal::Auth(Denial::KeyspaceChanged));
const CLOSED: Result<(), Refusal> = Err(Refusal::Auth(Denial::KeyspaceClosed));
const BUMPED: i64 = 1_000_000_000_000;

/// A member with root, and the users ann, bob and eve, which have no role.
fn without_rules() -> Harness {
    let mut harness = Harness::new();
    for user in ["root", "ann", "bob", "eve"] {
        harness.expect(add_user(user));
    }
    let request = AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
    harness.expect(command!(auth_user_grant_role: request));
    harness.expect(command!(auth_enable: AuthEnableRequest {}));
    harness
}

/// The user ann has the keyspace `a/`, and bob has `b/`.
fn member() -> Harness {
    let mut harness = without_rules();
    harness.upgrade_rules();
    harness.assign("ann", "", "a/").unwrap();
    harness.assign("bob", "", "b/").unwrap();
    harness
}

fn change(prefix: &str, action: Action) -> bytes::Bytes {
    let request = TenantKeyspaceRequest { prefix: prefix.to_owned(), action: Some(action) };
    CommandAdditions { keyspace_change: Some(request), ..Default::default() }.encode_to_vec().into()
}

fn close() -> Action {
    Action::Close(KeyspaceClosure::default())
}

fn leases(ids: &[i64], epoch: u64) -> Action {
    let leases = ids.iter().map(|&id| LeaseGrantRequest { id, ttl: 60 });
    Action::Grant(KeyspaceLeases { leases: leases.collect(), epoch })
}

fn txn(success: Vec<RequestOp>) -> InternalRaftRequest {
    command!(txn: TxnRequest { success, ..TxnRequest::default() })
}

fn compaction(revision: i64) -> InternalRaftRequest {
    command!(compaction: CompactionRequest { revision, physical: false })
}

fn grant(id: i64) -> InternalRaftRequest {
    command!(lease_grant: LeaseGrantRequest { id, ttl: 60 })
}

fn revoke(id: i64) -> InternalRaftRequest {
    command!(lease_revoke: LeaseRevokeRequest { id })
}

fn leased(key: &'static str, lease: i64) -> PutRequest {
    PutRequest { lease, ..put_request(key, "") }
}

#[track_caller]
fn assert_breaks_rule<T: std::fmt::Debug>(outcome: Result<T, Refusal>) {
    assert!(matches!(outcome, Err(Refusal::Auth(Denial::KeyspaceRule(_)))), "{outcome:?}");
}

impl Harness {
    fn change(&mut self, prefix: &str, action: Action) -> Result<Option<Keyspace>, Refusal> {
        let id = self.next_position().index;
        let proposal = Proposal { id, command: change(prefix, action), awaited: true };
        match self.apply_payload(Payload::Commands(vec![proposal])).remove(0)? {
            CommandResponse::Keyspace(response) => Ok(response.keyspace),
            other => panic!("{other:?}"),
        }
    }

    fn assign(&mut self, user: &str, previous: &str, prefix: &str) -> Result<(), Refusal> {
        let user = KeyspaceUser { name: user.to_owned(), previous_prefix: previous.to_owned() };
        self.change(prefix, Action::Assign(user)).map(drop)
    }

    /// Applies a command that was translated for `keyspace`, with the current auth revision.
    fn apply_in(
        &mut self,
        user: &str,
        keyspace: &str,
        command: InternalRaftRequest,
    ) -> Result<(), Refusal> {
        let caller = etcd_auth::Identity { keyspace: keyspace.to_owned(), ..self.identity(user) };
        self.apply(InternalRaftRequest { header: Some(caller.into()), ..command }).map(drop)
    }

    fn as_ann(&mut self, command: InternalRaftRequest) -> Result<(), Refusal> {
        self.apply_in("ann", "a/", command)
    }

    fn put_as_root(&mut self, key: &'static str) {
        self.expect(command!(put: put_request(key, "")));
    }

    fn floor(&self, prefix: &str) -> i64 {
        self.views.auth.store().keyspace(prefix).expect("a keyspace").floor
    }

    fn leases_of(&self, prefix: &str) -> Vec<i64> {
        self.views.lessor.ids_owned_by(&lease_owner(prefix))
    }
}

#[test]
fn no_change_is_made_without_authentication_or_the_rules() {
    let mut open = Harness::new();
    open.upgrade_rules();
    for mut harness in [open, without_rules()] {
        for action in [close(), Action::BumpRevision(9)] {
            assert_breaks_rule(harness.change("a/", action));
        }
        assert_eq!(harness.views.mvcc.revision(), 1);
    }
    assert_breaks_rule(member().change("a/", Action::Remove(false)));
}

#[test]
fn an_assignment_needs_the_keyspace_that_its_caller_has_read() {
    let mut harness = member();
    assert_eq!(harness.assign("ann", "", "c/"), Err(Refusal::LimitsChanged));
    assert_eq!(harness.assign("ann", "", "a/"), Ok(()), "a repetition");
    harness.put_as_root("c/of an earlier tenant");
    harness.assign("ann", "a/", "c/").unwrap();
    assert_eq!([harness.floor("a/"), harness.floor("c/")], [-1, 2]);
    assert_breaks_rule(harness.change("c/", Action::Remove(true)));
    assert_eq!(harness.change("a/", Action::Remove(true)), Ok(None));
}

#[test]
fn a_command_runs_only_in_the_open_keyspace_for_which_it_was_translated() {
    let mut harness = member();
    harness.as_ann(grant(1)).unwrap();
    let delete_range = DeleteRangeRequest { key: "a/k".into(), ..Default::default() };
    let commands = [
        command!(put: put_request("a/k", "")),
        command!(delete_range: delete_range),
        txn(Vec::new()),
        compaction(1),
        grant(2),
        revoke(1),
    ];
    let check = |harness: &mut Harness, keyspace, expected| {
        let before = harness.rows();
        for command in &commands {
            assert_eq!(harness.apply_in("ann", keyspace, command.clone()), expected, "{command:?}");
        }
        assert_eq!(harness.rows(), before);
    };
    check(&mut harness, "", CHANGED);
    harness.change("a/", close()).unwrap();
    check(&mut harness, "a/", CLOSED);
    harness.assign("ann", "a/", "b/").unwrap();
    check(&mut harness, "a/", CHANGED);
    for user in ["ann", "bob"] {
        harness.assign(user, "b/", "").unwrap();
    }
    let disable = command!(auth_disable: AuthDisableRequest {});
    for prefix in ["a/", "b/"] {
        assert_breaks_rule(harness.apply_as("root", disable.clone()));
        harness.change(prefix, Action::Remove(true)).unwrap();
    }
    harness.expect(disable);
    check(&mut harness, "a/", CHANGED);
}

#[test]
fn a_compaction_of_a_tenant_raises_only_its_floor() {
    let mut harness = member();
    (0..4).for_each(|_| harness.put_as_root("a/k"));
    let auth_revision = harness.views.auth.store().revision();
    assert_eq!(harness.as_ann(compaction(6)), Err(Refusal::FutureRevision));
    harness.as_ann(compaction(4)).unwrap();
    harness.applier.reload().unwrap();
    assert_eq!(harness.as_ann(compaction(4)), Err(Refusal::Compacted));
    harness.reopen();
    assert_eq!(harness.views.mvcc.compact_revision(), -1);
    assert_eq!(harness.views.auth.store().revision(), auth_revision);
    let read = |key, revision| {
        txn(vec![nested(TxnRequest { success: vec![range(key, revision)], ..Default::default() })])
    };
    assert_eq!(harness.as_ann(read("a/k", 3)), Err(Refusal::Compacted));
    assert_eq!(harness.as_ann(read("a/k", 4)), Ok(()));
    assert_eq!(harness.apply_in("bob", "b/", read("b/k", 3)), Ok(()));
    harness.expect(read("a/k", 3));
    harness.expect(compaction(3));
    assert_eq!(harness.apply_in("bob", "b/", compaction(2)), Err(Refusal::Compacted));
}

#[test]
fn a_lease_of_another_owner_does_not_exist() {
    let mut harness = member();
    harness.expect(grant(1));
    harness.apply_in("bob", "b/", grant(2)).unwrap();
    harness.apply_in("bob", "b/", grant(3)).unwrap();
    harness.apply_in("bob", "b/", command!(put: leased("b/k", 3))).unwrap();
    for id in 1..=4 {
        let attach = || vec![operation(Request::RequestPut(leased("a/k", id)))];
        for command in [revoke(id), command!(put: leased("a/k", id)), txn(attach())] {
            assert_eq!(harness.as_ann(command), Err(Refusal::LeaseNotFound));
        }
        let not_taken = TxnRequest { failure: attach(), ..TxnRequest::default() };
        assert_eq!(harness.as_ann(command!(txn: not_taken)), Ok(()));
    }
    assert_eq!(harness.as_ann(grant(2)), Err(Refusal::LeaseExists), "the ids are shared");
    assert_eq!(harness.apply_as("eve", revoke(2)), Err(Denial::PermissionDenied.into()));
    let list = |user| harness.views.list_leases(&harness.views.auth.store().identity_of(user));
    assert_eq!([list("ann"), list("bob")], [Ok(vec![]), Ok(vec![2, 3])]);
}

#[test]
fn the_users_of_a_keyspace_share_its_leases_and_their_limit() {
    let mut harness = member();
    harness.assign("eve", "", "a/").unwrap();
    let limit = UserLimit { name: "eve".into(), max_leases: Some(2), ..Default::default() };
    harness.limit(TenantLimitRequest { users: vec![limit], ..Default::default() });
    for id in [1, 2] {
        harness.as_ann(grant(id)).unwrap();
    }
    harness.expect(command!(auth_user_delete: AuthUserDeleteRequest { name: "ann".into() }));
    let too_many = Refusal::TooManyLeases(r#"user "eve" has max-leases 2"#.into());
    assert_eq!(harness.apply_in("eve", "a/", grant(3)), Err(too_many));
    harness.apply_in("eve", "a/", command!(put: leased("a/k", 1))).unwrap();
    harness.apply_in("eve", "a/", revoke(1)).unwrap();
    assert!(!harness.has("a/k"));
    harness.expect(command!(put: leased("of root", 2)));
    assert_eq!(harness.apply_in("eve", "a/", revoke(2)), Err(Denial::PermissionDenied.into()));
}

#[test]
fn a_txn_that_keeps_a_value_which_it_has_deleted_to_the_end_changes_nothing() {
    let mut harness = member();
    harness.put_as_root("a/k");
    let keep = PutRequest { ignore_value: true, ..put_request("a/k", "") };
    let steps = vec![put("a/a", ""), delete("a/b", "a0"), operation(Request::RequestPut(keep))];
    assert_eq!(harness.as_ann(txn(steps)), Err(Refusal::KeyNotFound));
    assert_eq!(harness.contents(), "a/k=");
}

#[test]
fn a_restore_grants_all_leases_or_none_and_its_end_revokes_those_without_keys() {
    let mut harness = member();
    harness.as_ann(grant(1)).unwrap();
    harness.apply_in("bob", "b/", grant(2)).unwrap();
    assert_breaks_rule(harness.change("a/", leases(&[3], 0)));
    let epochs = [(); 2].map(|()| harness.change("a/", close()).unwrap().unwrap().epoch);
    assert_breaks_rule(harness.change("a/", leases(&[3], epochs[0])));
    for refused in [&[3, 2][..], &[3, 3], &[3, 0], &Vec::from_iter(3..1004)] {
        harness.change("a/", leases(refused, epochs[1])).unwrap_err();
        assert_eq!(harness.leases_of("a/"), [1]);
    }
    for _ in 0..2 {
        harness.change("a/", leases(&[3, 4], epochs[1])).unwrap();
    }
    harness.expect(command!(put: leased("a/k", 3)));
    assert_breaks_rule(harness.change("a/", Action::OpenEpoch(epochs[0])));
    assert_eq!(harness.leases_of("a/"), [1, 3, 4]);
    harness.change("a/", Action::OpenEpoch(epochs[1])).unwrap();
    harness.as_ann(grant(5)).unwrap();
    harness.put_as_root("later");
    harness.change("a/", Action::OpenEpoch(epochs[1])).expect("a repetition");
    harness.reopen();
    assert_eq!([harness.leases_of("a/"), harness.leases_of("b/")], [vec![3, 5], vec![2]]);
    assert_eq!(harness.floor("a/"), 2);
}

#[test]
fn a_fenced_txn_is_written_only_while_its_closure_lasts() {
    let mut harness = member();
    let fenced = |epoch, key| TxnRequest {
        compare: vec![Fence { prefix: "c/", epoch }.compare()],
        success: vec![put(key, "")],
        failure: Vec::new(),
    };
    let write = |harness: &mut Harness, request| harness.apply_as("root", command!(txn: request));
    let nest = |request| TxnRequest {
        success: vec![operation(Request::RequestTxn(request))],
        ..TxnRequest::default()
    };
    let first = harness.change("c/", close()).unwrap().unwrap().epoch;
    write(&mut harness, fenced(first, "c/1")).unwrap();
    write(&mut harness, nest(fenced(first, "c/2"))).unwrap();
    for action in [Action::OpenEpoch(first), Action::Remove(true), close(), close()] {
        harness.change("c/", action).unwrap();
        assert_breaks_rule(write(&mut harness, fenced(first, "c/3")));
        assert_breaks_rule(write(&mut harness, nest(fenced(first, "c/3"))));
    }
    assert_eq!(harness.contents().matches("c/").count(), 2);

    let mut unaware = without_rules();
    write(&mut unaware, fenced(first, "c/1")).unwrap();
    assert_eq!(unaware.contents(), "");
}

#[test]
fn a_bump_amid_a_batch_compacts_the_watchers_and_keeps_keys_leases_and_times() {
    let mut harness = member();
    harness.applier.keep_journal();
    harness.time_micros = 100;
    harness.as_ann(grant(1)).unwrap();
    harness.as_ann(command!(put: leased("a/k", 1))).unwrap();
    let mut stream = harness.views.hub.stream();
    let range = KeyRange::From(b"\0"[..].into());
    stream.watch(0, Interest { range, start_revision: 0, filter: Filter::default() }).unwrap();

    harness.time_micros = 200;
    let header = Some(harness.identity("root").into());
    let put = InternalRaftRequest { header, ..command!(put: put_request("k", "")) };
    let put = bytes::Bytes::from(put.encode_to_vec());
    let commands = [put.clone(), change("", Action::BumpRevision(BUMPED)), put];
    let replies = harness.apply_bytes(&commands.map(|it| (it, ProposedBy::Here)));
    assert!(replies.iter().all(Result::is_ok), "{replies:?}");
    let told = stream.next().now_or_never().expect("a notification").unwrap();
    assert!(matches!(told, Notification::Compacted { .. }), "{told:?}");

    harness.change("", Action::BumpRevision(BUMPED)).expect("a repetition");
    assert_breaks_rule(harness.change("", Action::BumpRevision(i64::MAX)));
    harness.time_micros = 300;
    harness.change("", Action::BumpRevision(2 * BUMPED)).unwrap();
    harness.reopen();
    let mvcc = &harness.views.mvcc;
    assert_eq!([mvcc.revision(), mvcc.compact_revision()], [2 * BUMPED; 2]);
    assert_eq!(harness.views.lessor.keys(1), ["a/k"]);
    let revision_at = |time| Authors::new(&harness.storage).revision_at(time, 2 * BUMPED);
    assert_eq!(revision_at(250).unwrap().unwrap(), Some(BUMPED + 1));
    assert_eq!(revision_at(350).unwrap().unwrap(), Some(2 * BUMPED));
}

/// Members of release 0.2.0 may run beside this one then, and they see users without roles.
#[test]
fn after_a_restore_by_release_0_2_0_keyspaces_wait_for_the_rules() {
    let mut harness = member();
    harness.change("b/", close()).unwrap();
    harness.assign("eve", "", "e/").unwrap();
    let mut batch = Batch::new();
    batch.delete(Table::Meta, crate::RULES_KEY);
    harness.storage.commit(batch).unwrap();
    harness.reopen();
    assert!(!harness.views.auth.has_keyspaces());
    let put = command!(put: put_request("a/k", ""));
    assert_eq!(harness.apply_as("ann", put.clone()), Err(Denial::PermissionDenied.into()));
    harness.apply_as("ann", grant(1)).expect("any user may grant a lease");
    let request = AuthUserGrantRoleRequest { user: "eve".into(), role: "root".into() };
    harness.expect(command!(auth_user_grant_role: request));

    harness.upgrade_rules();
    for _ in 0..2 {
        assert_eq!(harness.as_ann(put.clone()), Ok(()));
        assert_eq!(harness.apply_in("bob", "b/", grant(2)), CLOSED);
        assert_eq!(harness.views.auth.store().keyspace_of("eve"), None);
        harness.reopen();
    }
}
