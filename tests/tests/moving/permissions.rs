//! etcd 3.4 allows a txn that this server refuses: a put with a lease whose other keys the user may not write.

use std::process::Command;
use std::time::Duration;

use etcd_proto::authpb::{Permission, permission};
use etcd_proto::etcdserverpb::kv_client::KvClient;
use etcd_proto::etcdserverpb::{self as pb, auth_client::AuthClient, request_op::Request};
use etcd_tests::operator::{etcdutl, lone_member, serve, succeed};
use etcd_tests::process::server_is_ours;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{Client, Cluster, ClusterConfig, Etcdctl, Fixture, Member, Release, Signal};
use tonic::transport::{Channel, Endpoint};

const LEASE: i64 = 7;
const KEY: &str = "undecided";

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
    let leader = cluster.leader();
    cluster.members.swap(leader, 0);
    let [leader, follower] = &mut cluster.members[..] else { panic!("two members") };
    add_users(&leader.client());
    let token = log_in(leader);
    follower.process().pause();
    eventually("an uncommitted entry", || {
        assert!(!txn(leader, &token, Duration::from_millis(200)));
        let mut grep = Command::new("grep");
        // The role has the key too, but not the value.
        grep.args(["-rq", "refused value"]).arg(leader.data_dir.join("member/log"));
        grep.status().ok()?.success().then_some(())
    });
    for member in &mut cluster.members {
        member.kill();
        succeed(&mut etcdutl("rollback --target-version 3.4", member));
        member.program = Some(Release::V3_4.server());
        member.set_flag("--election-timeout", "1000");
    }
    // Only the member with the longer log can be elected, so etcd commits the entry.
    cluster.start_all();
    let etcdctl = Etcdctl::newest().with_endpoints(&cluster.client_urls());
    assert_eq!(etcdctl.succeed(&["get", KEY, "--user=root:secret"]), "");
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
    let value = "refused value".into();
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
