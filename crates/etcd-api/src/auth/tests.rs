//! Tests of users, roles and tokens through the services.

use std::time::Duration;

use etcd_grpc::deadline::Deadline;
use etcd_proto::authpb::Permission;
use etcd_proto::authpb::permission::Type;
use etcd_proto::etcdserverpb::request_op::Request as Operation;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{RequestOp, *};
use etcd_proto::v3electionpb::LeaderRequest;
use etcd_proto::v3electionpb::election_client::ElectionClient;
use tonic::{Code, Request, Status, Streaming};

use crate::call::caller::Caller;
use crate::harness::{Harness, Start, get, put};
use crate::proposal::command::EncodedCommand;
use crate::{Limits, keep_tokens_fresh, reap_tokens};

const USER_EMPTY: &str = "etcdserver: user name is empty";
const DENIED: &str = "etcdserver: permission denied";
const INVALID_TOKEN: &str = "etcdserver: invalid auth token";

#[track_caller]
fn check<T>(result: Result<T, Status>, code: Code, text: &str) {
    let status = result.err().expect("refused");
    assert_eq!((status.code(), status.message()), (code, text));
}

fn with_token<T>(token: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("token", token.parse().expect("ASCII"));
    request
}

/// A member with authentication enabled, and the tokens of its users root and ann. Ann may read and
/// write the keys from a up to c. Every password is its user's name.
struct AuthFixture {
    harness: Harness,
    root: String,
    ann: String,
}

impl AuthFixture {
    async fn start() -> AuthFixture {
        let harness = Harness::alone().await;
        for user in ["root", "ann"] {
            harness.add_user(user).await;
        }
        let (user, role) = ("root".to_owned(), "root".to_owned());
        let grant = AuthUserGrantRoleRequest { user, role };
        harness.auth().user_grant_role(grant).await.expect("granted");
        let (user, role) = ("ann".to_owned(), "r".to_owned());
        let add = AuthRoleAddRequest { name: role.clone() };
        harness.auth().role_add(add).await.expect("added");
        let grant = AuthUserGrantRoleRequest { user, role };
        harness.auth().user_grant_role(grant).await.expect("granted");
        harness.auth().role_grant_permission(grant_a_to_c()).await.expect("granted");
        harness.auth().auth_enable(AuthEnableRequest {}).await.expect("enabled");
        let root = harness.login("root").await.expect("root's password");
        let ann = harness.login("ann").await.expect("ann's password");
        AuthFixture { harness, root, ann }
    }

    async fn bump_auth_revision(&self) {
        let add = with_token(&self.root, AuthRoleAddRequest { name: "new".to_owned() });
        self.harness.auth().role_add(add).await.expect("added");
    }
}

impl Harness {
    async fn add_user(&self, name: &str) {
        let (name, password) = (name.to_owned(), name.to_owned());
        let request = AuthUserAddRequest { name, password, ..Default::default() };
        self.auth().user_add(request).await.expect("added");
    }

    async fn login(&self, name: &str) -> Result<String, Status> {
        self.login_with(name, name).await
    }

    async fn login_with(&self, name: &str, password: &str) -> Result<String, Status> {
        let (name, password) = (name.to_owned(), password.to_owned());
        let request = AuthenticateRequest { name, password };
        Ok(self.auth().authenticate(request).await?.into_inner().token)
    }
}

fn grant_a_to_c() -> AuthRoleGrantPermissionRequest {
    let perm_type = Type::Readwrite as i32;
    let perm = Some(Permission { perm_type, key: "a".into(), range_end: "c".into() });
    AuthRoleGrantPermissionRequest { name: "r".to_owned(), perm }
}

