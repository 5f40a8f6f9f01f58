//! Tests of certificate verification, and of the client identity that handlers see.

use etcd_test_certificates::{Authority, self_signed};
use etcd_transport::{Dialer, Error, SanCheck, Tls, TlsVersion};

use crate::certificates::{presenting, trusting};
use crate::log_capture::LogCapture;
use crate::member::{Member, check_health, dialer, get_who, listen};

/// Two CAs. The server has a certificate of the trusted CA, and requires one from clients.
pub(crate) struct TestPki {
    pub(crate) directory: tempfile::TempDir,
    pub(crate) trusted: Authority,
    pub(crate) untrusted: Authority,
}

impl TestPki {
    pub(crate) fn new() -> TestPki {
        let directory = tempfile::tempdir().expect("a directory");
        let trusted = Authority::new(directory.path(), "trusted");
        let untrusted = Authority::new(directory.path(), "strange");
        TestPki { directory, trusted, untrusted }
    }

    pub(crate) fn server(&self) -> Tls {
        trusting(&self.trusted, &self.trusted.issue("server", &["127.0.0.1"]))
    }

    /// A client that trusts the server's CA and presents a certificate of `authority`.
    pub(crate) fn client(&self, authority: &Authority, name: &str) -> Dialer {
        dialer(Some(trusting(&self.trusted, &authority.issue(name, &[]))))
    }
}

pub(crate) async fn refused(dialer: &Dialer, url: &str) -> String {
    let error = get_who(dialer, url).await.expect_err("refused");
    let status = check_health(dialer, &[url.to_owned()]).await.expect_err("refused for gRPC too");
    let reason = Dialer::reason(&status);
    assert!(reason.contains(&format!("{url}: ")), "{reason}");
    assert!(matches!(error, Error::Dial { .. } | Error::Exchange { .. }), "{error:?}");
    error.to_string()
}

#[tokio::test]
async fn the_common_name_of_the_client_reaches_the_handler() {
    let pki = TestPki::new();
    let member = Member::secure(pki.server());
    let client = pki.client(&pki.trusted, "root");
    let response = get_who(&client, &member.url("https")).await.expect("accepted");
    assert!(response.ends_with("as Some(\"root\")"), "{response}");
    check_health(&client, &[member.url("https")]).await.expect("accepted for gRPC");
    member.stop().await;
}

#[tokio::test]
async fn one_certificate_serves_a_member_as_server_and_as_client() {
    let pki = TestPki::new();
    let tls = pki.server();
    let member = Member::peer_listener(
        listen(&["https://127.0.0.1:0"], Some(tls.clone())),
        SanCheck::Verify,
    );
    let response = get_who(&dialer(Some(tls)), &member.url("https")).await.expect("accepted");
    assert!(response.ends_with("as Some(\"server\")"), "{response}");
    member.stop().await;
}

#[tokio::test]
async fn a_trusted_ca_file_alone_requires_client_certificates() {
    let mut log = LogCapture::open();
    let pki = TestPki::new();
    let member = Member::secure(pki.server());
    let bare = Tls { trusted_ca_file: Some(pki.trusted.file()), ..Tls::default() };
    let error = refused(&dialer(Some(bare)), &member.url("https")).await;
    assert!(error.contains("remote error: tls: certificate required"), "{error}");
    let substrings = [
        "WARN",
        "rejected connection on client endpoint",
        "127.0.0.1:",
        "didn't provide a certificate",
    ];
    log.line_with(&substrings).await;
    member.stop().await;
}

#[tokio::test]
async fn a_certificate_of_another_authority_is_refused() {
    let mut log = LogCapture::open();
    let pki = TestPki::new();
    let options = listen(&["https://127.0.0.1:0"], Some(pki.server()));
    let member = Member::peer_listener(options, SanCheck::Verify);
    refused(&pki.client(&pki.untrusted, "root"), &member.url("https")).await;
    log.line_with(&["rejected connection on peer endpoint", "UnknownIssuer"]).await;
    member.stop().await;
}

