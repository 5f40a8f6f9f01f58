//! Tests of resumed TLS sessions.

use std::path::Path;
use std::sync::Arc;

use etcd_test_certificates::Identity;
use etcd_transport::{AnyServer, Tls};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, HandshakeKind, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::certificates::revoke;
use crate::identity::TestPki;
use crate::member::Member;

/// A client that offers its sessions.
fn client(identity: &Identity, version: &'static SupportedProtocolVersion) -> TlsConnector {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider.clone());
    let builder = builder.with_protocol_versions(&[version]).expect("a known version").dangerous();
    let certificate = CertificateDer::from_pem_file(&identity.certificate).expect("PEM");
    let key = PrivateKeyDer::from_pem_file(&identity.key).expect("PEM");
    let builder = builder.with_custom_certificate_verifier(Arc::new(AnyServer::new(provider)));
    Arc::new(builder.with_client_auth_cert(vec![certificate], key).expect("a pair")).into()
}

/// Whether a new connection was resumed, and whether it was served as the user `app`.
async fn connect(client: &TlsConnector, member: &Member) -> (bool, bool) {
    let socket = TcpStream::connect(member.address).await.expect("a listener");
    let Ok(mut stream) = client.connect(member.address.ip().into(), socket).await else {
        return (false, false);
    };
    let mut response = String::new();
    // A refused client may fail at either step.
    drop(stream.write_all(b"GET /who HTTP/1.1\r\nConnection: close\r\n\r\n").await);
    drop(stream.read_to_string(&mut response).await);
    let is_resumed = stream.get_ref().1.handshake_kind() == Some(HandshakeKind::Resumed);
    (is_resumed, response.ends_with(r#"as Some("app")"#))
}

#[tokio::test]
async fn a_session_is_resumed_until_its_certificate_is_revoked_or_its_ca_removed() {
    let revoke_it = |pki: &TestPki, _: &Path| drop(revoke(&pki.trusted, 77));
    let remove_ca = |pki: &TestPki, file: &Path| drop(std::fs::copy(pki.untrusted.file(), file));
    for version in rustls::ALL_VERSIONS {
        for end in [revoke_it, remove_ca] {
            let pki = TestPki::new();
            let client = client(&pki.trusted.issue_numbered("app", 77), version);
            let crl_file = Some(revoke(&pki.trusted, 76));
            let member = Member::secure(Tls { crl_file, ..pki.server() });
            assert_eq!(connect(&client, &member).await, (false, true));
            for _ in 0..3 {
                assert_eq!(connect(&client, &member).await, (true, true), "{version:?}");
            }
            end(&pki, &pki.trusted.file());
            assert_eq!(connect(&client, &member).await, (false, false), "{version:?}");
            member.stop().await;
        }
    }
}
