//! Certificate verifiers for rustls. Beyond the chain, they check etcd's lists of allowed names.

use std::sync::Arc;

use etcd_x509::{Certificate, Role, verify_chain, verify_hostname};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved,
    SignatureScheme,
};
use webpki::RawPublicKeyEntity;

use crate::tls::certificate::Chain;
use crate::tls::failure::{explain, refuse};
use crate::tls::trust_store::TrustStore;

/// An error for which rustls sends the alert `bad_certificate`.
const BAD_CERTIFICATE: CertificateError = CertificateError::BadEncoding;

/// The allowed names. They apply to both client and server certificates.
#[derive(Debug, Default)]
pub(crate) struct AllowedNames {
    /// When not empty, the leaf's common name must be one of these.
    pub(crate) common_names: Vec<String>,
    /// When not empty, the leaf must be valid for one of these host names or IP addresses.
    pub(crate) hostnames: Vec<String>,
}

impl AllowedNames {
    fn check(&self, leaf: &Certificate) -> Result<(), Error> {
        let AllowedNames { common_names, hostnames } = self;
        let has_common_name = common_names.iter().any(|name| leaf.common_name() == Some(name));
        let has_hostname = hostnames.iter().any(|name| verify_hostname(leaf, name).is_ok());
        if (common_names.is_empty() || has_common_name) && (hostnames.is_empty() || has_hostname) {
            return Ok(());
        }
        // The message is etcd's, as operators search logs for it.
        Err(refuse(BAD_CERTIFICATE, "client certificate authentication failed"))
    }
}

/// Accepts certificates that are trusted and have an allowed name.
#[derive(Debug)]
pub(crate) struct Verifier {
    pub(crate) allowed_names: AllowedNames,
    pub(crate) trusted: TrustStore,
    /// The CA names that the server sends in its certificate request.
    pub(crate) hints: Vec<DistinguishedName>,
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    /// Checks the certificates of an earlier handshake as a new one would at `now`.
    pub(crate) fn verify_again(&self, chain: &Chain, now: UnixTime) -> Result<(), String> {
        let (leaf, intermediates) = chain.0.split_first().ok_or("no certificate")?;
        explain(|| self.verify_client_cert(leaf, intermediates, now).map(drop))
    }

    /// Whether this accepts every certificate that one CA of `other` issues.
    pub(crate) fn covers(&self, other: &Verifier) -> bool {
        let AllowedNames { common_names, hostnames } = &self.allowed_names;
        let (own, others) = (self.trusted.certificates(), other.trusted.certificates());
        let now = i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX);
        let is_trusted = |ca: &Certificate| {
            own.iter().any(|it| it.subject() == ca.subject() && it.public_key() == ca.public_key())
                || verify_chain(ca, others, own, Role::Client, now).is_ok()
        };
        common_names.is_empty() && hostnames.is_empty() && others.iter().any(is_trusted)
    }

    fn verify(
        &self,
        leaf: &Certificate,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
    ) -> Result<(), Error> {
        let intermediates: Vec<_> = intermediates.iter().map(parse).collect::<Result<_, _>>()?;
        let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
        verify_chain(leaf, &intermediates, self.trusted.certificates(), role, now)
            .map_err(|error| refusal(&error, role))?;
        self.allowed_names.check(leaf)
    }
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(&parse(end_entity)?, intermediates, Role::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Also checks that a server's certificate names its host.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    pub(crate) verifier: Arc<Verifier>,
    /// Replaces the name that rustls passes.
    pub(crate) host: Option<String>,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let leaf = parse(end_entity)?;
        let name = server_name.to_str();
        verify_hostname(&leaf, self.host.as_deref().unwrap_or(&name))
            .map_err(|error| refusal(&error, Role::Server))?;
        self.verifier.verify(&leaf, intermediates, Role::Server, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.verifier.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.verifier.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.verifier.algorithms.supported_schemes()
    }
}

