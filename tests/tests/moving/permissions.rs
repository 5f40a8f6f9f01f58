//! etcd 3.4 allows a txn that this server refuses: a put with a lease whose other keys the user may not write.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use etcd_proto::authpb::{Permission, permission};
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::{self as pb, auth_client::AuthClient, request_op::Request};
use etcd_tests::operator::{assert_fails, assert_refuses, etcdutl, lone_member, serve, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Client, Cluster, ClusterConfig, Etcdctl, Fixture, Member, Release, Signal};
use tonic::transport::{Channel, Endpoint};

const LEASE: i64 = 7;
const OWN_LEASE: i64 = 8;
const KEY: &str = "key";
const VALUE: &str = "undecided value";

/// Kills a lone etcd 3.4 that has the txn only in its log.
fn killed_after(fixture: &Fixture, request: pb::TxnRequest, is_allowed: bool) -> Member {
    let mut member = lone_member(fixture);
    member.set_flag("--bcrypt-cost", "4");
    add_users(&serve(&mut member, Some(Release::V3_4)));
    member.stop(Signal::TERM);
    member.set_flag("--backend-batch-interval", "1h");
    serve(&mut member, Some(Release::V3_4));
    assert_eq!(txn(&member, &log_in(&member), request, PATIENCE), is_allowed);
    member.kill();
    member
}

fn value_at(member: &Member, key: &str) -> String {
    let etcdctl = Etcdctl::newest().with_endpoints(&[&member.client_url]);
    etcdctl.succeed(&["get", key, "--print-value-only", "--user=root:secret"]).trim().to_owned()
}

#[test]
fn the_import_is_refused_until_etcd_has_applied_a_txn_that_only_it_allows() {
    if !server_is_ours() {
        return;
    }
    let nested = txn_of(Request::RequestTxn(put_txn("foreign", 0)));
    for (key, request) in [(KEY, put_txn(KEY, LEASE)), ("foreign", nested)] {
        let fixture = Fixture::new();
        let mut member = killed_after(&fixture, request, true);
        assert_refuses(&mut member, None, "Start etcd once more");
        serve(&mut member, Some(Release::V3_4));
        member.stop(Signal::TERM);
        serve(&mut member, None);
        assert_eq!(value_at(&member, key), VALUE);
    }
}

#[test]
fn the_import_takes_a_txn_that_both_allow_or_deny_or_that_writes_nothing() {
    if !server_is_ours() {
        return;
    }
    for (request, is_allowed, value) in [
        (put_txn(KEY, OWN_LEASE), true, VALUE),
        (put_txn("foreign", LEASE), false, ""),
        (txn_without_effect(), true, ""),
    ] {
        let fixture = Fixture::new();
        let mut member = killed_after(&fixture, request, is_allowed);
        serve(&mut member, None);
        assert_eq!([KEY, "foreign"].map(|key| value_at(&member, key)), [value, ""]);
    }
}

#[test]
fn a_member_that_has_missed_such_a_txn_gets_its_write() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(3).flag("--bcrypt-cost=4"));
    for member in &mut cluster.members {
        member.program = Some(Release::V3_4.server());
        member.set_flag("--election-timeout", "1000");
    }
    cluster.start_all();
    let leader = cluster.leader();
    cluster.members.swap(leader, 0);
    add_users(&cluster.members[0].client());
    cluster.members[2].stop(Signal::TERM);
    let first = &cluster.members[0];
    eventually("the txn", || {
        txn(first, &log_in(first), put_txn(KEY, LEASE), PATIENCE).then_some(())
    });
    // The read makes this member apply it too.
    assert_eq!(value_at(&cluster.members[1], KEY), VALUE);
    for member in &mut cluster.members[..2] {
        member.stop(Signal::TERM);
    }
    // Two members cannot tell which one is wrong, so no repair hides a difference.
    for number in [0, 2] {
        cluster.members[number].program = None;
        cluster.members[number].start();
    }
    cluster.members[2].wait_until_ready();
    assert_eq!(value_at(&cluster.members[2], KEY), VALUE);
}

#[test]
fn a_rollback_leaves_out_a_request_that_this_server_refuses() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(2).flag("--bcrypt-cost=4"));
    leave_uncommitted_txn(&mut cluster, "member/log", &put_txn(KEY, LEASE));
    for member in &mut cluster.members {
        succeed(&mut etcdutl("rollback --target-version 3.4", member));
        member.program = Some(Release::V3_4.server());
        member.set_flag("--election-timeout", "1000");
    }
    // Only the member with the longer log can be elected, so etcd commits the entry.
    cluster.start_all();
    let etcdctl = Etcdctl::newest().with_endpoints(&cluster.client_urls());
    assert_eq!(etcdctl.succeed(&["get", KEY, "--user=root:secret"]), "");
}

