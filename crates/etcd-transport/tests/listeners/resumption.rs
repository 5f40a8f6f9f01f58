//! Tests of resumed TLS sessions.

use std::path::Path;
use std::sync::Arc;

use etcd_test_certificates::Identity;
use etcd_transport::{AnyServer, Tls};
use rustls::client::{Resumption, Tls12Resumption};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, HandshakeKind, SupportedProtocolVersion};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_util::io::InspectReader;

use crate::certificates::revoke;
use crate::identity::TestPki;
use crate::member::Member;

/// The ways to resume. A client of TLS 1.2 that gets a ticket offers that, and not its session ID.
const WAYS: [Way; 3] = [
    (&TLS13, Tls12Resumption::Disabled),
    (&TLS12, Tls12Resumption::SessionIdOnly),
    (&TLS12, Tls12Resumption::SessionIdOrTickets),
];

type Way = (&'static SupportedProtocolVersion, Tls12Resumption);

/// A client that offers its sessions.
fn client(identity: &Identity, (version, tls12): Way) -> TlsConnector {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider.clone());
    let builder = builder.with_protocol_versions(&[version]).expect("a known version").dangerous();
    let certificate = CertificateDer::from_pem_file(&identity.certificate).expect("PEM");
    let key = PrivateKeyDer::from_pem_file(&identity.key).expect("PEM");
    let builder = builder.with_custom_certificate_verifier(Arc::new(AnyServer::new(provider)));
    let mut config = builder.with_client_auth_cert(vec![certificate], key).expect("a pair");
    config.resumption = Resumption::default().tls12_resumption(tls12);
    Arc::new(config).into()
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

/// Go's client knows no other way to resume with TLS 1.2.
#[tokio::test]
async fn a_client_of_tls_1_2_gets_a_ticket() {
    /// An unencrypted handshake record of 42 bytes with the message NewSessionTicket (RFC 5077, 3.3).
    const TICKET_RECORD: [u8; 6] = [22, 3, 3, 0, 42, 4];
    let pki = TestPki::new();
    let way = (&TLS12, Tls12Resumption::SessionIdOrTickets);
    let client = client(&pki.trusted.issue("app", &[]), way);
    let member = Member::secure(pki.server());
    let mut received = Vec::new();
    let socket = TcpStream::connect(member.address).await.expect("a listener");
    let socket = InspectReader::new(socket, |bytes| received.extend_from_slice(bytes));
    drop(client.connect(member.address.ip().into(), socket).await.expect("a handshake"));
    assert!(received.windows(TICKET_RECORD.len()).any(|bytes| bytes == TICKET_RECORD));
    member.stop().await;
}

#[tokio::test]
async fn a_session_is_resumed_until_its_certificate_is_revoked_or_its_ca_removed() {
    let revoke_it = |pki: &TestPki, _: &Path| drop(revoke(&pki.trusted, 77));
    let remove_ca = |pki: &TestPki, file: &Path| drop(std::fs::copy(pki.untrusted.file(), file));
    for way in WAYS {
        for end in [revoke_it, remove_ca] {
            let pki = TestPki::new();
            let client = client(&pki.trusted.issue_numbered("app", 77), way);
            let crl_file = Some(revoke(&pki.trusted, 76));
            let member = Member::secure(Tls { crl_file, ..pki.server() });
            assert_eq!(connect(&client, &member).await, (false, true));
            for _ in 0..3 {
                assert_eq!(connect(&client, &member).await, (true, true), "{way:?}");
            }
            end(&pki, &pki.trusted.file());
            assert_eq!(connect(&client, &member).await, (false, false), "{way:?}");
            member.stop().await;
        }
    }
}