#[tokio::test]
async fn only_the_right_password_gets_a_token() {
    let AuthFixture { harness, ann, .. } = AuthFixture::start().await;
    let (letters, index) = ann.split_once('.').expect("a simple token");
    assert_eq!(letters.len(), 16);
    assert_eq!(index, harness.views.applied().index.to_string());
    let text = "etcdserver: authentication failed, invalid user ID or password";
    for (name, password) in [("ann", "Ann"), ("ann", ""), ("bob", "bob"), ("", "")] {
        let refused = harness.login_with(name, password).await;
        check(refused, Code::InvalidArgument, text);
    }
}

#[tokio::test]
async fn a_password_is_stored_as_its_hash_and_never_put_into_the_log() {
    let harness = Harness::alone().await;
    let applied = harness.views.applied().index;
    let name = "ann".to_owned();
    let password = "x".repeat(73);
    let long = AuthUserAddRequest { name: name.clone(), password, ..Default::default() };
    let text = "bcrypt: password length exceeds 72 bytes";
    check(harness.auth().user_add(long).await, Code::Unknown, text);
    assert_eq!(harness.views.applied().index, applied);
    harness.add_user("ann").await;
    let row = harness.views.storage.get(etcd_storage::Table::AuthUsers, b"ann");
    let row = row.expect("the storage works").expect("ann's row");
    let row = String::from_utf8_lossy(&row).into_owned();
    assert!(row.contains("$2a$04$"), "{row}");
    let applied = harness.views.applied().index;
    let change = AuthUserChangePasswordRequest { name, ..Default::default() };
    let text = "etcdserver: the new password is empty";
    check(harness.auth().user_change_password(change).await, Code::InvalidArgument, text);
    assert_eq!(harness.views.applied().index, applied, "it is refused before the proposal");
}

#[tokio::test]
async fn reads_and_writes_need_the_right_to_all_their_keys() {
    let AuthFixture { harness, ann, .. } = AuthFixture::start().await;
    check(harness.kv().put(put("a", "1")).await, Code::InvalidArgument, USER_EMPTY);
    check(harness.kv().range(get("a")).await, Code::InvalidArgument, USER_EMPTY);
    harness.kv().put(with_token(&ann, put("a", "1"))).await.expect("permitted");
    harness.kv().range(with_token(&ann, get("a"))).await.expect("permitted");
    check(harness.kv().put(with_token(&ann, put("c", "1"))).await, Code::PermissionDenied, DENIED);
    for serializable in [false, true] {
        let range = |range_end: &'static str| {
            with_token(&ann, RangeRequest { range_end: range_end.into(), serializable, ..get("a") })
        };
        harness.kv().range(range("c")).await.expect("permitted");
        check(harness.kv().range(range("c\0")).await, Code::PermissionDenied, DENIED);
        let stream = harness.kv().range_stream(range("c\0")).await;
        check(stream, Code::PermissionDenied, DENIED);
        let read = |key: &'static str| {
            let range = Operation::RequestRange(RangeRequest { serializable, ..get(key) });
            let success = vec![RequestOp { request: Some(range) }];
            with_token(&ann, TxnRequest { success, ..Default::default() })
        };
        harness.kv().txn(read("a")).await.expect("permitted");
        check(harness.kv().txn(read("c")).await, Code::PermissionDenied, DENIED);
    }
}

