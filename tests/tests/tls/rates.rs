//! The rate of a user whom a certificate names, and what that user sees of the costs of others.

use super::server::Server;
use etcd_tests::process::server_is_ours;
use etcd_tests::{Client, ports};
use std::process::Command;

#[test]
fn the_rate_of_a_certificate_holds_over_json() {
    if !server_is_ours() {
        return;
    }
    let mut server = Server::prepare();
    let limits = server.path("limits.yaml");
    std::fs::write(&limits, "users: {slow: {bytes-per-second: 1}}").expect("written");
    server.set_file("--limits-file", &limits);
    server.require_client_certificates();
    server.serve();
    let body = format!(r#"{{"key": "aw==", "value": "{}"}}"#, "dnZ2".repeat(20_000));
    for (user, expected) in
        [("slow", "revision"), ("slow", "rate limit exceeded"), ("other", "revision")]
    {
        let identity = server.trusted.issue(user, &[]);
        let mut curl = Command::new("curl");
        curl.args(["--noproxy", "*", "--data", &body, "--cacert"]).arg(server.trusted.file());
        curl.arg("--cert").arg(&identity.certificate).arg("--key").arg(&identity.key);
        curl.arg(format!("{}/v3/kv/put", server.member.advertised_url));
        let response = String::from_utf8(curl.output().expect("curl runs").stdout).expect("text");
        assert!(response.contains(expected), "{user}: {response}");
    }
}

#[test]
fn only_the_certificate_of_root_shows_who_uses_what() {
    if !server_is_ours() {
        return;
    }
    let mut server = Server::prepare();
    let plain = format!("http://127.0.0.1:{}", ports::free());
    let urls = format!("{},{plain}", server.member.advertised_url);
    server.member.set_flag("--listen-client-urls", &urls);
    server.member.set_flag("--client-cert-auth", "true");
    server.member.set_flag("--bcrypt-cost", "4");
    server.require_client_certificates();
    server.serve();
    let client = Client::new(&plain);
    client.put("secret-key", &"v".repeat(100_000)).expect("a put");
    client.add_user("root", "secret").expect("a user");
    client.grant_role("root", "root").expect("a role");
    client.enable_auth().expect("authentication");
    for user in ["root", "other"] {
        let page = server.trusted_client(user).get(server.port, "/debug/memory").expect("a page");
        assert_eq!(page.contains("secret-key"), user == "root", "{user}: {page}");
    }
}