/// Other members may have applied it in etcd, so neither keeping it nor leaving it out is safe.
#[test]
fn a_rollback_refuses_a_member_with_such_an_undecided_request_of_etcd() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2).flag("--bcrypt-cost=4"));
    cluster.members.iter_mut().for_each(|member| member.program = Some(Release::V3_4.server()));
    cluster.start_all();
    leave_uncommitted_txn(&mut cluster, "member/wal", &txn_without_effect());

    // The follower stands for the quorum of the import, but elects nobody.
    let [member, follower] = &mut cluster.members[..] else { panic!("two members") };
    let peer = TcpListener::bind(follower.peer_url.trim_start_matches("http://"));
    let peer = peer.and_then(|it| it.set_nonblocking(true).map(|()| it)).expect("the port is free");
    member.program = None;
    member.start();
    eventually("the import", || {
        if let Ok((mut request, _)) = peer.accept() {
            let lines = BufReader::new(&request).lines().map_while(Result::ok);
            lines.take_while(|line| !line.is_empty()).for_each(drop);
            // The member may have given up on this request.
            let _ = request.write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n");
        }
        member.process().find_line("the data of the etcd are imported", Duration::ZERO)
    });
    member.kill();
    assert_fails(&mut etcdutl("rollback --target-version 3.4", member), "stopped amid requests");
}

/// Kills both members. The first one has the txn at the end of its log, which is in this directory.
fn leave_uncommitted_txn(cluster: &mut Cluster, log: &str, request: &pb::TxnRequest) {
    let leader = cluster.leader();
    cluster.members.swap(leader, 0);
    let [leader, follower] = &cluster.members[..] else { panic!("two members") };
    add_users(&leader.client());
    let token = log_in(leader);
    follower.process().pause();
    eventually("an uncommitted entry", || {
        assert!(!txn(leader, &token, request.clone(), Duration::from_millis(200)));
        let mut grep = Command::new("grep");
        grep.args(["-rq", VALUE]).arg(leader.data_dir.join(log));
        grep.status().ok()?.success().then_some(())
    });
    cluster.members.iter_mut().for_each(Member::kill);
}

/// The user `app` may write only [`KEY`], and [`LEASE`] has another key.
fn add_users(client: &Client) {
    client.grant(LEASE, 3600).expect("a lease");
    client.grant(OWN_LEASE, 3600).expect("a lease");
    client.put_leased("foreign", "", LEASE).expect("a put");
    let perm_type = permission::Type::Readwrite.into();
    let permission = Permission { perm_type, key: KEY.into(), ..Permission::default() };
    client.add_role("app", permission).expect("a role");
    for user in ["root", "app"] {
        client.add_user(user, "secret").expect("a user");
        client.grant_role(user, user).expect("a grant");
    }
    client.enable_auth().expect("authentication");
}

fn log_in(member: &Member) -> String {
    let login = pb::AuthenticateRequest { name: "app".into(), password: "secret".into() };
    let response = block_on(async { AuthClient::new(channel(member)).authenticate(login).await });
    response.expect("a token").into_inner().token
}

fn txn_of(request: Request) -> pb::TxnRequest {
    pb::TxnRequest { success: vec![pb::RequestOp { request: Some(request) }], ..Default::default() }
}

fn put_txn(key: &'static str, lease: i64) -> pb::TxnRequest {
    let put = pb::PutRequest { key: key.into(), value: VALUE.into(), lease, ..Default::default() };
    txn_of(Request::RequestPut(put))
}

/// Has the put with [`LEASE`] in the branch that it does not take.
fn txn_without_effect() -> pb::TxnRequest {
    pb::TxnRequest { failure: put_txn(KEY, LEASE).success, ..Default::default() }
}

/// Returns whether the txn has succeeded within the limit.
fn txn(member: &Member, token: &str, request: pb::TxnRequest, limit: Duration) -> bool {
    let mut request = tonic::Request::new(request);
    request.metadata_mut().insert("token", token.parse().expect("ASCII"));
    request.set_timeout(limit);
    block_on(async { KvClient::new(channel(member)).txn(request).await.is_ok() })
}

fn channel(member: &Member) -> Channel {
    Endpoint::from_shared(member.client_url.clone()).expect("a URL").connect_lazy()
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(future)
}
