//! etcd 3.4 allows a txn that this server refuses: a put with a lease whose other keys the user may not write.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use etcd_proto::authpb::{Permission, permission};
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::{self as pb, auth_client::AuthClient, request_op::Request};
use etcd_tests::operator::{assert_fails, etcdutl, lone_member, serve, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Client, Cluster, ClusterConfig, Etcdctl, Fixture, Member, Release, Signal};
use tonic::transport::{Channel, Endpoint};

const LEASE: i64 = 7;
const KEY: &str = "key";
const VALUE: &str = "undecided value";

#[test]
fn the_import_warns_of_a_request_that_it_refuses() {
    if !server_is_ours() {
        return;
    }
    let fixture = Fixture::new();
    let mut member = lone_member(&fixture);
    member.set_flag("--bcrypt-cost", "4");
    add_users(&serve(&mut member, Some(Release::V3_4)));
    member.stop(Signal::TERM);
    // The txn stays in the log alone.
    member.set_flag("--backend-batch-interval", "1h");
    serve(&mut member, Some(Release::V3_4));
    assert!(txn(&member, &log_in(&member), PATIENCE), "etcd allows it");
    member.kill();

    serve(&mut member, None);
    let warning = member.process().wait_for_line("refused a request from the log of etcd");
    assert!(warning.contains("app") && warning.contains("txn"), "{warning}");
}

#[test]
fn a_rollback_leaves_out_a_request_that_this_server_refuses() {
    if !server_is_ours() {
        return;
    }
    let mut cluster = Cluster::start(&ClusterConfig::loopback(2).flag("--bcrypt-cost=4"));
    leave_uncommitted_txn(&mut cluster, "member/log");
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
    leave_uncommitted_txn(&mut cluster, "member/wal");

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
fn leave_uncommitted_txn(cluster: &mut Cluster, log: &str) {
    let leader = cluster.leader();
    cluster.members.swap(leader, 0);
    let [leader, follower] = &cluster.members[..] else { panic!("two members") };
    add_users(&leader.client());
    let token = log_in(leader);
    follower.process().pause();
    eventually("an uncommitted entry", || {
        assert!(!txn(leader, &token, Duration::from_millis(200)));
        let mut grep = Command::new("grep");
        grep.args(["-rq", VALUE]).arg(leader.data_dir.join(log));
        grep.status().ok()?.success().then_some(())
    });
    cluster.members.iter_mut().for_each(Member::kill);
}

/// The user `app` may write only [`KEY`], and [`LEASE`] has another key.
fn add_users(client: &Client) {
    client.grant(LEASE, 3600).expect("a lease");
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

/// Returns whether the txn has succeeded within the limit.
fn txn(member: &Member, token: &str, limit: Duration) -> bool {
    let value = VALUE.into();
    let put = pb::PutRequest { key: KEY.into(), value, lease: LEASE, ..Default::default() };
    let success = vec![pb::RequestOp { request: Some(Request::RequestPut(put)) }];
    let mut request = tonic::Request::new(pb::TxnRequest { success, ..Default::default() });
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
