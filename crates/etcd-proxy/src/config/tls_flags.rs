//! The TLS flags of the gRPC proxy, for each of its sides.

use std::path::{Path, PathBuf};

use etcd_cli::{Kind, ParsedArgs, quote};
use etcd_transport::{ServerVerification, Tls, TlsVersion};

use crate::config::Error;
use crate::config::flag_set::{Definition, FlagSet, uint32};

/// TLS between the proxy and the members.
#[derive(Debug)]
pub struct MemberTlsFlags {
    cert: String,
    key: String,
    cacert: String,
    insecure_skip_tls_verify: bool,
}

const MEMBER_FLAGS: &[Definition] = &[
    (
        "cert",
        Kind::Text,
        "",
        "identify secure connections with etcd servers using this TLS certificate file",
    ),
    (
        "key",
        Kind::Text,
        "",
        "identify secure connections with etcd servers using this TLS key file",
    ),
    (
        "cacert",
        Kind::Text,
        "",
        "verify certificates of TLS-enabled secure etcd servers using this CA bundle",
    ),
    (
        "insecure-skip-tls-verify",
        Kind::Bool,
        "false",
        "skip authentication of etcd server TLS certificates (CAUTION: this option should be \
         enabled only for testing purposes)",
    ),
];

impl FlagSet for MemberTlsFlags {
    fn definitions() -> Vec<Definition> {
        MEMBER_FLAGS.to_vec()
    }

    fn read(args: &ParsedArgs) -> Result<MemberTlsFlags, String> {
        Ok(MemberTlsFlags {
            cert: args.text("cert"),
            key: args.text("key"),
            cacert: args.text("cacert"),
            insecure_skip_tls_verify: args.is_true("insecure-skip-tls-verify"),
        })
    }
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
#[derive(Debug)]
pub struct ListenerTlsFlags {
    cert_file: String,
    key_file: String,
    trusted_ca_file: String,
    client_crl_file: String,
    listen_cipher_suites: Vec<String>,
    auto_tls: bool,
    data_dir: String,
    self_signed_cert_validity: u32,
    tls_min_version: String,
    tls_max_version: String,
}

const LISTENER_FLAGS: &[Definition] = &[
    (
        "cert-file",
        Kind::Text,
        "",
        "identify secure connections to the proxy using this TLS certificate file",
    ),
    (
        "key-file",
        Kind::Text,
        "",
        "identify secure connections to the proxy using this TLS key file",
    ),
    (
        "trusted-ca-file",
        Kind::Text,
        "",
        "require client certificates, and verify them using this CA bundle",
    ),
    ("client-crl-file", Kind::Text, "", "proxy client certificate revocation list file"),
    (
        "listen-cipher-suites",
        Kind::List,
        "",
        "comma separated TLS cipher suites between client and proxy (empty means all that are \
         safe)",
    ),
    ("auto-tls", Kind::Bool, "false", "proxy TLS using generated certificates"),
    ("data-dir", Kind::Text, "default.proxy", "directory for generated certificates"),
    (
        "self-signed-cert-validity",
        Kind::Uint,
        "1",
        "validity period of generated certificates, in years",
    ),
    (
        "tls-min-version",
        Kind::Text,
        "TLS1.2",
        "minimum TLS version supported by grpc proxy: TLS1.2 or TLS1.3",
    ),
    (
        "tls-max-version",
        Kind::Text,
        "",
        "maximum TLS version supported by grpc proxy: TLS1.2 or TLS1.3",
    ),
];

impl FlagSet for ListenerTlsFlags {
    fn definitions() -> Vec<Definition> {
        LISTENER_FLAGS.to_vec()
    }

    fn read(args: &ParsedArgs) -> Result<ListenerTlsFlags, String> {
        Ok(ListenerTlsFlags {
            cert_file: args.text("cert-file"),
            key_file: args.text("key-file"),
            trusted_ca_file: args.text("trusted-ca-file"),
            client_crl_file: args.text("client-crl-file"),
            listen_cipher_suites: args.list("listen-cipher-suites"),
            auto_tls: args.is_true("auto-tls"),
            data_dir: args.text("data-dir"),
            self_signed_cert_validity: uint32(args, "self-signed-cert-validity")?,
            tls_min_version: args.text("tls-min-version"),
            tls_max_version: args.text("tls-max-version"),
        })
    }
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
            "{flag} is invalid: unexpected TLS version {} (must be one of: TLS1.2, TLS1.3)",
            quote(text)
        ))),
    }
}

/// The file that a flag names, unless it is empty.
fn file(text: &str) -> Option<PathBuf> {
    (!text.is_empty()).then(|| text.into())
}
