//! The rate of a user whom a certificate names.

use super::server::Server;
use etcd_tests::process::server_is_ours;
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
