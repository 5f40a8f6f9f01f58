//! The TLS settings, and those checks of them that need no file access.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::SupportedProtocolVersion;
use rustls::crypto::{CryptoProvider, aws_lc_rs};

use crate::Error;
use crate::tls::ciphers;
use crate::tls::verify::AllowedNames;

/// TLS settings of a member's client or peer traffic.
///
/// All files are PEM. Nothing is opened before [`Tls::server`] or [`Tls::client`].
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// The certificate that listeners present, and dialers too unless `client_cert_file` is set.
    pub cert_file: Option<PathBuf>,
    /// The key of `cert_file`.
    pub key_file: Option<PathBuf>,
    /// The certificate that dialers present, if it differs from `cert_file`.
    pub client_cert_file: Option<PathBuf>,
    /// The key of `client_cert_file`.
    pub client_key_file: Option<PathBuf>,
    /// The CAs that verify the remote certificate. If it is set, listeners require client
    /// certificates, as in etcd. Otherwise the system roots are used.
    pub trusted_ca_file: Option<PathBuf>,
    /// A revocation list in DER or PEM. Listeners reject clients whose certificate's serial number
    /// is on it. While it cannot be read, they reject every client that presents a certificate.
    pub crl_file: Option<PathBuf>,
    /// Whether listeners require client certificates even without `trusted_ca_file`.
    pub client_cert_auth: bool,
    /// When not empty, the other side's common name must be one of these.
    pub allowed_common_names: Vec<String>,
    /// When not empty, the other side's certificate must be valid for one of these names or IP
    /// addresses. Mutually exclusive with `allowed_common_names`.
    pub allowed_hostnames: Vec<String>,
    /// The minimum version; TLS 1.2 by default.
    pub min_version: Option<TlsVersion>,
    /// The maximum version; TLS 1.3 by default.
    pub max_version: Option<TlsVersion>,
    /// The TLS 1.2 cipher suites to offer, by their IANA names; empty means all that are safe. The
    /// suites of TLS 1.3 are always on, as in etcd.
    pub cipher_suites: Vec<String>,
    /// Whether dialers verify the server's certificate.
    pub server_verification: ServerVerification,
}

/// A TLS protocol version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TlsVersion {
    /// TLS 1.2.
    Tls12,
    /// TLS 1.3.
    Tls13,
}

impl std::fmt::Display for TlsVersion {
    /// The name etcd's flags use: `TLS1.2`, `TLS1.3`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            TlsVersion::Tls12 => "TLS1.2",
            TlsVersion::Tls13 => "TLS1.3",
        })
    }
}

/// Whether a dialer verifies the server's certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServerVerification {
    /// The certificate must come from a trusted authority and name the host that was dialled.
    #[default]
    Required,
    /// Any certificate is accepted. This is for members with self-signed certificates.
    Skip,
}

impl Tls {
    pub(crate) fn identity(&self) -> Result<Option<(PathBuf, PathBuf)>, Error> {
        pair(self.cert_file.as_ref(), self.key_file.as_ref()).map_err(|(cert, key)| {
            Error::TlsSettings(format!(
                "KeyFile and CertFile must both be present[key: {key}, cert: {cert}]"
            ))
        })
    }

    pub(crate) fn client_identity(&self) -> Result<Option<(PathBuf, PathBuf)>, Error> {
        pair(self.client_cert_file.as_ref(), self.client_key_file.as_ref()).map_err(
            |(cert, key)| {
                Error::TlsSettings(format!(
                    "ClientKeyFile and ClientCertFile must both be present or both absent: \
                     key: {key}, cert: {cert}]"
                ))
            },
        )
    }

    pub(crate) fn versions(&self) -> Result<Vec<&'static SupportedProtocolVersion>, Error> {
        use rustls::version::{TLS12, TLS13};
        let min = self.min_version.unwrap_or(TlsVersion::Tls12);
        let max = self.max_version.unwrap_or(TlsVersion::Tls13);
        match (min, max) {
            (TlsVersion::Tls12, TlsVersion::Tls12) => Ok(vec![&TLS12]),
            (TlsVersion::Tls12, TlsVersion::Tls13) => Ok(vec![&TLS13, &TLS12]),
            (TlsVersion::Tls13, TlsVersion::Tls13) => Ok(vec![&TLS13]),
            (TlsVersion::Tls13, TlsVersion::Tls12) => Err(Error::TlsSettings(format!(
                "min version ({min}) is greater than max version ({max})"
            ))),
        }
    }

    pub(crate) fn allowed_names(&self) -> Result<AllowedNames, Error> {
        if !self.allowed_common_names.is_empty() && !self.allowed_hostnames.is_empty() {
            let quoted = |names: &[String]| {
                names.iter().map(|name| format!("{name:?}")).collect::<Vec<_>>().join(" ")
            };
            return Err(Error::TlsSettings(format!(
                "AllowedCNs and AllowedHostnames are mutually exclusive (cns=[{}], hostnames=[{}])",
                quoted(&self.allowed_common_names),
                quoted(&self.allowed_hostnames),
            )));
        }
        Ok(AllowedNames {
            common_names: self.allowed_common_names.clone(),
            hostnames: self.allowed_hostnames.clone(),
        })
    }

    /// The crypto provider, restricted to the configured TLS 1.2 cipher suites.
    pub(crate) fn provider(&self) -> Result<Arc<CryptoProvider>, Error> {
        let mut provider = aws_lc_rs::default_provider();
        if self.cipher_suites.is_empty() {
            return Ok(Arc::new(provider));
        }
        if self.min_version == Some(TlsVersion::Tls13) {
            return Err(Error::TlsSettings(
                "cipher suites cannot be configured when only TLS1.3 is enabled".to_owned(),
            ));
        }
        let chosen = ciphers::chosen(&self.cipher_suites)?;
        provider
            .cipher_suites
            .retain(|suite| suite.tls13().is_some() || chosen.contains(&suite.suite()));
        Ok(Arc::new(provider))
    }
}

/// Checks that both files or neither are set. The error holds the two paths as text.
fn pair(
    certificate: Option<&PathBuf>,
    key: Option<&PathBuf>,
) -> Result<Option<(PathBuf, PathBuf)>, (String, String)> {
    let shown =
        |file: Option<&PathBuf>| file.map_or(String::new(), |file| file.display().to_string());
    match (certificate, key) {
        (Some(certificate), Some(key)) => Ok(Some((certificate.clone(), key.clone()))),
        (None, None) => Ok(None),
        (certificate, key) => Err((shown(certificate), shown(key))),
    }
}
