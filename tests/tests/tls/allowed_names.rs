//! Clients and peers are accepted or rejected by the issuer and the names of their certificates.

use super::client::TlsClient;
use super::server::Server;

const NOT_ALLOWED: &str = "client certificate authentication failed";
const NO_CERTIFICATE: &str = "didn't provide a certificate";

#[test]
fn only_certificates_of_the_trusted_ca_are_accepted() {
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.serve();
    let untrusted =
        server.client().with_identity(&server.untrusted_authority().issue("somebody", &[]));
    assert!(server.accepts_client(&server.trusted_client("somebody"), ""));
    assert!(!server.accepts_client(&server.client(), NO_CERTIFICATE));
    assert!(!server.accepts_client(&untrusted, "UnknownIssuer"));
    assert!(server.accepts_peer(&server.trusted_client("somebody"), ""));
    assert!(!server.accepts_peer(&server.client(), NO_CERTIFICATE));
    assert!(!server.accepts_peer(&untrusted, "UnknownIssuer"));
}

#[test]
fn without_a_trusted_ca_no_certificate_is_required() {
    let server = Server::start(&[]);
    assert!(server.accepts_client(&server.client(), ""));
    assert!(server.accepts_peer(&server.client(), ""));
}

#[test]
fn client_certificates_must_be_valid_for_an_allowed_hostname() {
    let mut server = Server::prepare();
    server.require_client_certificates();
    let allowed = "a.example.com,10.1.2.3,*.example.org";
    server.member.set_flag("--client-cert-allowed-hostname", allowed);
    server.serve();
    for (name, is_allowed) in [
        ("a.example.com", true),
        ("*.example.com", true),
        ("10.1.2.3", true),
        ("*.example.org", true),
        ("b.example.com", false),
        ("a.example.org", false),
        ("10.1.2.4", false),
    ] {
        let client = server.client().with_identity(&server.trusted.issue("somebody", &[name]));
        assert_eq!(server.accepts_client(&client, NOT_ALLOWED), is_allowed, "{name}");
    }
    let by_common_name = server.trusted_client("a.example.com");
    assert!(
        !server.accepts_client(&by_common_name, NOT_ALLOWED),
        "the common name is no host name"
    );
}

#[test]
fn client_certificates_must_have_a_common_name_that_the_config_file_allows() {
    let mut server = Server::prepare();
    let file = server.path("etcd.yaml");
    let identity = (server.identity.certificate.display(), server.identity.key.display());
    let text = format!(
        "name: alone\ndata-dir: {}\nlisten-client-urls: {url}\nadvertise-client-urls: {url}\n\
         listen-peer-urls: {peer}\ninitial-advertise-peer-urls: {peer}\n\
         initial-cluster: alone={peer}\nclient-transport-security:\n  cert-file: {}\n  \
         key-file: {}\n  trusted-ca-file: {}\n  client-cert-auth: true\n  \
         allowed-cn: [alice, bob]\npeer-transport-security:\n  cert-file: {}\n  key-file: {}\n",
        server.member.data_dir.display(),
        identity.0,
        identity.1,
        server.trusted.file().display(),
        identity.0,
        identity.1,
        url = server.member.advertised_url,
        peer = server.member.peer_url,
    );
    std::fs::write(&file, text).expect("written");
    server.member.arguments = vec![format!("--config-file={}", file.display())];
    server.serve();
    assert!(server.accepts_client(&server.trusted_client("alice"), ""));
    assert!(server.accepts_client(&server.trusted_client("bob"), ""));
    assert!(!server.accepts_client(&server.trusted_client("mallory"), NOT_ALLOWED));
}

#[test]
fn peer_certificates_must_have_an_allowed_common_name() {
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.member.set_flag("--peer-cert-allowed-cn", "m1,m2");
    server.serve();
    assert!(server.accepts_peer(&server.trusted_client("m1"), ""));
    assert!(server.accepts_peer(&server.trusted_client("m2"), ""));
    assert!(!server.accepts_peer(&server.trusted_client("m3"), NOT_ALLOWED));
    assert!(
        server.accepts_client(&server.trusted_client("m3"), ""),
        "the flag applies only to peers"
    );
}

#[test]
fn peer_certificates_must_be_valid_for_an_allowed_hostname() {
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.member.set_flag("--peer-cert-allowed-hostname", "m1.example.com,m2.example.com");
    server.member.set_flag("--peer-skip-client-san-verification", "true");
    server.serve();
    let named = |name: &str| server.client().with_identity(&server.trusted.issue("peer", &[name]));
    assert!(server.accepts_peer(&named("m1.example.com"), ""));
    assert!(server.accepts_peer(&named("*.example.com"), ""));
    assert!(!server.accepts_peer(&named("m3.example.com"), NOT_ALLOWED));
    assert!(!server.accepts_peer(&server.trusted_client("m1.example.com"), NOT_ALLOWED));
}

/// A peer whose certificate has these alternative names.
fn peer(server: &Server, names: &[&str]) -> TlsClient {
    server.client().with_identity(&server.trusted.issue("peer", names))
}

#[test]
fn a_peer_must_come_from_an_address_that_its_certificate_names() {
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.serve();
    for names in [&["127.0.0.1"][..], &["10.9.8.7", "127.0.0.1"], &["localhost"], &[]] {
        assert!(server.accepts_peer(&peer(&server, names), ""), "{names:?}");
    }
    let elsewhere = peer(&server, &["10.9.8.7"]);
    let reason = "x509: certificate is valid for 10.9.8.7, not 127.0.0.1";
    assert!(!server.accepts_peer(&elsewhere, reason));
    let reason = "does not match any of DNSNames";
    assert!(!server.accepts_peer(&peer(&server, &["m1.invalid", "*.example.invalid"]), reason));
    assert!(server.accepts_client(&elsewhere, ""), "clients may come from anywhere");
}

#[test]
fn the_check_of_a_peers_address_can_be_left_out() {
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.member.set_flag("--peer-skip-client-san-verification", "true");
    server.serve();
    assert!(server.accepts_peer(&peer(&server, &["10.9.8.7"]), ""));
    assert!(server.accepts_peer(&peer(&server, &["m1.invalid"]), ""));
}

#[test]
fn allowed_common_names_and_hostnames_are_mutually_exclusive() {
    let mut server = Server::prepare();
    server.require_client_certificates();
    server.member.set_flag("--peer-cert-allowed-cn", "m1");
    server.member.set_flag("--peer-cert-allowed-hostname", "m1.example.com");
    server.fails_with("AllowedCNs and AllowedHostnames are mutually exclusive");
}
