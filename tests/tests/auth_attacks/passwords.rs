//! A change of a password takes effect or fails, and no empty password logs anybody in.

use etcd_proto::authpb::UserAddOptions;
use etcd_proto::etcdserverpb as pb;
use etcd_proto::v3electionpb::LeaderRequest;
use etcd_proto::v3electionpb::election_client::ElectionClient;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl};
use pb::auth_client::AuthClient;
use pb::kv_client::KvClient;
use pb::watch_client::WatchClient;
use pb::watch_request::RequestUnion;
use tonic::{Code, Status, Streaming};

use super::calls::with_token;
use super::fixture::{Fixture, jwt};

/// etcd's hash of the password `p2`, in base64.
const HASH_OF_P2: &str =
    "JDJhJDA0JGV2TXVzUmE3RE1vZnlQSm53Q0xORXVPUkE0TzYwaWhVT2RDekE4bWdvQTRGLlhzZS8vUGxL";

fn as_root<T>(fixture: &Fixture, message: T) -> tonic::Request<T> {
    with_token(Some(&fixture.login("root", "root")), message)
}

fn add_user(fixture: &Fixture, request: pb::AuthUserAddRequest) {
    let (mut client, request) =
        (AuthClient::new(fixture.channel.clone()), as_root(fixture, request));
    fixture.block_on(client.user_add(request)).expect("a user");
}

fn change(name: &str, password: &str) -> pb::AuthUserChangePasswordRequest {
    let (name, password) = (name.to_owned(), password.to_owned());
    pb::AuthUserChangePasswordRequest { name, password, ..Default::default() }
}

fn send(
    fixture: &Fixture,
    request: tonic::Request<pb::AuthUserChangePasswordRequest>,
) -> Result<(), Status> {
    fixture
        .block_on(AuthClient::new(fixture.channel.clone()).user_change_password(request))
        .map(drop)
}

fn put(fixture: &Fixture, key: &'static str) {
    let request = as_root(fixture, pb::PutRequest { key: key.into(), ..Default::default() });
    fixture.block_on(KvClient::new(fixture.channel.clone()).put(request)).expect("a put");
}

/// Watches the key `a` as a user.
fn watch(fixture: &Fixture, name: &str, password: &str) -> Streaming<pb::WatchResponse> {
    let create = pb::WatchCreateRequest { key: "a".into(), ..Default::default() };
    let request = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let request = with_token(Some(&fixture.login(name, password)), tokio_stream::iter([request]));
    let mut client = WatchClient::new(fixture.channel.clone());
    let mut stream = fixture.block_on(client.watch(request)).expect("a stream").into_inner();
    assert_eq!(events(fixture, &mut stream), Ok(0), "the watcher is created");
    stream
}

/// How many events the next response has.
fn events(fixture: &Fixture, stream: &mut Streaming<pb::WatchResponse>) -> Result<usize, Code> {
    let response = fixture.block_on(stream.message()).map_err(|status| status.code())?;
    let response = response.expect("an open stream");
    assert!(!response.canceled, "{response:?}");
    Ok(response.events.len())
}

#[test]
fn a_change_that_would_set_no_password_is_refused() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::start(&[]);
    let options = Some(UserAddOptions { no_password: true });
    add_user(
        &fixture,
        pb::AuthUserAddRequest { name: "app".into(), options, ..Default::default() },
    );
    let with_hash = |name| pb::AuthUserChangePasswordRequest {
        hashed_password: HASH_OF_P2.to_owned(),
        ..change(name, "")
    };
    let before = fixture.fingerprint();
    for (request, code, text) in [
        (change("app", "secret"), Code::FailedPrecondition, "delete the user, add it with a"),
        (with_hash("app"), Code::FailedPrecondition, "delete the user, add it with a"),
        (change("ann", ""), Code::InvalidArgument, "the new password is empty"),
        (change("ann", "\0"), Code::InvalidArgument, "the new password is empty"),
    ] {
        let status = send(&fixture, as_root(&fixture, request.clone())).expect_err(text);
        assert!(status.code() == code && status.message().contains(text), "{status:?}");
        let by_another = with_token(Some(&fixture.login("poor", "poor")), request);
        assert_eq!(send(&fixture, by_another).expect_err("no right").message(), super::DENIED);
    }
    assert_eq!(fixture.fingerprint(), before);
    fixture.login("ann", "ann");
    send(&fixture, as_root(&fixture, with_hash("ann"))).expect("a hash needs no password");
    fixture.login("ann", "p2");
}

#[test]
fn root_without_a_password_is_told_a_way_that_works() {
    if !server_is_ours() {
        return;
    }
    let cluster = Cluster::start(&ClusterConfig::loopback(1).flag("--bcrypt-cost=4"));
    let etcdctl = Etcdctl::ours().with_endpoints(&cluster.client_urls());
    let words = |line: &'static str| Vec::from_iter(line.split(' '));
    for line in [
        "user add root --no-password",
        "user add admin:a",
        "user grant-role admin root",
        "auth enable",
    ] {
        etcdctl.succeed(&words(line));
    }
    let output =
        etcdctl.run(&words("user passwd root --interactive=false --user=admin:a"), "new\n");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("add another user"), "{output:?}");
}

#[test]
fn a_user_with_the_empty_password_logs_in_only_after_it_has_got_another() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::start(&[]);
    add_user(&fixture, pb::AuthUserAddRequest { name: "blank".into(), ..Default::default() });
    for password in ["", "\0"] {
        assert_eq!(fixture.try_login("blank", password), None, "{password:?}");
    }
    fixture.change_password("blank", "secret");
    fixture.login("blank", "secret");
}

#[test]
fn only_a_different_password_ends_streams_and_only_those_of_its_user() {
    if !server_is_ours() {
        return;
    }
    let keys = jwt::Keys::new();
    for tokens in ["--auth-token=simple", &keys.flag("ttl=600s")] {
        let fixture = Fixture::start(&[tokens]);
        let set_password =
            |password| send(&fixture, as_root(&fixture, change("ann", password))).expect("changed");
        let [mut ann, mut root] = ["ann", "root"].map(|name| watch(&fixture, name, name));
        let observe =
            with_token(Some(&fixture.login("ann", "ann")), LeaderRequest { name: "b".into() });
        put(&fixture, "b/1");
        let mut elections = ElectionClient::new(fixture.channel.clone());
        let mut leaders =
            fixture.block_on(elections.observe(observe)).expect("a stream").into_inner();
        let mut has_leader = || fixture.block_on(leaders.message()).expect("no error").is_some();
        assert!(has_leader());

        set_password("ann");
        put(&fixture, "a");
        assert_eq!([&mut ann, &mut root].map(|it| events(&fixture, it)), [Ok(1), Ok(1)]);

        set_password("new");
        let mut again = watch(&fixture, "ann", "new");
        put(&fixture, "a");
        put(&fixture, "b/1");
        assert_eq!(events(&fixture, &mut ann), Err(Code::Unavailable), "{tokens}");
        assert_eq!([&mut again, &mut root].map(|it| events(&fixture, it)), [Ok(1), Ok(1)]);
        assert!(!has_leader());
    }
}
