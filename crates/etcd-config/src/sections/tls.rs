//! The TLS settings for either client or peer connections.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::field;

/// The TLS settings for either client or peer connections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct TlsSettings {
    /// The certificate that the listeners present.
    #[serde(deserialize_with = "field::optional_path")]
    pub cert_file: Option<PathBuf>,
    /// The private key of `cert_file`.
    #[serde(deserialize_with = "field::optional_path")]
    pub key_file: Option<PathBuf>,
    /// The certificate that this member presents when it dials; `None`: `cert_file`.
    #[serde(deserialize_with = "field::optional_path")]
    pub client_cert_file: Option<PathBuf>,
    /// The private key of `client_cert_file`.
    #[serde(deserialize_with = "field::optional_path")]
    pub client_key_file: Option<PathBuf>,
    /// Whether incoming connections must present a certificate. `trusted_ca_file` implies this.
    pub client_cert_auth: bool,
    /// The list of revoked certificates.
    #[serde(deserialize_with = "field::optional_path")]
    pub crl_file: Option<PathBuf>,
    /// The allowed common names; empty allows all. For clients, only a YAML file can set this.
    #[serde(default)]
    pub allowed_cn: Vec<String>,
    /// The allowed subject alternative names; empty allows all.
    pub allowed_hostname: Vec<String>,
    /// The CA that certificates are verified with; `None`: the system's.
    #[serde(deserialize_with = "field::optional_path")]
    pub trusted_ca_file: Option<PathBuf>,
    /// Whether a certificate is generated where none is given.
    pub auto_tls: bool,
    /// Whether to skip matching a certificate's SANs against the remote address. Peers only.
    #[serde(default)]
    pub skip_client_san_verification: bool,
}

impl TlsSettings {
    /// Whether the listeners of this side have a certificate, given or to be generated.
    pub fn is_enabled(&self) -> bool {
        self.has_certificate() || self.auto_tls
    }

    /// Whether certificate files are given.
    pub(crate) fn has_certificate(&self) -> bool {
        self.cert_file.is_some() || self.key_file.is_some()
    }
}
