//! Tests of which certificates a trusted CA file accepts, by Go's rules, which are etcd's.

use std::path::{Path, PathBuf};

use etcd_test_certificates::{Authority, Flaw, Identity};
use etcd_transport::{SanCheck, Tls};

use crate::certificates::presenting;
use crate::identity::{TestPki, refused};
use crate::log_capture::LogCapture;
use crate::member::{Member, check_health, dialer, get_who, listen};

const NAMES: [&str; 1] = ["127.0.0.1"];

/// Whether a certificate was accepted by each kind of listener, and by a dialer.
#[derive(Debug, PartialEq, Eq)]
struct Accepted {
    by_client_listener: bool,
    by_peer_listener: bool,
    by_dialer: bool,
}

const EVERYWHERE: Accepted =
    Accepted { by_client_listener: true, by_peer_listener: true, by_dialer: true };
const NOWHERE: Accepted =
    Accepted { by_client_listener: false, by_peer_listener: false, by_dialer: false };
const AS_SERVER: Accepted =
    Accepted { by_client_listener: false, by_peer_listener: false, by_dialer: true };

impl TestPki {
    /// Checks where an identity is accepted if `file` is the trusted CA file.
    async fn accepted(&self, file: &Path, presented: &Identity) -> Accepted {
        let trusting = |identity: &Identity, file: PathBuf| Tls {
            trusted_ca_file: Some(file),
            ..presenting(identity)
        };
        let good = self.trusted.issue("good", &NAMES);
        let options = || listen(&["https://127.0.0.1:0"], Some(trusting(&good, file.to_owned())));
        let client = dialer(Some(trusting(presented, self.trusted.file())));
        let client_listener = Member::client_listener(options());
        let peer_listener = Member::peer_listener(options(), SanCheck::Verify);
        let server = Member::secure(presenting(presented));
        let verifying = dialer(Some(trusting(&good, file.to_owned())));
        let mut results = Vec::new();
        for (dialer, member) in
            [(&client, client_listener), (&client, peer_listener), (&verifying, server)]
        {
            let url = member.url("https");
            let is_accepted = get_who(dialer, &url).await.is_ok();
            match is_accepted {
                true => check_health(dialer, &[url]).await.expect("accepted for gRPC too"),
                false => drop(refused(dialer, &url).await),
            }
            results.push(is_accepted);
            member.stop().await;
        }
        Accepted {
            by_client_listener: results[0],
            by_peer_listener: results[1],
            by_dialer: results[2],
        }
    }
}

#[tokio::test]
async fn a_trusted_certificate_is_a_trust_anchor_only_if_it_may_sign() {
    let pki = TestPki::new();
    let directory = pki.directory.path();
    for (flaw, by_itself, signed) in [
        (Flaw::NotAnAuthority, EVERYWHERE, NOWHERE),
        (Flaw::WithoutConstraints, EVERYWHERE, NOWHERE),
        (Flaw::MaySignNothing, EVERYWHERE, NOWHERE),
        (Flaw::Expired, NOWHERE, NOWHERE),
        (Flaw::NotYetValid, NOWHERE, NOWHERE),
        (Flaw::ForServers, AS_SERVER, AS_SERVER),
        (Flaw::WithoutIntermediates, EVERYWHERE, EVERYWHERE),
    ] {
        let authority = Authority::flawed(directory, "somebody", flaw);
        let file = authority.file();
        let itself = authority.itself();
        assert_eq!(pki.accepted(&file, &itself).await, by_itself, "{flaw:?}, itself");
        let root = authority.issue("root", &NAMES);
        assert_eq!(pki.accepted(&file, &root).await, signed, "{flaw:?}, signed by it");
        root.make_version_1(&authority);
        let old = pki.accepted(&file, &root).await;
        let expected = Accepted { by_dialer: false, ..signed };
        assert_eq!(old, expected, "{flaw:?}, signed by it in version 1");
    }
}

#[tokio::test]
async fn the_path_length_constraint_of_a_ca_is_enforced() {
    let pki = TestPki::new();
    let directory = pki.directory.path();
    let plain = Authority::new(directory, "plain");
    let below = plain.intermediate("below").issue("somebody", &NAMES);
    assert_eq!(pki.accepted(&plain.file(), &below).await, EVERYWHERE);
    let last = Authority::flawed(directory, "last", Flaw::WithoutIntermediates);
    let below = last.intermediate("below-last").issue("somebody", &NAMES);
    assert_eq!(pki.accepted(&last.file(), &below).await, NOWHERE);
}

#[tokio::test]
async fn a_root_of_version_1_is_an_authority() {
    let pki = TestPki::new();
    let old = Authority::new(pki.directory.path(), "old");
    old.itself().make_version_1(&old);
    let signed = old.issue("somebody", &NAMES);
    assert_eq!(pki.accepted(&old.file(), &signed).await, EVERYWHERE);
}

#[tokio::test]
async fn a_ca_renewed_with_the_same_key_verifies_its_old_certificates() {
    let pki = TestPki::new();
    let directory = pki.directory.path();
    let expired = Authority::flawed(directory, "expired", Flaw::Expired);
    let client = expired.issue("somebody", &NAMES);
    let renewed = expired.renewed("renewed");
    let both = directory.join("both.pem");
    let text = [expired.file(), renewed].map(|file| std::fs::read(file).expect("read")).concat();
    std::fs::write(&both, text).expect("written");
    assert_eq!(pki.accepted(&both, &client).await, EVERYWHERE);
}

#[tokio::test]
async fn the_log_names_the_authority_that_has_expired() {
    let mut log = LogCapture::open();
    let pki = TestPki::new();
    let expired = Authority::flawed(pki.directory.path(), "expired", Flaw::Expired);
    pki.accepted(&expired.file(), &expired.issue("somebody", &NAMES)).await;
    let substrings = ["rejected connection on client endpoint", "authority CN=expired", "2020"];
    log.line_with(&substrings).await;
}