#[tokio::test]
async fn a_server_with_another_ca_or_name_is_rejected() {
    let pki = TestPki::new();
    let member = Member::secure(pki.server());
    let distrusting =
        dialer(Some(Tls { trusted_ca_file: Some(pki.untrusted.file()), ..pki.server() }));
    let url = member.url("https");
    let error = refused(&distrusting, &url).await;
    assert!(error.starts_with(&format!("cannot reach {url}: ")), "{error}");
    assert!(error.contains("UnknownIssuer"), "{error}");
    let by_name = format!("https://localhost:{}", member.address.port());
    let error = refused(&dialer(Some(pki.server())), &by_name).await;
    assert!(error.contains("not valid for name"), "{error}");
    member.stop().await;
}

#[tokio::test]
async fn a_peer_must_connect_from_an_address_its_certificate_names() {
    let mut log = LogCapture::open();
    let pki = TestPki::new();
    let options = listen(&["https://127.0.0.1:0"], Some(pki.server()));
    let elsewhere = trusting(&pki.trusted, &pki.trusted.issue("elsewhere", &["10.9.8.7"]));
    let elsewhere = dialer(Some(elsewhere));
    let strict = Member::peer_listener(options.clone(), SanCheck::Verify);
    refused(&elsewhere, &strict.url("https")).await;
    log.line_with(&["rejected connection on peer endpoint", "valid for 10.9.8.7, not 127.0.0.1"])
        .await;
    get_who(&pki.client(&pki.trusted, "nameless"), &strict.url("https"))
        .await
        .expect("a certificate without names may come from anywhere");
    let metrics = Member::metrics_listener(options.clone());
    refused(&elsewhere, &metrics.url("https")).await;
    log.line_with(&["rejected connection on client endpoint", "valid for 10.9.8.7, not 127.0.0.1"])
        .await;
    metrics.stop().await;
    let lax = Member::peer_listener(options.clone(), SanCheck::Skip);
    get_who(&elsewhere, &lax.url("https")).await.expect("the check can be left out");
    let client_listener = Member::client_listener(options);
    get_who(&elsewhere, &client_listener.url("https")).await.expect("clients are not checked");
}

#[tokio::test]
async fn only_allowed_common_names_are_accepted() {
    let mut log = LogCapture::open();
    let pki = TestPki::new();
    let tls = Tls { allowed_common_names: vec!["alice".to_owned()], ..pki.server() };
    let member = Member::secure(tls);
    let url = member.url("https");
    get_who(&pki.client(&pki.trusted, "alice"), &url).await.expect("allowed");
    refused(&pki.client(&pki.trusted, "mallory"), &url).await;
    log.line_with(&["client certificate authentication failed"]).await;
    member.stop().await;
}

#[tokio::test]
async fn only_allowed_hostnames_are_accepted() {
    let pki = TestPki::new();
    let allowed = ["a.example.com", "*.example.org", "10.1.2.3", "[::9]"].map(str::to_owned);
    let tls = Tls { allowed_hostnames: allowed.to_vec(), ..pki.server() };
    let member = Member::secure(tls);
    let url = member.url("https");
    for (common_name, name, is_allowed) in [
        ("exact", "a.example.com", true),
        ("wildcard", "*.example.com", true),
        ("other", "b.example.com", false),
        ("literal", "*.EXAMPLE.org", true),
        ("below", "a.example.org", false),
        ("address", "10.1.2.3", true),
        ("bracketed", "::9", true),
        ("neighbour", "10.1.2.4", false),
    ] {
        let identity = trusting(&pki.trusted, &pki.trusted.issue(common_name, &[name]));
        let response = get_who(&dialer(Some(identity)), &url).await;
        assert_eq!(response.is_ok(), is_allowed, "{name}: {response:?}");
    }
    member.stop().await;
}

