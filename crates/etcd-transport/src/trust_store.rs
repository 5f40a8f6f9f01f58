//! Verifies certificate chains against the trusted certificates.
//!
//! The rules are those of Go's `x509.Certificate.Verify`, and so etcd's: a certificate in the store
//! is accepted without an issuer, and it is a trust anchor only if it may sign certificates. webpki
//! builds the chains. Its trust anchors have no validity period, key usage or path length limit, so
//! these are checked here.

use std::cell::RefCell;
use std::sync::Arc;

use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use rustls::{CertificateError, DistinguishedName, Error, OtherError};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};
use x509_parser::prelude::{FromDer, X509Certificate, X509Version};

use crate::x509_v1;

/// The role in which the remote side presents its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Client,
    Server,
}

/// Trusted certificates.
#[derive(Debug, Default)]
pub(crate) struct TrustStore {
    certificates: Vec<CertificateDer<'static>>,
    /// The trusted certificates that may sign others.
    authorities: Vec<CertificateDer<'static>>,
    /// Invariant: `anchors[n]` is `authorities[n]` in webpki's format.
    anchors: Vec<TrustAnchor<'static>>,
}

/// Why a certificate or its issuer is rejected.
#[derive(Debug, thiserror::Error)]
enum Refusal {
    #[error("{whose} {subject} is valid only from {from} to {to}")]
    OutOfDate { whose: &'static str, subject: String, from: String, to: String },
    #[error("{whose} {subject} is not valid for authenticating a {role}")]
    WrongRole { whose: &'static str, subject: String, role: &'static str },
    #[error("authority {0} allows fewer intermediate authorities")]
    TooManyIntermediates(String),
    #[error("an intermediate certificate may not sign others")]
    MayNotSign,
    #[error("certificate cannot be read: {0}")]
    Unreadable(String),
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

impl TrustStore {
    /// Adds a certificate. Fails with the reason if it is unusable.
    pub(crate) fn add(&mut self, certificate: CertificateDer<'static>) -> Result<(), String> {
        let parsed = parse(&certificate).map_err(|refusal| refusal.to_string())?;
        if may_sign(&parsed) {
            let anchor = webpki::anchor_from_trusted_cert(&certificate);
            self.anchors.push(anchor.map_err(|error| error.to_string())?.to_owned());
            self.authorities.push(certificate.clone());
        }
        self.certificates.push(certificate);
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.certificates.is_empty()
    }

    /// The subject names by which a client selects its certificate. Go clients present a directly
    /// trusted certificate only if its own name is among them.
    pub(crate) fn subjects(&self) -> Vec<DistinguishedName> {
        let parsed = self.certificates.iter().filter_map(|certificate| parse(certificate).ok());
        parsed.map(|certificate| certificate.subject().as_raw().to_vec().into()).collect()
    }

    /// Checks that a certificate is valid now, and is in the store or chains to one of its CAs.
    pub(crate) fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        role: Role,
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), Error> {
        if self.certificates.contains(end_entity) {
            return Ok(check_validity_and_usage("certificate", &parse(end_entity)?, role, now)?);
        }
        if role == Role::Client && x509_v1::is_version_1(end_entity) {
            return self.verify_version_1(end_entity, now, algorithms);
        }
        let usage = match role {
            Role::Client => KeyUsage::client_auth(),
            Role::Server => KeyUsage::server_auth(),
        };
        // The reason is kept here, as webpki goes on to other paths and its errors cannot carry it.
        let refusal = RefCell::new(None);
        let check_path = |path: &VerifiedPath<'_>| {
            self.check_path(path, role, now).map_err(|reason| {
                refusal.replace(Some(reason));
                webpki::Error::UnknownIssuer
            })
        };
        let certificate = EndEntityCert::try_from(end_entity).map_err(to_rustls_error)?;
        let verified = certificate.verify_for_usage(
            algorithms.all,
            &self.anchors,
            intermediates,
            now,
            usage,
            None,
            Some(&check_path),
        );
        match verified {
            Ok(_) => Ok(()),
            Err(error) => Err(refusal.take().map_or_else(|| to_rustls_error(error), Error::from)),
        }
    }

    /// Checks what webpki does not: the root CA's validity, usage and path length, and that the
    /// intermediates may sign.
    fn check_path(
        &self,
        path: &VerifiedPath<'_>,
        role: Role,
        now: UnixTime,
    ) -> Result<(), Refusal> {
        let at = self.anchors.iter().position(|anchor| std::ptr::eq(anchor, path.anchor()));
        let authority = parse(&self.authorities[at.expect("a path ends at one of the anchors")])?;
        check_validity_and_usage("authority", &authority, role, now)?;
        let mut intermediates = 0;
        for intermediate in path.intermediate_certificates() {
            if !may_sign(&parse(&intermediate.der())?) {
                return Err(Refusal::MayNotSign);
            }
            intermediates += 1;
        }
        match path_length(&authority) {
            Some(max) if intermediates > max => {
                Err(Refusal::TooManyIntermediates(authority.subject().to_string()))
            }
            _ => Ok(()),
        }
    }

