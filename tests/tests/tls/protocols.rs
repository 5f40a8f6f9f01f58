//! The negotiation of TLS versions, cipher suites and ALPN protocols.

use super::client::TlsClient;
use super::server::Server;
use rustls::CipherSuite;
use rustls::version::{TLS12, TLS13};

const AES_128: &str = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256";
const UNSUPPORTED: &str = "client offered only unsupported versions";

#[test]
fn the_min_version_rejects_older_versions() {
    let server = Server::start(&["--tls-min-version=TLS1.3"]);
    let client = server.client();
    assert!(server.accepts_client(&client.with_version(&TLS13), ""));
    assert!(!server.accepts_client(&client.with_version(&TLS12), UNSUPPORTED));
    assert!(server.accepts_peer(&client.with_version(&TLS13), ""));
    assert!(!server.accepts_peer(&client.with_version(&TLS12), UNSUPPORTED));
}

#[test]
fn the_max_version_rejects_newer_versions() {
    let server = Server::start(&["--tls-max-version=TLS1.2"]);
    let client = server.client();
    assert!(server.accepts_client(&client.with_version(&TLS12), ""));
    assert!(!server.accepts_client(&client.with_version(&TLS13), UNSUPPORTED));
    assert!(server.accepts_peer(&client.with_version(&TLS12), ""));
    assert!(!server.accepts_peer(&client.with_version(&TLS13), UNSUPPORTED));
}

#[test]
fn both_versions_are_accepted_by_default() {
    let server = Server::start(&[]);
    for version in [&TLS12, &TLS13] {
        assert!(server.accepts_client(&server.client().with_version(version), ""));
        assert!(server.accepts_peer(&server.client().with_version(version), ""));
    }
}

#[test]
fn only_the_configured_tls_1_2_suites_are_accepted() {
    let chacha = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305";
    let server = Server::start(&[&format!("--cipher-suites={AES_128},{chacha}")]);
    let with = |suite| server.client().with_version(&TLS12).with_suite(suite);
    let none = "no cipher suite supported by both client and server";
    for (suite, is_chosen) in [
        (CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, true),
        (CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, true),
        (CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, false),
    ] {
        assert_eq!(server.accepts_client(&with(suite), none), is_chosen, "{suite:?}");
        assert_eq!(server.accepts_peer(&with(suite), none), is_chosen, "{suite:?}");
    }
    let newer = server.client().with_suite(CipherSuite::TLS13_AES_256_GCM_SHA384);
    assert!(server.accepts_client(&newer.with_version(&TLS13), ""), "TLS 1.3 suites are always on");
}

#[test]
fn an_unknown_suite_is_rejected_at_startup() {
    let mut server = Server::prepare();
    server.member.set_flag("--cipher-suites", &format!("{AES_128},TLS_NOPE"));
    server.fails_with("unexpected TLS cipher suite \\\"TLS_NOPE\\\"");
}

#[test]
fn suites_with_tls_1_3_alone_are_rejected_at_startup() {
    let mut server = Server::prepare();
    server.member.set_flag("--cipher-suites", AES_128);
    server.member.set_flag("--tls-min-version", "TLS1.3");
    server.fails_with("cipher suites cannot be configured when only TLS1.3 is enabled");
}

#[test]
fn suites_without_one_that_http2_demands_are_rejected_at_startup() {
    let mut server = Server::prepare();
    let suites = "TLS_AES_128_GCM_SHA256,TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384";
    server.member.set_flag("--cipher-suites", suites);
    server.fails_with("missing an HTTP/2-required AES_128_GCM_SHA256 cipher");
}

#[test]
fn a_min_version_above_the_max_is_rejected_at_startup() {
    let mut server = Server::prepare();
    server.member.set_flag("--tls-min-version", "TLS1.3");
    server.member.set_flag("--tls-max-version", "TLS1.2");
    server.fails_with("min version (TLS1.3) is greater than max version (TLS1.2)");
}

#[test]
fn clients_with_and_without_http2_in_their_handshake_are_served() {
    let server = Server::start(&[]);
    let client = server.client();
    for alpn in [&["http/1.1"][..], &[]] {
        let response = client.with_alpn(alpn).get(server.port, "/version").expect("served");
        assert!(response.contains("etcdserver"), "{response}");
    }
    client.put(server.port, &["a".to_owned()]).expect("HTTP/2");
}

#[test]
fn unix_sockets_are_served_with_tls() {
    let mut server = Server::prepare();
    let file = server.path("etcd.sock");
    let urls = format!("{},unixs://{}", server.member.advertised_url, file.display());
    server.member.set_flag("--listen-client-urls", &urls);
    server.serve();
    let response = server.client().get_over_unix_socket(&file, "/version").expect("served");
    assert!(response.contains("etcdserver"), "{response}");
    let untrusted = TlsClient::trusting(&server.untrusted_authority());
    untrusted.get_over_unix_socket(&file, "/version").expect_err("another authority's server");
}
