//! What the log says about users, roles and logins.

use super::log_reader::{lines, wait_for};
use etcd_tests::process::server_is_ours;
use etcd_tests::{Cluster, ClusterConfig, Etcdctl, Fixture};

/// A command, its message, and some of its fields.
const CHANGES: [(&str, &str, &str); 10] = [
    ("user add ann:hunter2", "added a user", r#""user-name":"ann""#),
    ("role add app", "created a role", r#""role-name":"app""#),
    ("user grant-role ann app", "granted a role to a user", r#"["app"],"added-role-name":"app""#),
    (
        "role grant-permission app write a b",
        "granted/updated a permission to a user",
        r#""permission-name":"WRITE","key":"a","range-end":"b""#,
    ),
    ("role revoke-permission app a b", "revoked a permission on range", r#""key":"a""#),
    (
        "user passwd ann --interactive=false",
        "changed a password of a user",
        r#""user-roles":["app"]"#,
    ),
    ("user revoke-role ann app", "revoked a role from a user", r#"["app"],"new-user-roles":[]"#),
    ("role delete app", "deleted a role", r#""role-name":"app""#),
    ("user delete ann", "deleted a user", r#""user-name":"ann""#),
    ("auth disable", "disabled authentication", ""),
];

fn enable_authentication(url: &str) -> Etcdctl {
    let etcdctl = Etcdctl::ours().with_endpoints(&[url]);
    etcdctl.succeed(&["user", "add", "root:hunter2"]);
    etcdctl.succeed(&["auth", "enable"]);
    etcdctl
}

#[test]
fn every_member_logs_each_change_and_who_made_it() {
    let cluster = Cluster::start(&ClusterConfig::loopback(2).flag("--bcrypt-cost=4"));
    let etcdctl = enable_authentication(&cluster.members[0].client_url);
    for (command, message, fields) in CHANGES {
        let words: Vec<_> = command.split(' ').chain(["--user=root:hunter2"]).collect();
        assert!(etcdctl.run(&words, "hunter2\n").status.success(), "{command}");
        for member in &cluster.members {
            let line = wait_for(member, &[message, fields]);
            assert_eq!(line["requested-by"] == "root", server_is_ours(), "{line}");
        }
    }
    let member = &cluster.members[0];
    wait_for(member, &["enabled authentication"]);
    assert!(lines(member, &["hunter2"]).is_empty());
    if server_is_ours() {
        wait_for(member, &["served an auth change", r#""AuthDisable""#]);
        let served = ["served an auth change", r#""requested-by":"root","remote":"127.0.0.1:"#];
        assert_eq!(lines(member, &served).len(), CHANGES.len());
    }
}

#[test]
fn refusals_are_logged_with_their_address_and_without_secrets() {
    let fixture = Fixture::new();
    let member = fixture.start(&["--bcrypt-cost=4"]);
    let etcdctl = enable_authentication(&member.client_url);
    let remote = if server_is_ours() { r#""remote":"127.0.0.1:"# } else { "" };
    for (flag, message, field) in [
        ("--user=nobody:hunter3", "invalid authentication was requested", r#""user":"nobody""#),
        ("--user=root:hunter3", "invalid password", r#""user-name":"root""#),
        ("--auth-jwt-token=hunter2", "invalid auth token", r#""token-fingerprint":"f52fbd32b2b3""#),
    ] {
        etcdctl.fail(&["get", "key", flag]);
        wait_for(&member, &[message, field, remote]);
    }
    if server_is_ours() {
        etcdctl.fail(&["auth", "disable"]);
        wait_for(&member, &["failed to serve an auth change", "user name is empty", remote]);
    }
    assert!(lines(&member, &["hunter"]).is_empty());
}

#[test]
fn a_start_waits_for_tokens_only_with_passwords_and_simple_tokens() {
    if !server_is_ours() {
        return;
    }
    for (root, has_jwt, waits) in [
        (&["root:hunter2"][..], false, true),
        (&["root:hunter2"], true, false),
        (&["root", "--no-password"], false, false),
    ] {
        let mut cluster = Cluster::start(&ClusterConfig::loopback(2).flag("--bcrypt-cost=4"));
        let follower = 1 - cluster.leader();
        let (key, member) = (cluster.home.path().join("key"), &mut cluster.members[follower]);
        let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
        etcdctl.succeed(&[&["user", "add"], root].concat());
        etcdctl.succeed(&["auth", "enable"]);
        member.kill();
        if has_jwt {
            std::fs::write(&key, "secret").expect("a file");
            let jwt = format!("jwt,sign-method=HS256,priv-key={}", key.display());
            member.set_flag("--auth-token", &jwt);
        }
        member.start();
        member.wait_until_ready();
        let waited = lines(member, &["waiting for the newest auth tokens"]);
        assert_eq!(waited.len(), usize::from(waits), "{root:?}, JWT: {has_jwt}");
    }
}
