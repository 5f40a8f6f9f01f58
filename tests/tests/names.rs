//! With authentication, only root sees other users' names and addresses, and keys and prefixes on HTTP pages.
//! `tls::names` has the rule without authentication.

use std::fs;

use etcd_tests::process::server_is_ours;
use etcd_tests::wait::eventually;
use etcd_tests::{Etcdctl, Member, http_client, ports};
use serde_json::Value;

/// The pages that show the prefix `tenant/` after a large put there.
pub(crate) const PAGES: [&str; 3] =
    ["/metrics", "/debug/memory", "/debug/requests?fam=grpc.Recv.etcdserverpb.KV&b=0&exp=1"];

/// Gives a member a quota for `tenant/`, all debug pages, and a metrics listener. Returns the URL of that.
pub(crate) fn configure(member: &mut Member) -> String {
    let limits = member.data_dir.with_file_name("limits.yaml");
    fs::write(&limits, "prefixes: {tenant/: {max-keys: 100}}").expect("written");
    let metrics_url = format!("http://127.0.0.1:{}", ports::free());
    member.set_flag("--limits-file", &limits.display().to_string());
    member.set_flag("--listen-metrics-urls", &metrics_url);
    member.set_flag("--log-level", "debug");
    metrics_url
}

/// The body of a page, whatever its status.
pub(crate) fn page(url: &str, path: &str, headers: &[(&str, &str)]) -> String {
    http_client::request("GET", &format!("{url}{path}"), headers).expect("a response").body
}

fn enable_auth(member: &Member) -> Etcdctl {
    let etcdctl = Etcdctl::ours().with_endpoints(&[&member.client_url]);
    for command in [
        "user add root:secret",
        "user add ann:secret",
        "role add writer",
        "role grant-permission writer readwrite --prefix tenant/",
        "user grant-role ann writer",
        "auth enable",
    ] {
        etcdctl.succeed(&Vec::from_iter(command.split(' ')));
    }
    etcdctl
}

fn log_in(url: &str, user: &str) -> String {
    let login = format!(r#"{{"name": "{user}", "password": "secret"}}"#);
    let path = format!("{url}/v3/auth/authenticate");
    let response = http_client::send("POST", &path, &[], login.as_bytes()).expect("a response");
    let body: Value = serde_json::from_str(&response.body).expect("JSON");
    body["token"].as_str().expect("a token").to_owned()
}

#[test]
fn only_root_and_the_metrics_listener_get_keys_and_prefixes() {
    if !server_is_ours() {
        return;
    }
    let home = tempfile::tempdir().expect("a directory");
    let mut member = Member::standalone(home.path());
    let metrics_url = configure(&mut member);
    member.set_flag("--bcrypt-cost", "4");
    member.set_flag("--audit-log", &home.path().join("audit.log").display().to_string());
    member.set_flag("--audit-prefixes", "tenant/");
    member.start_serving().put("tenant/key", &"v".repeat(100_000)).expect("a put");
    let url = member.client_url.as_str();
    let shown =
        |headers: &[(&str, &str)]| PAGES.map(|it| page(url, it, headers).contains("tenant/"));
    eventually("the quota", || (shown(&[]) == [true; 3]).then_some(()));

    enable_auth(&member);
    assert_eq!(shown(&[]), [false; 3]);
    assert_eq!(shown(&[("authorization", "guessed.1")]), [false; 3]);
    assert_eq!(shown(&[("authorization", &log_in(url, "ann"))]), [false; 3]);
    assert_eq!(shown(&[("authorization", &log_in(url, "root"))]), [true; 3]);
    assert!(page(&metrics_url, "/metrics", &[]).contains("tenant/"));
    for (path, rest) in [
        ("/metrics", "etcd_server_has_leader 1"),
        ("/debug/memory", "capacity"),
        ("/debug/events", "Only root"),
        ("/debug/vars", "--audit-prefixes"),
    ] {
        let text = page(url, path, &[]);
        assert!(text.contains(rest) && !text.contains("tenant/"), "{path}: {text}");
    }
}

#[test]
fn history_shows_a_user_only_its_own_name_and_address() {
    if !server_is_ours() {
        return;
    }
    let home = tempfile::tempdir().expect("a directory");
    let mut member = Member::standalone(home.path());
    member.set_flag("--bcrypt-cost", "4");
    let client = member.start_serving();
    client.grant(7, 600).and_then(|_| client.put_leased("tenant/key", "", 7)).expect("a put");
    let etcdctl = enable_auth(&member);
    etcdctl.succeed(&["lease", "revoke", "7", "--user=root:secret"]);
    etcdctl.succeed(&["put", "tenant/key", "v", "--user=root:secret"]);
    etcdctl.succeed(&["put", "tenant/key", "v", "--user=ann:secret"]);
    let authors = |user| {
        let history = etcdctl.succeed(&["history", "tenant/key", user]);
        let author = |line: &str| {
            let cells = Vec::from_iter(line.split(", "));
            format!("{} at {}", cells[2], cells[3].split(':').next().expect("a host"))
        };
        Vec::from_iter(history.lines().map(author))
    };
    let revoked = "(lease 0000000000000007 revoked)";
    assert_eq!(
        authors("--user=ann:secret"),
        ["- at -", &format!("{revoked} at -"), "- at -", "ann at 127.0.0.1"]
    );
    let all =
        ["-", &format!("root {revoked}"), "root", "ann"].map(|it| format!("{it} at 127.0.0.1"));
    assert_eq!(authors("--user=root:secret"), all);
}
