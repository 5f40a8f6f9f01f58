//! The TLS flags of the gRPC proxy, for each of its sides.

use std::path::Path;

use etcd_transport::{ServerVerification, Tls, TlsVersion};

use crate::Error;
use crate::values::{self, file};

/// TLS between the proxy and the members.
#[derive(Debug, clap::Args)]
pub struct MemberTlsFlags {
    /// identify secure connections with etcd servers using this TLS certificate file
    #[arg(long, default_value = "")]
    cert: String,
    /// identify secure connections with etcd servers using this TLS key file
    #[arg(long, default_value = "")]
    key: String,
    /// verify certificates of TLS-enabled secure etcd servers using this CA bundle
    #[arg(long, default_value = "")]
    cacert: String,
    /// skip authentication of etcd server TLS certificates (CAUTION: this option should be enabled
    /// only for testing purposes)
    #[arg(long)]
    insecure_skip_tls_verify: bool,
}

impl MemberTlsFlags {
    /// The settings; `None` if none of the flags is set.
    pub fn settings(&self) -> Option<Tls> {
        let has_files = [&self.cert, &self.key, &self.cacert].iter().any(|name| !name.is_empty());
        (has_files || self.insecure_skip_tls_verify).then(|| Tls {
            cert_file: file(&self.cert),
            key_file: file(&self.key),
            trusted_ca_file: file(&self.cacert),
            server_verification: match self.insecure_skip_tls_verify {
                true => ServerVerification::Skip,
                false => ServerVerification::Required,
            },
            ..Tls::default()
        })
    }
}

/// TLS between clients and the proxy.
#[derive(Debug, clap::Args)]
pub struct ListenerTlsFlags {
    /// identify secure connections to the proxy using this TLS certificate file
    #[arg(long, default_value = "")]
    cert_file: String,
    /// identify secure connections to the proxy using this TLS key file
    #[arg(long, default_value = "")]
    key_file: String,
    /// require client certificates, and verify them using this CA bundle
    #[arg(long, default_value = "")]
    trusted_ca_file: String,
    /// proxy client certificate revocation list file
    #[arg(long, default_value = "")]
    client_crl_file: String,
    /// comma separated TLS cipher suites between client and proxy (empty means all that are safe)
    #[arg(long, value_delimiter = ',')]
    listen_cipher_suites: Vec<String>,
    /// proxy TLS using generated certificates
    #[arg(long)]
    auto_tls: bool,
    /// directory for generated certificates
    #[arg(long, default_value = "default.proxy")]
    data_dir: String,
    /// validity period of generated certificates, in years
    #[arg(long, default_value = "1", value_parser = values::integer::<u32>)]
    self_signed_cert_validity: u32,
    /// minimum TLS version supported by grpc proxy: TLS1.2 or TLS1.3
    #[arg(long, default_value = "TLS1.2")]
    tls_min_version: String,
    /// maximum TLS version supported by grpc proxy: TLS1.2 or TLS1.3
    #[arg(long, default_value = "")]
    tls_max_version: String,
}

impl ListenerTlsFlags {
    /// The settings of a listener at `host:port`; `None` without TLS. For `--auto-tls` it generates
    /// the certificate.
    ///
    /// # Errors
    /// The flags contradict each other, or the certificate cannot be written.
    pub fn settings(&self, address: &str) -> Result<Option<Tls>, Error> {
        let min_version = version("tls-min-version", &self.tls_min_version)?;
        let max_version = version("tls-max-version", &self.tls_max_version)?;
        if let Some((min, max)) = min_version.zip(max_version).filter(|(min, max)| min > max) {
            let text = format!("min version ({min}) is greater than max version ({max})");
            return Err(Error::Flags(text));
        }
        let mut cipher_suites = self.listen_cipher_suites.clone();
        cipher_suites.retain(|suite| !suite.is_empty());
        if min_version == Some(TlsVersion::Tls13) && !cipher_suites.is_empty() {
            let text = "cipher suites cannot be configured when only TLS1.3 is enabled";
            return Err(Error::Flags(text.to_owned()));
        }
        let files = match (file(&self.cert_file), file(&self.key_file), file(&self.trusted_ca_file))
        {
            (None, None, None) if !self.auto_tls => return Ok(None),
            (None, None, None) => Tls::self_signed(
                &Path::new(&self.data_dir).join("fixtures/proxy"),
                &[format!("https://{address}")],
                self.self_signed_cert_validity,
            )?,
            (cert_file, key_file, trusted_ca_file) => {
                Tls { cert_file, key_file, trusted_ca_file, ..Tls::default() }
            }
        };
        let crl_file = file(&self.client_crl_file);
        Ok(Some(Tls { crl_file, min_version, max_version, cipher_suites, ..files }))
    }
}

fn version(flag: &str, text: &str) -> Result<Option<TlsVersion>, Error> {
    match text {
        "" => Ok(None),
        "TLS1.2" => Ok(Some(TlsVersion::Tls12)),
        "TLS1.3" => Ok(Some(TlsVersion::Tls13)),
        _ => Err(Error::Flags(format!(
            "{flag} is invalid: unexpected TLS version {text:?} (must be one of: TLS1.2, TLS1.3)"
        ))),
    }
}
