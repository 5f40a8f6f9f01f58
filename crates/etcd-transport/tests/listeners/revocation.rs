//! Tests of certificate revocation lists.

use etcd_transport::{Dialer, SanCheck, Tls, Upgrade, Upgraded};
use http::HeaderMap;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use crate::certificates::{presenting, revoke, trusting};
use crate::identity::{TestPki, refused};
use crate::log_capture::LogCapture;
use crate::member::{Member, TIMEOUT, dialer, get_who, listen};

/// A connection that the listener has handed to a task of its service.
async fn upgraded(dialer: &Dialer, member: &Member) -> Upgraded {
    let (echo, urls) = (Upgrade { path: "/other", protocol: "other" }, [member.url("https")]);
    echo.dial(dialer, &urls, HeaderMap::new()).await.expect("a connection").expect("an upgrade").1
}

async fn echoes(connection: &mut Upgraded) -> bool {
    let exchange = async {
        connection.write_u8(7).await?;
        connection.flush().await?;
        connection.read_u8().await
    };
    timeout(TIMEOUT, exchange).await.expect("in time").is_ok()
}

#[tokio::test]
async fn the_open_connections_of_a_revoked_certificate_are_closed_and_no_others() {
    let pki = TestPki::new();
    let list = revoke(&pki.trusted, 76);
    let options =
        listen(&["https://127.0.0.1:0"], Some(Tls { crl_file: Some(list), ..pki.server() }));
    let members =
        [Member::client_listener(options.clone()), Member::peer_listener(options, SanCheck::Skip)];
    let [thief, other] = [("thief", 77), ("other", 78)].map(|(name, serial)| {
        dialer(Some(trusting(&pki.trusted, &pki.trusted.issue_numbered(name, serial))))
    });
    let mut connections = Vec::new();
    for member in &members {
        connections.push([upgraded(&thief, member).await, upgraded(&other, member).await]);
    }
    revoke(&pki.trusted, 77);
    for [mut of_thief, mut of_other] in connections {
        timeout(TIMEOUT, of_thief.read_u8()).await.expect("in time").expect_err("closed");
        assert!(echoes(&mut of_other).await);
    }
}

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