/// Accepts any certificate of a server that proves possession of its key. This is for clusters with
/// self-signed certificates.
#[derive(Debug)]
pub struct AnyServer(Arc<CryptoProvider>);

impl AnyServer {
    /// A verifier that checks handshake signatures with the algorithms of `provider`.
    pub fn new(provider: Arc<CryptoProvider>) -> AnyServer {
        AnyServer(provider)
    }
}

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signature, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.0.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signature, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

fn parse(der: &CertificateDer<'_>) -> Result<Certificate, Error> {
    Certificate::parse(der).map_err(|error| {
        refuse(BAD_CERTIFICATE, &format!("tls: failed to parse certificate: {error}"))
    })
}

/// Refuses a certificate with the alert that Go sends. Go's clients send `bad_certificate` whatever
/// the error.
fn refusal(error: &etcd_x509::Error, role: Role) -> Error {
    let alert = match (role, error) {
        (Role::Client, etcd_x509::Error::UnknownAuthority(_)) => CertificateError::UnknownIssuer,
        (Role::Client, etcd_x509::Error::Expired(_)) => CertificateError::Expired,
        _ => BAD_CERTIFICATE,
    };
    refuse(alert, &format!("tls: failed to verify certificate: {error}"))
}

/// Checks a handshake's signature by the bare key. rustls's function of this name would parse the
/// certificate by webpki's rules.
fn verify_tls12_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let scheme = algorithms.mapping.iter().find(|(scheme, _)| *scheme == signature.scheme);
    let (_, possible) = scheme.ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    let certificate = parse(certificate)?;
    let key = SubjectPublicKeyInfoDer::from(certificate.public_key());
    let key = RawPublicKeyEntity::try_from(&key).map_err(|_| bad_signature())?;
    let is_valid = possible
        .iter()
        .any(|algorithm| key.verify_signature(*algorithm, message, signature.signature()).is_ok());
    is_valid.then(HandshakeSignatureValid::assertion).ok_or_else(bad_signature)
}

fn verify_tls13_signature(
    message: &[u8],
    certificate: &CertificateDer<'_>,
    signature: &DigitallySignedStruct,
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<HandshakeSignatureValid, Error> {
    let certificate = parse(certificate)?;
    let key = SubjectPublicKeyInfoDer::from(certificate.public_key());
    verify_tls13_signature_with_raw_key(message, &key, signature, algorithms)
        .map_err(|_| bad_signature())
}

fn bad_signature() -> Error {
    let reason = "tls: invalid signature by the certificate (the other side has another key, or an \
                  RSA key of fewer than 2048 bits)";
    refuse(CertificateError::BadSignature, reason)
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use etcd_test_certificates::{Authority, Flaw};
    use rustls::crypto::aws_lc_rs;

    use super::*;

    fn certificate(file: &Path) -> CertificateDer<'static> {
        let text = std::fs::read(file).expect("read");
        crate::tls::pem::certificates(&text).next().expect("PEM")
    }

    #[test]
    fn validity_is_checked_at_each_verification() {
        let directory = tempfile::tempdir().expect("a directory");
        let authority = Authority::flawed(directory.path(), "ca", Flaw::Expired);
        let client = authority.issue("client", &[]);
        let signed = certificate(&client.certificate);
        client.make_version_1(&authority);
        let presented = [certificate(&authority.file()), signed, certificate(&client.certificate)];
        let verifier = Verifier {
            allowed_names: AllowedNames::default(),
            trusted: TrustStore::File(vec![parse(&presented[0]).expect("a good certificate")]),
            hints: Vec::new(),
            algorithms: aws_lc_rs::default_provider().signature_verification_algorithms,
        };
        for (seconds, is_valid) in [(1_500_000_000, true), (1_600_000_000, false)] {
            let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            for certificate in &presented {
                let verified = verifier.verify_client_cert(certificate, &[], now);
                assert_eq!(verified.is_ok(), is_valid, "{seconds}: {verified:?}");
            }
        }
    }
}
