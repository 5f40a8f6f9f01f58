//! Certificate revocation lists (CRLs).

use super::client::TlsClient;
use super::pem_forms::SAVED_FORMS;
use super::server::Server;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use etcd_tests::process::server_is_ours;
use std::fs;

const REVOKED: &str = "transport: certificate serial 4d revoked";

/// Starts a member with one CRL file for clients and peers, which revokes the serial number `list`
/// or is missing. Also returns a client with the serial number 77.
fn start_with_crl(list: Option<u64>) -> (Server, TlsClient) {
    let mut server = Server::prepare();
    server.require_client_certificates();
    let file = server.path("list.crl");
    if let Some(serial) = list {
        fs::write(&file, server.trusted.revocation_list(serial)).expect("written");
    }
    server.set_file("--client-crl-file", &file);
    server.set_file("--peer-crl-file", &file);
    let client = server.client().with_identity(&server.trusted.issue_numbered("numbered", 77));
    server.serve();
    (server, client)
}

#[test]
fn a_changed_crl_applies_from_the_next_connection() {
    let (server, numbered) = start_with_crl(Some(76));
    let file = server.path("list.crl");
    assert!(server.accepts_client(&numbered, ""));
    assert!(server.accepts_peer(&numbered, ""));
    fs::write(&file, server.trusted.revocation_list(77)).expect("written");
    assert!(!server.accepts_client(&numbered, REVOKED));
    assert!(!server.accepts_peer(&numbered, REVOKED));
    assert!(server.accepts_client(&server.trusted_client("another"), ""));
    fs::write(&file, server.trusted.revocation_list(78)).expect("written");
    assert!(server.accepts_client(&numbered, ""));
    assert!(server.accepts_peer(&numbered, ""));
}

#[test]
fn a_crl_applies_regardless_of_its_signer() {
    let (server, numbered) = start_with_crl(Some(76));
    fs::write(server.path("list.crl"), server.untrusted_authority().revocation_list(77))
        .expect("written");
    assert!(!server.accepts_client(&numbered, REVOKED));
}

#[test]
fn an_unreadable_crl_rejects_all_clients_until_it_is_fixed() {
    let (server, numbered) = start_with_crl(None);
    let file = server.path("list.crl");
    assert!(!server.accepts_client(&numbered, "no such file"));
    assert!(!server.accepts_peer(&numbered, "no such file"));
    fs::write(&file, server.trusted.revocation_list(1)).expect("written");
    assert!(server.accepts_client(&numbered, ""));
    assert!(server.accepts_peer(&numbered, ""));
    fs::write(&file, "no list").expect("written");
    assert!(!server.accepts_client(&numbered, "not a revocation list"));
}

#[test]
fn each_of_two_joined_lists_applies_however_they_were_saved() {
    if !server_is_ours() {
        return;
    }
    let (server, numbered) = start_with_crl(Some(76));
    let file = server.path("list.crl");
    let other = server.trusted_client("other");
    let ders = [76, 77].map(|serial| server.trusted.revocation_list(serial));
    let pems = ders.each_ref().map(|der| {
        format!("-----BEGIN X509 CRL-----\n{}\n-----END X509 CRL-----\n", STANDARD.encode(der))
    });
    let mut joined = vec![ders.concat()];
    for form in SAVED_FORMS {
        joined.push((form(&pems[0]) + &form(&pems[1])).into());
        joined.push((form(&pems[1]) + &form(&pems[0])).into());
    }
    for lists in joined {
        fs::write(&file, &lists).expect("written");
        assert!(other.get(server.port, "/version").is_ok(), "{}", lists.escape_ascii());
        assert!(!server.accepts_client(&numbered, REVOKED), "{}", lists.escape_ascii());
    }
}
