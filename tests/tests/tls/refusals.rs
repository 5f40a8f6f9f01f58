//! Both sides log a refused certificate in etcd's words.

use super::server::Server;
use etcd_test_certificates::{Authority, Identity};
use etcd_tests::process::server_is_ours;
use etcd_tests::{Cluster, ClusterConfig};

#[test]
fn a_peer_with_a_wrong_name_is_logged_on_both_sides() {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(2).tls());
    let authority = Authority::new(cluster.home.path(), "peers");
    let wrong = authority.issue("member", &["192.0.2.1"]);
    for member in &mut cluster.members {
        member.set_flag("--peer-trusted-ca-file", &authority.file().to_string_lossy());
        member.set_flag("--peer-cert-file", &wrong.certificate.to_string_lossy());
        member.set_flag("--peer-key-file", &wrong.key.to_string_lossy());
        member.start();
    }
    let process = cluster.members[0].process();
    let dialed = "tls: failed to verify certificate: x509: certificate is valid for 192.0.2.1, not 127.0.0.1";
    process.wait_for_line(dialed);
    let line = process.wait_for_line("remote error: tls: bad certificate");
    assert!(line.contains("rejected connection on peer endpoint"), "{line}");
}

#[test]
fn a_trusted_certificate_is_refused_without_its_key() {
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.serve();
    let own = server.trusted.issue("own", &[]);
    let mixed = Identity { key: server.trusted.issue("other", &[]).key, ..own.clone() };
    for version in rustls::ALL_VERSIONS {
        let client = server.client().with_version(version);
        assert!(server.accepts_client(&client.with_identity(&own), ""));
        assert!(!server.accepts_client(&client.with_identity(&mixed), "tls: invalid signature"));
    }
}

#[test]
fn a_client_that_keeps_retrying_is_counted_and_hides_no_other() {
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.serve();
    let stranger = server.client().with_identity(&server.untrusted_authority().issue("x", &[]));
    for _ in 0..50 {
        stranger.get(server.port, "/version").expect_err("refused");
    }
    assert!(!server.accepts_client(&server.client(), "didn't provide a certificate"));
    let process = server.member.process();
    let text = "tls: failed to verify certificate: x509: certificate signed by unknown authority";
    process.wait_for_line(text);
    if server_is_ours() {
        process.wait_for_line("rejected more connections than are logged");
        assert!(process.lines().iter().filter(|line| line.contains(text)).count() < 25);
    }
}

#[test]
fn without_a_ca_file_only_the_system_roots_are_trusted_and_there_may_be_none() {
    for variable in [None, Some("SSL_CERT_FILE"), Some("SSL_CERT_DIR")] {
        let mut server = Server::prepare();
        let (directory, file) = (server.path("roots"), server.path("roots/ca.pem"));
        std::fs::create_dir(&directory).expect("created");
        std::fs::copy(server.trusted.file(), &file).expect("copied");
        for (name, path) in [("SSL_CERT_FILE", file), ("SSL_CERT_DIR", directory)] {
            let path = if variable == Some(name) { path } else { server.path("none") };
            server.member.environment.push((name.to_owned(), path.display().to_string()));
        }
        server.member.set_flag("--peer-client-cert-auth", "true");
        server.serve();
        let is_accepted = server.accepts_peer(&server.trusted_client("peer"), "unknown authority");
        assert_eq!(is_accepted, variable.is_some(), "{variable:?}");
    }
}

#[test]
fn curl_learns_that_its_certificate_is_missing() {
    // With etcd, the reset sometimes comes first.
    if !server_is_ours() {
        return;
    }
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.serve();
    let mut curl = std::process::Command::new("curl");
    curl.args(["--noproxy", "*", "--silent", "--show-error", "--cacert"]);
    curl.arg(server.trusted.file()).arg(&server.member.advertised_url);
    for _ in 0..10 {
        let error = String::from_utf8(curl.output().expect("curl runs").stderr).expect("text");
        assert!(error.contains("certificate required"), "{error}");
    }
}
