//! Nothing that the proxy shares passes from one user to another.

use super::leases::renewals;
use super::setup::{grpc_proxy, proxy_metric, single, wait_for_watchers};
use super::watch_stream::WatchStream;
use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb::watch_request::RequestUnion;
use etcd_proto::etcdserverpb::{
    AuthenticateRequest, AuthenticateResponse, RangeRequest, WatchCancelRequest,
};
use etcd_tests::process::server_is_ours;
use etcd_tests::{Call, Cluster, Etcdctl, Member, Outcome, RawClient, Scrape};
use prost::Message as _;
use tonic::Code;

const PASSWORD: &str = "open-sesame";
const REFUSED_WATCHERS: &str = r#"etcd_budget_limit_reached_total{limit="user-watchers""#;

/// A proxy, and the tokens of root, of ann, who may read `k`, and of bob. Lease 1 has that key.
fn with_users(cluster: &Cluster) -> (Member, [String; 3]) {
    let proxy = grpc_proxy(cluster, &["--experimental-enable-grpc-logging"]);
    let (client, users) = (proxy.client(), ["root", "ann", "bob"]);
    for lease in [1, 2] {
        client.grant(lease, 600).expect("a lease");
    }
    client.put_leased("k", "secret", 1).expect("a put");
    users.iter().for_each(|user| client.add_user(user, PASSWORD).expect("a user"));
    client
        .add_role("reader", Permission { key: "k".into(), ..Default::default() })
        .expect("a role");
    client.grant_role("ann", "reader").expect("a grant");
    client.grant_role("root", "root").expect("a grant");
    client.enable_auth().expect("authentication");
    let raw = RawClient::connect(&proxy.client_url);
    let tokens = users.map(|name| {
        let login = AuthenticateRequest { name: name.to_owned(), password: PASSWORD.to_owned() };
        let outcome = raw.call("/etcdserverpb.Auth/Authenticate", &login.encode_to_vec());
        let Outcome::Ok(messages) = outcome else { panic!("{outcome}") };
        AuthenticateResponse::decode(&messages[0][..]).expect("a response").token
    });
    (proxy, tokens)
}

fn as_root(server: &Member, command: &str) {
    let command = format!("{command} --user=root:{PASSWORD} --dial-timeout=60s");
    let etcdctl = Etcdctl::newest().with_endpoints(&[&server.client_url]);
    etcdctl.succeed(&command.split(' ').collect::<Vec<_>>());
}

fn code(outcome: Outcome) -> Code {
    match outcome {
        Outcome::Ok(_) => Code::Ok,
        Outcome::Error(code, _) => code,
        other => panic!("{other}"),
    }
}

#[test]
fn a_member_checks_each_read_with_a_token_and_no_secret_is_logged() {
    let cluster = single();
    let (proxy, [_, ann, bob]) = with_users(&cluster);
    let raw = RawClient::connect(&proxy.client_url);
    let request = RangeRequest { key: "k".into(), serializable: true, ..Default::default() };
    let call = || Call::new("/etcdserverpb.KV/Range").message(&request.encode_to_vec());
    let read = |header, token: &str| code(raw.send(call().header(header, token.as_bytes())));
    for _ in 0..10 {
        assert_eq!(read("authorization", &ann), Code::Ok);
        assert_eq!(read("authorization", &bob), Code::PermissionDenied);
        assert_eq!(read("token", &bob), Code::PermissionDenied);
        assert_eq!(code(raw.send(call())), Code::InvalidArgument);
        assert_eq!(read("token", &ann), Code::Ok);
    }
    as_root(&cluster.members[0], "user revoke-role ann reader");
    assert_eq!(read("token", &ann), Code::PermissionDenied);
    assert_eq!(proxy_metric(&proxy, "cache_hits"), 0.0);
    as_root(&proxy, "user grant-role ann reader");
    proxy.process().wait_for_line("UserGrantRole");
    let log = proxy.process().lines().concat();
    assert!(
        log.contains(r#"{\"name\":\"ann\"}"#) && !log.contains(PASSWORD) && !log.contains(&ann)
    );
}

#[test]
fn a_watch_is_shared_only_by_one_token_and_ends_with_its_permission() {
    let cluster = single();
    let (proxy, tokens) = with_users(&cluster);
    let [mut root, mut ann, mut bob] =
        tokens.map(|it| WatchStream::open(&proxy, &[("token", &it)]));
    assert!(!ann.create("k", 0).canceled && !ann.create("k", 0).canceled);
    assert!(!root.create("k", 0).canceled);
    let denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    assert_eq!(bob.create("k", 0).cancel_reason, denied);
    assert!(WatchStream::open(&proxy, &[]).create("k", 0).canceled);
    wait_for_watchers(&cluster, 2);
    as_root(&cluster.members[0], "user revoke-role ann reader");
    ann.ask("k", 0);
    as_root(&cluster.members[0], "put k new");
    assert_eq!(root.revisions_until(3), [3]);
    for _ in 0..3 {
        assert_eq!(ann.next().unwrap().cancel_reason, denied);
    }
}

#[test]
fn a_client_that_would_not_report_a_revoked_watcher_loses_its_stream_and_no_history() {
    let cluster = single();
    let (proxy, [_, ann, _]) = with_users(&cluster);
    let mut ann = WatchStream::open(&proxy, &[("token", &ann), ("client-api-version", "3.7")]);
    as_root(&cluster.members[0], "put other v");
    assert_eq!(ann.create("k", 3).header.unwrap().revision, 3);
    as_root(&cluster.members[0], "user revoke-role ann reader");
    assert_eq!(ann.next().unwrap().header.unwrap().revision, 2, "the revision to resume after");
    assert_eq!(ann.next().unwrap_err().code(), Code::Unavailable);
}

#[test]
fn a_user_at_its_limit_of_watchers_can_share_and_replace_them() {
    if !server_is_ours() {
        return;
    }
    let cluster = single();
    let member = &cluster.members[0];
    let (proxy, [root, ..]) = with_users(&cluster);
    let apply = ["tenant", "apply", "-", &format!("--user=root:{PASSWORD}")];
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
    assert!(etcdctl.run(&apply, "users: {root: {max-watchers: 1}}").status.success());
    let mut stream = WatchStream::open(&proxy, &[("token", &root)]);
    assert!([0, 1].into_iter().all(|id| stream.create("a", 0).watch_id == id));
    let reached = || {
        Scrape::of(&member.client_url).with_prefix(REFUSED_WATCHERS).any(|(_, count)| count > 0.0)
    };
    assert!(!reached(), "the check of the second watcher has needed no room");
    assert!(stream.create("b", 0).cancel_reason.ends_with(r#"user "root" has max-watchers 1"#));
    assert!(reached());
    for watch_id in [0, 1] {
        stream.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id }));
        assert!(stream.next().unwrap().canceled);
    }
    assert_eq!(stream.create("b", 0).watch_id, 2);
}

#[test]
fn a_refused_renewal_fails_no_other() {
    let cluster = single();
    let (proxy, [root, _, bob]) = with_users(&cluster);
    let raw = RawClient::connect(&proxy.client_url);
    let cases = [(&root, 1, Code::Ok), (&bob, 1, Code::PermissionDenied), (&bob, 2, Code::Ok)];
    let open = |(token, lease, expected): (&String, i64, Code)| {
        (raw.open(renewals(&[lease]).header("token", token.as_bytes())), expected)
    };
    let calls: Vec<_> = cases.repeat(20).into_iter().map(open).collect();
    for (call, expected) in calls {
        assert_eq!(code(call.wait()), expected);
    }
}