    /// Verifies a version 1 certificate, which a trusted CA must have signed directly.
    fn verify_version_1(
        &self,
        end_entity: &CertificateDer<'_>,
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), Error> {
        check_validity_and_usage("certificate", &parse(end_entity)?, Role::Client, now)?;
        let mut refused = CertificateError::UnknownIssuer.into();
        for authority in &self.authorities {
            let authority = parse(authority)?;
            if x509_v1::is_issued_by(end_entity, &authority, algorithms)? {
                match check_validity_and_usage("authority", &authority, Role::Client, now) {
                    Ok(()) => return Ok(()),
                    Err(refusal) => refused = refusal.into(),
                }
            }
        }
        Err(refused)
    }
}

/// Whether a certificate may sign others. Version 1 has no extension for this, so all version 1
/// roots may.
fn may_sign(certificate: &X509Certificate<'_>) -> bool {
    let is_authority = match certificate.basic_constraints() {
        Ok(Some(constraints)) => constraints.value.ca,
        Ok(None) => certificate.version() != X509Version::V3,
        Err(_) => false,
    };
    let may_sign_certificates = match certificate.key_usage() {
        Ok(Some(usage)) => usage.value.flags == 0 || usage.value.key_cert_sign(),
        Ok(None) => true,
        Err(_) => false,
    };
    is_authority && may_sign_certificates
}

/// The maximum number of intermediate CAs below this one, if it has a limit.
fn path_length(certificate: &X509Certificate<'_>) -> Option<u32> {
    certificate.basic_constraints().ok().flatten()?.value.path_len_constraint
}

/// Checks a certificate's validity period and extended key usage.
fn check_validity_and_usage(
    whose: &'static str,
    certificate: &X509Certificate<'_>,
    role: Role,
    now: UnixTime,
) -> Result<(), Refusal> {
    let subject = || certificate.subject().to_string();
    let validity = certificate.validity();
    let (from, to) = (validity.not_before, validity.not_after);
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if !(from.timestamp()..=to.timestamp()).contains(&now) {
        let (from, to) = (from.to_string(), to.to_string());
        return Err(Refusal::OutOfDate { whose, subject: subject(), from, to });
    }
    let usage =
        certificate.extended_key_usage().map_err(|error| Refusal::Unreadable(error.to_string()))?;
    let (role, serves) = match (role, usage.map(|usage| usage.value)) {
        (Role::Client, usage) => {
            ("client", usage.is_none_or(|usage| usage.any || usage.client_auth))
        }
        (Role::Server, usage) => {
            ("server", usage.is_none_or(|usage| usage.any || usage.server_auth))
        }
    };
    match serves {
        true => Ok(()),
        false => Err(Refusal::WrongRole { whose, subject: subject(), role }),
    }
}

fn parse<'d>(der: &'d CertificateDer<'_>) -> Result<X509Certificate<'d>, Refusal> {
    let parsed = X509Certificate::from_der(der);
    parsed.map(|(_, parsed)| parsed).map_err(|error| Refusal::Unreadable(error.to_string()))
}

/// Converts an error of webpki to one of rustls, which determines the alert that the remote side
/// gets.
fn to_rustls_error(error: webpki::Error) -> Error {
    use webpki::Error::{
        BadDer, CertExpired, CertNotValidYet, InvalidSignatureForPublicKey,
        RequiredEkuNotFoundContext, UnknownIssuer,
    };
    let error = match error {
        BadDer => CertificateError::BadEncoding,
        CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        CertExpired { time, not_after } => CertificateError::ExpiredContext { time, not_after },
        UnknownIssuer => CertificateError::UnknownIssuer,
        InvalidSignatureForPublicKey => CertificateError::BadSignature,
        RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        error => CertificateError::Other(OtherError(Arc::new(error))),
    };
    error.into()
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use etcd_visitors::{Authority, Flaw};
    use rustls::crypto::aws_lc_rs;

    use super::*;

    fn certificate(file: &Path) -> CertificateDer<'static> {
        let text = std::fs::read(file).expect("read");
        crate::pem::certificates(&text).expect("PEM").remove(0)
    }

    #[test]
    fn validity_is_checked_at_each_verification() {
        let directory = tempfile::tempdir().expect("a directory");
        let authority = Authority::flawed(directory.path(), "ca", Flaw::Expired);
        let client = authority.issue("client", &[]);
        let signed = certificate(&client.certificate);
        client.make_version_1(&authority);
        let presented = [certificate(&authority.file()), signed, certificate(&client.certificate)];
        let mut trusted = TrustStore::default();
        trusted.add(presented[0].clone()).expect("a good certificate");
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
        for (seconds, is_valid) in [(1_500_000_000, true), (1_600_000_000, false)] {
            let now = UnixTime::since_unix_epoch(Duration::from_secs(seconds));
            for certificate in &presented {
                let verified = trusted.verify(certificate, &[], Role::Client, now, &algorithms);
                assert_eq!(verified.is_ok(), is_valid, "{seconds}: {verified:?}");
            }
        }
    }
}
