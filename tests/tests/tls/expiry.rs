//! The metric of when certificates expire.

use super::server::Server;
use etcd_test_certificates::{Authority, Flaw};
use etcd_tests::process::server_is_ours;
use etcd_tests::{Scrape, ports};
use std::fs;
use std::path::Path;
use std::process::Command;

/// The end of a certificate's validity, according to openssl.
fn not_after(file: &Path) -> f64 {
    let line = r#"date +%s -d "$(openssl x509 -noout -enddate -in "$0" | cut -d= -f2)""#;
    let output = Command::new("sh").args(["-c", line]).arg(file).output().expect("sh runs");
    String::from_utf8_lossy(&output.stdout).trim().parse().expect("a number")
}

#[test]
fn the_metric_follows_the_files_in_use_without_a_handshake() {
    if !server_is_ours() {
        return;
    }
    let mut server = Server::prepare();
    let url = format!("http://127.0.0.1:{}", ports::free());
    server.member.set_flag("--listen-metrics-urls", &url);
    server.require_client_certificates();
    server.serve();
    let metric = |file: &str| {
        Scrape::of(&url)
            .value(&format!("etcd_tls_certificate_expiration_timestamp_seconds{{file=\"{file}\"}}"))
    };
    let expired = Authority::flawed(&server.path(""), "old", Flaw::Expired);
    let (old, own) = (expired.itself(), &server.identity);
    let (early, late) = (not_after(&old.certificate), not_after(&own.certificate));
    let presented = || ["cert-file", "peer-cert-file", "peer-client-cert-file"].map(metric);
    fs::copy(&old.certificate, &own.certificate).expect("copied");
    assert_eq!(presented(), [late; 3], "the key does not match yet");
    fs::copy(&old.key, &own.key).expect("copied");
    assert_eq!(presented(), [early; 3]);

    let (bundle, renewed) = (server.trusted.file(), expired.renewed("renewed"));
    let after_renewal = not_after(&bundle).min(not_after(&renewed));
    assert!(early < after_renewal);
    for (added, expected) in [(expired.file(), early), (renewed, after_renewal)] {
        let texts = [&bundle, &added].map(|file| fs::read(file).expect("read"));
        fs::write(&bundle, texts.concat()).expect("written");
        assert_eq!(["trusted-ca-file", "peer-trusted-ca-file"].map(metric), [expected; 2]);
    }
}