/// etcd replaces only the first permission on a key.
#[tokio::test]
async fn a_weaker_permission_replaces_a_stronger_one_at_any_position_in_the_role() {
    let AuthFixture { harness, root, ann } = AuthFixture::start().await;
    let permission_on = |perm_type: Type, key: String, range_end: &str| {
        let (key, range_end) = (key.into(), range_end.to_owned().into());
        Permission { perm_type: perm_type as i32, key, range_end }
    };
    let grant = async |permission: &Permission| {
        let (name, perm) = ("r".to_owned(), Some(permission.clone()));
        let grant = with_token(&root, AuthRoleGrantPermissionRequest { name, perm });
        harness.auth().role_grant_permission(grant).await.expect("granted");
    };
    for number in 10..24 {
        grant(&permission_on(Type::Read, format!("k{number}"), "")).await;
    }
    let key = permission_on(Type::Readwrite, "x".to_owned(), "");
    let raised = permission_on(Type::Readwrite, "x".to_owned(), "y");
    for permission in [&key, &permission_on(Type::Read, "x".to_owned(), "y"), &raised] {
        grant(permission).await;
    }
    harness.kv().put(with_token(&ann, put("x1", "1"))).await.expect("permitted");
    let lowered = permission_on(Type::Read, "x".to_owned(), "y");
    let (before, index) = (harness.views.auth.store().revision(), harness.views.applied().index);
    grant(&lowered).await;
    assert_eq!(harness.views.applied().index, index + 1, "both commands share an entry");
    // A grant before the revocation could store other rights on a member with another order.
    assert_eq!(harness.views.auth.store().revision(), before + 2);
    check(harness.kv().put(with_token(&ann, put("x1", "2"))).await, Code::PermissionDenied, DENIED);
    harness.kv().range(with_token(&ann, get("x1"))).await.expect("reading is still permitted");
    harness.kv().put(with_token(&ann, put("x", "2"))).await.expect("another permission");
    let request = with_token(&root, AuthRoleGetRequest { role: "r".to_owned() });
    let listed = harness.auth().role_get(request).await.expect("listed").into_inner().perm;
    assert_eq!(listed[listed.len() - 2..], [key, lowered]);
    assert_eq!(listed.len(), 1 + 14 + 2);
}

