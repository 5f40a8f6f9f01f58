//! Tests of certificate revocation lists.

use etcd_transport::Tls;

use crate::certificates::{presenting, revoke, trusting};
use crate::identity::{TestPki, refused};
use crate::log_capture::LogCapture;
use crate::member::{Member, dialer, get_who};

#[tokio::test]
async fn a_revoked_certificate_is_refused_from_the_next_connection_on() {
    let mut log = LogCapture::open();
    let pki = TestPki::new();
    let revoked = trusting(&pki.trusted, &pki.trusted.issue_numbered("revoked", 77));
    let revoked = dialer(Some(revoked));
    let list = revoke(&pki.trusted, 76);
    let member = Member::secure(Tls { crl_file: Some(list), ..pki.server() });
    let url = member.url("https");
    get_who(&revoked, &url).await.expect("not revoked yet");
    revoke(&pki.trusted, 77);
    refused(&revoked, &url).await;
    log.line_with(&[
        "rejected connection on client endpoint",
        "transport: certificate serial 4d revoked",
    ])
    .await;
    member.stop().await;
}

#[tokio::test]
async fn a_list_applies_with_any_signer_and_to_high_serial_numbers() {
    let pki = TestPki::new();
    // In DER a number whose first bit is set is written with a zero before it.
    let revoked = pki.trusted.issue_numbered("revoked", 0xff00_0000_0000_0077);
    let list = revoke(&pki.untrusted, 0xff00_0000_0000_0077);
    let member = Member::secure(Tls { crl_file: Some(list), ..pki.server() });
    refused(&dialer(Some(trusting(&pki.trusted, &revoked))), &member.url("https")).await;
    member.stop().await;
}

#[tokio::test]
async fn all_certificates_are_rejected_while_the_list_is_unreadable() {
    let mut log = LogCapture::open();
    let pki = TestPki::new();
    let list = pki.directory.path().join("trusted.crl");
    let member = Member::secure(Tls { crl_file: Some(list.clone()), ..pki.server() });
    log.line_with(&["WARN", "until their revocation list is there"]).await;
    let (client, url) = (pki.client(&pki.trusted, "somebody"), member.url("https"));
    refused(&client, &url).await;
    let rejected = "rejected connection on client endpoint";
    log.line_with(&[rejected, "trusted.crl", "no such file"]).await;
    revoke(&pki.trusted, 5);
    get_who(&client, &url).await.expect("the list is there and does not name it");
    std::fs::write(&list, "no list").expect("written");
    refused(&client, &url).await;
    log.line_with(&[rejected, "not a revocation list"]).await;
    member.stop().await;
}

#[tokio::test]
async fn a_client_without_a_certificate_is_not_checked_against_the_list() {
    let pki = TestPki::new();
    let identity = pki.trusted.issue("server", &["127.0.0.1"]);
    let absent = pki.directory.path().join("absent.crl");
    let member = Member::secure(Tls { crl_file: Some(absent), ..presenting(&identity) });
    let bare = Tls { trusted_ca_file: Some(pki.trusted.file()), ..Tls::default() };
    get_who(&dialer(Some(bare)), &member.url("https")).await.expect("nothing to look up");
    member.stop().await;
}