#[tokio::test]
async fn keys_of_every_kind_serve_and_dial() {
    let pki = TestPki::new();
    let kinds = [
        ("p256", &rcgen::PKCS_ECDSA_P256_SHA256),
        ("p384", &rcgen::PKCS_ECDSA_P384_SHA384),
        ("p521", &rcgen::PKCS_ECDSA_P521_SHA512),
        ("ed25519", &rcgen::PKCS_ED25519),
        ("rsa", &rcgen::PKCS_RSA_SHA256),
    ];
    for (name, kind) in kinds {
        let key = rcgen::KeyPair::generate_for(kind).expect("a key");
        let identity = pki.trusted.issue_for(&key, name, &["127.0.0.1"]);
        let tls = trusting(&pki.trusted, &identity);
        let member = Member::secure(tls.clone());
        let response = get_who(&dialer(Some(tls)), &member.url("https")).await.expect(name);
        assert!(response.ends_with(&format!("as Some({name:?})")), "{response}");
        member.stop().await;
    }
}

#[tokio::test]
async fn a_version_1_client_certificate_is_accepted_if_a_trusted_ca_signed_it() {
    let mut log = LogCapture::open();
    let pki = TestPki::new();
    for version in [TlsVersion::Tls12, TlsVersion::Tls13] {
        let member = Member::secure(Tls { max_version: Some(version), ..pki.server() });
        let url = member.url("https");
        let old = pki.trusted.issue("old", &[]);
        old.make_version_1(&pki.trusted);
        let old = trusting(&pki.trusted, &old);
        let response = get_who(&dialer(Some(old)), &url).await.expect("accepted");
        assert!(response.ends_with("as Some(\"old\")"), "{response}");

        let forged = pki.trusted.issue("forged", &[]);
        forged.make_version_1(&pki.untrusted);
        let forged = dialer(Some(trusting(&pki.trusted, &forged)));
        refused(&forged, &url).await;
        log.line_with(&["rejected connection", "UnknownIssuer"]).await;
        member.stop().await;
    }
}

#[tokio::test]
async fn a_certificate_that_is_its_own_authority_serves_a_cluster() {
    let directory = tempfile::tempdir().expect("a directory");
    let own = self_signed(directory.path(), &["127.0.0.1"]);
    let tls = Tls { trusted_ca_file: Some(own.certificate.clone()), ..presenting(&own) };
    let member = Member::secure(tls.clone());
    get_who(&dialer(Some(tls.clone())), &member.url("https")).await.expect("trusted by itself");
    let by_name = format!("https://localhost:{}", member.address.port());
    get_who(&dialer(Some(tls)), &by_name).await.expect_err("the name is still checked");
    member.stop().await;
}

#[tokio::test]
async fn members_with_self_signed_certificates_connect_to_each_other() {
    let directory = tempfile::tempdir().expect("a directory");
    let urls = ["https://127.0.0.1:0".to_owned(), "https://localhost:0".to_owned()];
    let make = |name: &str| {
        Tls::self_signed(&directory.path().join("fixtures").join(name), &urls, 1)
            .expect("a certificate")
    };
    let (one, other) = (make("one"), make("other"));
    let key_before = std::fs::read(directory.path().join("fixtures/one/key.pem")).expect("read");
    let member = Member::secure(one);
    get_who(&dialer(Some(other)), &member.url("https")).await.expect("not verified");
    let verifying = Tls {
        trusted_ca_file: Some(directory.path().join("fixtures/one/cert.pem")),
        ..Tls::default()
    };
    get_who(&dialer(Some(verifying)), &member.url("https")).await.expect("names its listen hosts");
    make("one");
    let key_after = std::fs::read(directory.path().join("fixtures/one/key.pem")).expect("read");
    assert_eq!(key_before, key_after, "files that are there are used as they are");
    member.stop().await;
}
