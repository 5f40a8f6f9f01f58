//! Tests of replacing certificates, keys and CA files while a member runs.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use etcd_test_certificates::{Authority, Identity, rename_over};
use etcd_transport::{Dialer, Tls};

use crate::certificates::{presenting, trusting};
use crate::identity::{TestPki, refused};
use crate::log_capture::LogCapture;
use crate::member::{Member, check_health, dialer, get_who};

/// A dialer without a certificate that trusts an authority.
fn trust(authority: &Authority) -> Dialer {
    dialer(Some(Tls { trusted_ca_file: Some(authority.file()), ..Tls::default() }))
}

#[tokio::test]
async fn a_replaced_server_certificate_is_presented_at_the_next_handshake() {
    let pki = TestPki::new();
    let presented = pki.trusted.issue("shown", &["127.0.0.1"]);
    let member = Member::secure(presenting(&presented));
    let url = member.url("https");
    let (old, new) = (trust(&pki.trusted), trust(&pki.untrusted));
    get_who(&old, &url).await.expect("the old certificate");
    get_who(&new, &url).await.expect_err("not the new one yet");
    presented.replace_with(&pki.untrusted.issue("next", &["127.0.0.1"]));
    get_who(&new, &url).await.expect("the new certificate");
    get_who(&old, &url).await.expect_err("the old certificate is replaced");
    member.stop().await;
}

#[tokio::test]
async fn files_that_cannot_be_used_change_nothing_and_are_logged_once() {
    let mut log = LogCapture::open();
    let pki = TestPki::new();
    let presented = pki.trusted.issue("shown", &["127.0.0.1"]);
    let member = Member::secure(presenting(&presented));
    let (client, url) = (trust(&pki.trusted), member.url("https"));
    let next = pki.trusted.issue("next", &["127.0.0.1"]);
    let kept = "keeping their previous contents";

    fs::copy(&next.key, &presented.key).expect("copied");
    for _ in 0..5 {
        get_who(&client, &url).await.expect("the previous certificate and key");
    }
    let line = log.line_with(&["WARN", kept, "does not match"]).await;
    assert!(line.contains("trusted-shown.pem"), "the files are named: {line}");
    fs::remove_file(&presented.certificate).expect("removed");
    for _ in 0..5 {
        get_who(&client, &url).await.expect("the previous certificate and key");
    }
    log.line_with(&["WARN", kept, "no such file"]).await;
    fs::copy(&next.certificate, &presented.certificate).expect("copied");
    for _ in 0..5 {
        get_who(&client, &url).await.expect("the new pair");
    }
    log.line_with(&["INFO", "TLS files have changed; using them"]).await;
    member.stop().await;
    let more = log.lines();
    assert!(!more.iter().any(|line| line.contains("TLS files")), "logged once: {more:?}");
}

#[tokio::test]
async fn a_replaced_ca_file_applies_to_the_next_handshake() {
    let pki = TestPki::new();
    let file = pki.directory.path().join("current.pem");
    fs::copy(pki.trusted.file(), &file).expect("copied");
    let tls = Tls { trusted_ca_file: Some(file.clone()), ..pki.server() };
    let member = Member::secure(tls);
    let url = member.url("https");
    let old = pki.client(&pki.trusted, "old");
    let new = pki.client(&pki.untrusted, "new");
    get_who(&old, &url).await.expect("issued by the first CA");
    refused(&new, &url).await;
    rename_over(&pki.untrusted.file(), &file);
    get_who(&new, &url).await.expect("issued by the second CA");
    refused(&old, &url).await;
    fs::write(&file, "no certificate").expect("written");
    get_who(&new, &url).await.expect("the last valid CA file applies");
    refused(&old, &url).await;
    member.stop().await;
}

#[tokio::test]
async fn a_dialer_uses_its_current_files_for_each_connection() {
    let pki = TestPki::new();
    let presented = pki.trusted.issue("first", &[]);
    let file = pki.directory.path().join("current.pem");
    fs::copy(pki.trusted.file(), &file).expect("copied");
    let dialer =
        dialer(Some(Tls { trusted_ca_file: Some(file.clone()), ..presenting(&presented) }));
    let member = Member::secure(pki.server());
    let url = member.url("https");
    let response = get_who(&dialer, &url).await.expect("accepted");
    assert!(response.ends_with("as Some(\"first\")"), "{response}");
    presented.replace_with(&pki.trusted.issue("second", &[]));
    let response = get_who(&dialer, &url).await.expect("accepted");
    assert!(response.ends_with("as Some(\"second\")"), "{response}");
    check_health(&dialer, std::slice::from_ref(&url)).await.expect("gRPC too");
    rename_over(&pki.untrusted.file(), &file);
    let error = get_who(&dialer, &url).await.expect_err("the server is of the other authority");
    assert!(error.to_string().contains("UnknownIssuer"), "{error}");
    member.stop().await;
}

/// Replaces a certificate and its key in one of three ways, one of which briefly leaves a truncated
/// file.
fn rotate(presented: &Identity, next: &Identity, turn: usize) {
    match turn % 3 {
        0 => {
            rename_over(&next.certificate, &presented.certificate);
            rename_over(&next.key, &presented.key);
        }
        1 => {
            rename_over(&next.key, &presented.key);
            fs::write(&presented.certificate, "-----BEGIN CERTIFICATE-----").expect("written");
            rename_over(&next.certificate, &presented.certificate);
        }
        _ => presented.replace_with(next),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replacing_certificates_under_load_fails_no_request() {
    let pki = TestPki::new();
    let presented = pki.trusted.issue("shown", &["127.0.0.1"]);
    let member = Member::secure(trusting(&pki.trusted, &presented));
    let url = member.url("https");
    let (stop, answered) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
    let callers: Vec<_> = (0..4)
        .map(|number| {
            let own = pki.trusted.issue(&format!("caller{number}"), &[]);
            let dialer = dialer(Some(trusting(&pki.trusted, &own)));
            let (stop, answered, url) = (stop.clone(), answered.clone(), url.clone());
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    get_who(&dialer, &url).await.expect("every connection is served");
                    answered.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    for turn in 0..30 {
        let next = pki.trusted.issue(&format!("next{turn}"), &["127.0.0.1"]);
        rotate(&presented, &next, turn);
        let enough = answered.load(Ordering::Relaxed) + 8;
        while answered.load(Ordering::Relaxed) < enough {
            assert!(callers.iter().all(|caller| !caller.is_finished()), "a caller failed");
            tokio::task::yield_now().await;
        }
    }
    stop.store(true, Ordering::Relaxed);
    for caller in callers {
        caller.await.expect("no request failed");
    }
    member.stop().await;
}