/// The changes of users and roles that can overtake a request of ann, each with the error that the request then gets.
fn overtaking_changes() -> [(InternalRaftRequest, Option<&'static str>); 3] {
    let auth_role_add = Some(AuthRoleAddRequest { name: "new".to_owned() });
    let auth_role_delete = Some(AuthRoleDeleteRequest { role: "r".to_owned() });
    let auth_user_delete = Some(AuthUserDeleteRequest { name: "ann".to_owned() });
    [
        (InternalRaftRequest { auth_role_add, ..Default::default() }, None),
        (InternalRaftRequest { auth_role_delete, ..Default::default() }, Some(DENIED)),
        (InternalRaftRequest { auth_user_delete, ..Default::default() }, Some(INVALID_TOKEN)),
    ]
}

impl Harness {
    /// It proposes the command when it is first polled.
    async fn propose_with(&self, token: &str, command: &InternalRaftRequest) -> Result<(), Status> {
        let caller = Caller::split(with_token(token, ())).0;
        let deadline = Deadline::own(Duration::from_hours(1));
        let writer = &self.services.components.writer;
        writer.propose_for(&caller, EncodedCommand::of(command), &deadline).await?;
        Ok(())
    }
}

#[tokio::test]
async fn a_write_that_a_change_overtakes_is_applied_once_if_its_caller_keeps_the_permission() {
    for (change, error) in overtaking_changes() {
        let AuthFixture { harness, root, ann } = AuthFixture::start().await;
        let before = harness.views.mvcc.revision();
        let write = InternalRaftRequest { put: Some(put("b", "")), ..Default::default() };
        let (changed, written) = tokio::join!(
            biased;
            harness.propose_with(&root, &change),
            harness.propose_with(&ann, &write)
        );
        changed.expect("a change");
        assert_eq!(written.as_ref().err().map(Status::message), error);
        assert_eq!(harness.views.mvcc.revision() - before, i64::from(error.is_none()));
    }
}

#[tokio::test]
async fn a_slow_range_stream_ends_only_if_its_caller_loses_the_permission() {
    for sort_target in [0, 3] {
        for (change, error) in overtaking_changes() {
            let AuthFixture { harness, root, ann } = AuthFixture::start().await;
            for number in 0..200 {
                let large = PutRequest { value: vec![7; 100_000].into(), ..put("b", "") };
                let large = PutRequest { key: format!("b{number}").into(), ..large };
                harness.kv().put(with_token(&root, large)).await.expect("a put");
            }
            let range = RangeRequest { range_end: "c".into(), sort_target, ..get("b") };
            let stream = harness.kv().range_stream(with_token(&ann, range)).await;
            let mut messages = stream.expect("a stream").into_inner();
            messages.message().await.expect("the first message").expect("an open stream");
            harness.propose_with(&root, &change).await.expect("a change");
            let mut later = 0;
            let ended = loop {
                match messages.message().await {
                    Ok(Some(_)) => later += 1,
                    Ok(None) => break None,
                    Err(status) => break Some(status),
                }
            };
            assert_eq!(ended.as_ref().map(Status::message), error);
            // So many messages were queued before the change.
            assert_eq!(later <= 3, error.is_some(), "{later} more messages");
        }
    }
}

#[tokio::test]
async fn an_invalid_token_is_rejected_even_where_none_is_needed() {
    let AuthFixture { harness, ann, .. } = AuthFixture::start().await;
    harness.kv().txn(TxnRequest::default()).await.expect("an empty txn needs no user");
    harness.auth().auth_status(AuthStatusRequest {}).await.expect("the status needs no user");
    for bad in ["", "x", ".1", &ann[..ann.len() - 1], &format!("{ann}0.1")] {
        let empty = with_token(bad, TxnRequest::default());
        check(harness.kv().txn(empty).await, Code::Unauthenticated, INVALID_TOKEN);
        let status = with_token(bad, AuthStatusRequest {});
        check(harness.auth().auth_status(status).await, Code::Unauthenticated, INVALID_TOKEN);
    }
}

/// A member that waited for the token's index would not answer within the test's time limit.
#[tokio::test]
async fn a_token_from_before_a_restore_is_rejected_without_a_wait_for_its_index() {
    let limits = Limits { request_timeout: Duration::from_hours(24), ..Limits::default() };
    let harness = Harness::start(Start::Alone, limits).await;
    harness.enable_auth().await;
    let request = with_token("abcdefghijklmnop.999999", get("a"));
    check(harness.kv().range(request).await, Code::Unauthenticated, INVALID_TOKEN);
}

#[tokio::test]
async fn a_token_outlives_other_changes_but_not_those_of_its_user() {
    let fixture = AuthFixture::start().await;
    fixture.bump_auth_revision().await;
    let AuthFixture { harness, root, ann } = fixture;
    harness.kv().range(with_token(&ann, get("a"))).await.expect("the simple token is still valid");
    let (name, password) = ("ann".to_owned(), "new".to_owned());
    let change = AuthUserChangePasswordRequest { name, password, ..Default::default() };
    harness.auth().user_change_password(with_token(&root, change)).await.expect("changed");
    check(
        harness.kv().range(with_token(&ann, get("a"))).await,
        Code::Unauthenticated,
        INVALID_TOKEN,
    );
    let again = harness.login_with("ann", "new").await.expect("the new password");
    harness.kv().range(with_token(&again, get("a"))).await.expect("permitted");
    let delete = AuthUserDeleteRequest { name: "ann".to_owned() };
    harness.auth().user_delete(with_token(&root, delete)).await.expect("deleted");
    check(
        harness.kv().range(with_token(&again, get("a"))).await,
        Code::Unauthenticated,
        INVALID_TOKEN,
    );
}

#[tokio::test]
async fn an_unused_token_expires() {
    let AuthFixture { harness, root, .. } = AuthFixture::start().await;
    harness.views.auth.tokens().set_ttl(Duration::from_millis(300));
    let ann = harness.login("ann").await.expect("ann's password");
    tokio::time::sleep(Duration::from_millis(400)).await;
    check(
        harness.kv().range(with_token(&ann, get("a"))).await,
        Code::Unauthenticated,
        INVALID_TOKEN,
    );
    tokio::spawn(reap_tokens(harness.views.auth.clone()));
    let counted = || format!("{:?}", harness.views.auth.tokens());
    while counted() != "SimpleTokens { held: 2 }" {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    harness.kv().range(with_token(&root, get("a"))).await.expect("root's token has the longer TTL");
}

fn create(key: &'static str, range_end: &'static str) -> WatchRequest {
    let (key, range_end) = (key.into(), range_end.into());
    let create = WatchCreateRequest { key, range_end, ..Default::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

#[tokio::test]
async fn a_watch_is_rejected_on_its_stream() {
    let AuthFixture { harness, ann, .. } = AuthFixture::start().await;
    let requests = [create("a", "c\0"), create("", "\0"), create("a", "c")];
    let stream = harness.watch().watch(with_token(&ann, tokio_stream::iter(requests))).await;
    let mut responses = stream.expect("a stream").into_inner();
    for _ in 0..2 {
        let response = responses.message().await.expect("a response").expect("an open stream");
        assert!(response.created && response.canceled);
        assert_eq!(response.watch_id, -1);
        let reason = format!("rpc error: code = PermissionDenied desc = {DENIED}");
        assert_eq!(response.cancel_reason, reason);
    }
    let response = responses.message().await.expect("a response").expect("an open stream");
    assert!(response.created && !response.canceled);
    for (token, reason) in [
        (None, format!("rpc error: code = InvalidArgument desc = {USER_EMPTY}")),
        (Some("x"), format!("rpc error: code = Unauthenticated desc = {INVALID_TOKEN}")),
    ] {
        let mut request = Request::new(tokio_stream::iter([create("a", "")]));
        if let Some(token) = token {
            request.metadata_mut().insert("token", token.parse().expect("ASCII"));
        }
        let mut responses = harness.watch().watch(request).await.expect("a stream").into_inner();
        let response = responses.message().await.expect("a response").expect("an open stream");
        assert_eq!(response.cancel_reason, reason);
    }
}

/// Tokens that other members issue meanwhile may expire before this member learns of them.
#[tokio::test]
async fn a_member_without_a_leader_for_longer_than_the_ttl_rejects_tokens_of_others() {
    let harness = Harness::start(Start::Leaderless, Limits::default()).await;
    let tokens = harness.views.auth.tokens();
    tokens.set_ttl(Duration::from_millis(1));
    tokio::spawn(keep_tokens_fresh(harness.views.auth.clone(), harness.raft.clone()));
    let accepts_token = |index: u64| {
        tokens.assign_elsewhere("ann", "a", index);
        format!("{tokens:?}") != "SimpleTokens { held: 0 }"
    };
    let mut index = 0;
    while accepts_token(index) {
        index += 1;
        tokens.clear();
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// A watch stream whose watchers were all created successfully.
struct WatchClient {
    responses: Streaming<WatchResponse>,
}

impl WatchClient {
    async fn start(
        fixture: &AuthFixture,
        token: Option<&str>,
        keys: &[&'static str],
    ) -> WatchClient {
        let requests: Vec<_> = keys.iter().map(|key| create(key, "")).collect();
        // The watchers go on when the requests end.
        let mut request = Request::new(tokio_stream::iter(requests));
        if let Some(token) = token {
            request.metadata_mut().insert("token", token.parse().expect("ASCII"));
        }
        let responses = fixture.harness.watch().watch(request).await.expect("a stream");
        let mut client = WatchClient { responses: responses.into_inner() };
        for id in 0..keys.len() as i64 {
            let response = client.next().await;
            assert!(response.created && !response.canceled && response.watch_id == id);
        }
        client
    }

    async fn next(&mut self) -> WatchResponse {
        self.responses.message().await.expect("a response").expect("an open stream")
    }

    /// The watcher of the next response, which has one event.
    async fn event(&mut self) -> i64 {
        let response = self.next().await;
        assert_eq!((response.events.len(), response.canceled), (1, false), "{response:?}");
        response.watch_id
    }

    /// The watcher that the next response cancels, and the reason.
    async fn canceled(&mut self) -> (i64, String) {
        let response = self.next().await;
        assert_eq!((response.events.len(), response.canceled), (0, true), "{response:?}");
        (response.watch_id, response.cancel_reason)
    }
}

#[tokio::test]
async fn a_client_that_would_not_report_a_revoked_watcher_loses_its_stream() {
    for (name, value) in [("client-api-version", "3.7"), ("user-agent", "grpc-python/1.70.0")] {
        let AuthFixture { harness, root, ann } = AuthFixture::start().await;
        let mut request = with_token(&ann, tokio_stream::iter([create("a", "")]));
        request.metadata_mut().insert(name, value.parse().expect("ASCII"));
        let mut responses = harness.watch().watch(request).await.expect("a stream").into_inner();
        assert!(responses.message().await.expect("no error").expect("a response").created);
        let revoke = AuthUserRevokeRoleRequest { name: "ann".to_owned(), role: "r".to_owned() };
        harness.auth().user_revoke_role(with_token(&root, revoke)).await.expect("revoked");
        harness.kv().put(with_token(&root, put("a", "1"))).await.expect("a put");
        assert_eq!(responses.message().await.expect_err(name).code(), Code::Unavailable);
    }
}

#[tokio::test]
async fn a_watcher_is_canceled_before_it_sends_an_event_without_the_right() {
    let fixture = AuthFixture::start().await;
    let (harness, root) = (&fixture.harness, &fixture.root);
    let perm =
        Some(Permission { perm_type: Type::Read as i32, key: "x".into(), ..Default::default() });
    let grant = AuthRoleGrantPermissionRequest { name: "r".to_owned(), perm };
    harness.auth().role_grant_permission(with_token(root, grant)).await.expect("granted");
    let write = async |key| harness.kv().put(with_token(root, put(key, "1"))).await.expect("a put");
    let mut client = WatchClient::start(&fixture, Some(&fixture.ann), &["a", "x"]).await;
    // The watcher keeps its right when the token expires.
    harness.views.auth.tokens().forget_user("ann");
    fixture.bump_auth_revision().await;
    write("x").await;
    assert_eq!(client.event().await, 1);
    let revoke = AuthRoleRevokePermissionRequest {
        role: "r".to_owned(),
        key: "x".into(),
        range_end: "".into(),
    };
    harness.auth().role_revoke_permission(with_token(root, revoke)).await.expect("revoked");
    write("x").await;
    let reason = format!("rpc error: code = Unauthenticated desc = {INVALID_TOKEN}");
    assert_eq!(client.canceled().await, (1, reason));
    write("a").await;
    assert_eq!(client.event().await, 0, "the other watcher goes on");
}

#[tokio::test]
async fn a_watcher_is_canceled_with_the_reason_that_rejects_a_new_one() {
    let fixture = AuthFixture::start().await;
    let (harness, root) = (&fixture.harness, &fixture.root);
    let write = async |key| harness.kv().put(with_token(root, put(key, "1"))).await.expect("a put");
    let mut client = WatchClient::start(&fixture, Some(&fixture.ann), &["a"]).await;
    let revoke = AuthUserRevokeRoleRequest { name: "ann".to_owned(), role: "r".to_owned() };
    harness.auth().user_revoke_role(with_token(root, revoke)).await.expect("revoked");
    let denied = format!("rpc error: code = PermissionDenied desc = {DENIED}");
    assert_eq!(client.canceled().await, (0, denied));

    let grant = AuthUserGrantRoleRequest { user: "ann".to_owned(), role: "r".to_owned() };
    harness.auth().user_grant_role(with_token(root, grant)).await.expect("granted");
    let mut client = WatchClient::start(&fixture, Some(&fixture.ann), &["a"]).await;
    let (name, password) = ("ann".to_owned(), "ann".to_owned());
    let change = AuthUserChangePasswordRequest { name, password, ..Default::default() };
    harness.auth().user_change_password(with_token(root, change)).await.expect("changed");
    write("a").await;
    assert_eq!(client.event().await, 0, "the same password ends no watch");
    let delete = etcd_proto::etcdserverpb::AuthUserDeleteRequest { name: "ann".to_owned() };
    harness.auth().user_delete(with_token(root, delete)).await.expect("deleted");
    write("a").await;
    let invalid = format!("rpc error: code = Unauthenticated desc = {INVALID_TOKEN}");
    assert_eq!(client.canceled().await, (0, invalid));

    harness.auth().auth_disable(with_token(root, AuthDisableRequest {})).await.expect("disabled");
    let mut client = WatchClient::start(&fixture, None, &["a"]).await;
    harness.auth().auth_enable(AuthEnableRequest {}).await.expect("enabled");
    let root = harness.login("root").await.expect("root's password");
    harness.kv().put(with_token(&root, put("a", "1"))).await.expect("a put");
    let empty = format!("rpc error: code = InvalidArgument desc = {USER_EMPTY}");
    assert_eq!(client.canceled().await, (0, empty));
}

#[tokio::test]
async fn a_denied_write_is_in_the_log_and_changes_nothing() {
    let AuthFixture { harness, ann, .. } = AuthFixture::start().await;
    let (applied, revision) = (harness.views.applied().index, harness.views.mvcc.revision());
    check(harness.kv().put(with_token(&ann, put("c", "1"))).await, Code::PermissionDenied, DENIED);
    assert_eq!(harness.views.applied().index, applied + 1);
    let compaction = with_token(&ann, CompactionRequest { revision: 1, physical: false });
    check(harness.kv().compact(compaction).await, Code::PermissionDenied, DENIED);
    assert_eq!(harness.views.applied().index, applied + 1, "it is refused before the proposal");
    assert_eq!(harness.views.mvcc.revision(), revision);
}

#[tokio::test]
async fn observing_an_election_without_the_right_ends_without_an_error() {
    let AuthFixture { harness, root, ann } = AuthFixture::start().await;
    let mut elections = ElectionClient::new(harness.router.clone());
    harness.kv().put(with_token(&root, put("vote/1", "one"))).await.expect("written");
    let request = LeaderRequest { name: "vote".into() };
    let stream = elections.observe(with_token(&root, request.clone())).await.expect("a stream");
    let leader = stream.into_inner().message().await.expect("no error").expect("a leader");
    assert_eq!(leader.kv.expect("a key-value").value, "one");
    let stream = elections.observe(with_token(&ann, request)).await.expect("a stream");
    assert_eq!(stream.into_inner().message().await.expect("no error"), None);
}

#[tokio::test]
async fn an_observation_ends_with_the_right_to_see_the_election() {
    let AuthFixture { harness, root, ann } = AuthFixture::start().await;
    let write = async |value| harness.kv().put(with_token(&root, put("a/1", value))).await;
    write("one").await.expect("written");
    let request = with_token(&ann, LeaderRequest { name: "a".into() });
    let stream = ElectionClient::new(harness.router.clone()).observe(request).await;
    let mut leaders = stream.expect("a stream").into_inner();
    let leader = leaders.message().await.expect("no error").expect("a leader");
    assert_eq!(leader.kv.expect("a key-value").value, "one");
    let revoke = AuthUserRevokeRoleRequest { name: "ann".to_owned(), role: "r".to_owned() };
    harness.auth().user_revoke_role(with_token(&root, revoke)).await.expect("revoked");
    write("two").await.expect("written");
    assert_eq!(leaders.message().await.expect("no error"), None);
}

#[tokio::test]
async fn while_authentication_is_disabled_tokens_are_ignored() {
    let harness = Harness::alone().await;
    harness.kv().put(with_token("x", put("a", "1"))).await.expect("a put");
    harness.kv().range(with_token("x", get("a"))).await.expect("a range");
    let refused = harness.login("ann").await;
    let text = "etcdserver: authentication is not enabled";
    check(refused, Code::FailedPrecondition, text);
}
