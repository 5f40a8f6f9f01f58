//! Certificate verifiers for rustls. Beyond the chain, they check etcd's lists of allowed names.

use std::fmt::Debug;
use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError};

use crate::trust_store::{Role, TrustStore};
use crate::{certificate, x509_v1};

/// Why a certificate fails the check of allowed names.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    /// The message is etcd's, as operators search logs for it.
    #[error("client certificate authentication failed")]
    NotAllowed,
    #[error("certificate cannot be read: {0}")]
    Unreadable(String),
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(refusal))))
    }
}

/// The allowed names. They apply to both client and server certificates.
#[derive(Debug, Default)]
pub(crate) struct AllowedNames {
    /// When not empty, the leaf's common name must be one of these.
    pub(crate) common_names: Vec<String>,
    /// When not empty, the leaf must be valid for one of these host names or IP addresses.
    pub(crate) hostnames: Vec<String>,
}

impl AllowedNames {
    fn check(&self, end_entity: &CertificateDer<'_>) -> Result<(), Error> {
        if !self.common_names.is_empty() {
            let identity = certificate::identity(end_entity).map_err(Refusal::Unreadable)?;
            if !identity.common_name.is_some_and(|name| self.common_names.contains(&name)) {
                return Err(Refusal::NotAllowed.into());
            }
        }
        if !self.hostnames.is_empty() {
            let leaf = ParsedCertificate::try_from(end_entity)?;
            let identity = certificate::identity(end_entity).map_err(Refusal::Unreadable)?;
            if !self.hostnames.iter().any(|name| is_valid_for(&leaf, &identity.dns_names, name)) {
                return Err(Refusal::NotAllowed.into());
            }
        }
        Ok(())
    }
}

/// Whether a certificate is valid for an allowed name. A name that is neither a DNS name nor an IP
/// address, such as `*.example.com`, must appear literally in the certificate.
fn is_valid_for(leaf: &ParsedCertificate<'_>, dns_names: &[String], allowed: &str) -> bool {
    let address = allowed.strip_prefix('[').and_then(|inner| inner.strip_suffix(']'));
    match ServerName::try_from(address.unwrap_or(allowed)) {
        Ok(name) => verify_server_name(leaf, &name).is_ok(),
        Err(_) => dns_names.iter().any(|name| name.eq_ignore_ascii_case(allowed)),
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
        self.trusted.verify(end_entity, intermediates, Role::Client, now, &self.algorithms)?;
        self.allowed_names.check(end_entity)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if x509_v1::is_version_1(certificate) {
            let algorithms = &self.algorithms;
            return x509_v1::check_tls12_signature(certificate, message, signature, algorithms);
        }
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if x509_v1::is_version_1(certificate) {
            let algorithms = &self.algorithms;
            return x509_v1::check_tls13_signature(certificate, message, signature, algorithms);
        }
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trusted.verify(end_entity, intermediates, Role::Server, now, &self.algorithms)?;
        verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
        self.allowed_names.check(end_entity)?;
        Ok(ServerCertVerified::assertion())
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
