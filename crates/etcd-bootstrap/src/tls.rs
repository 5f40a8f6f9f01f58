//! Converts the TLS settings of the configuration to those of the transport. A member and the tools that judge its
//! settings all use this, so that they agree.

use std::path::Path;

use etcd_config::{Member, Security, ServerConfig, TlsSettings, TlsVersion, Url};
use etcd_transport::{ClientTls, Error, ServerTls, ServerVerification, Tls};

/// HTTP/2 requires one of these cipher suites, depending on the kind of key (RFC 9113, 9.2.2).
const REQUIRED_SUITES: [&str; 2] =
    ["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"];

/// Whether the certificates of `--auto-tls` and `--peer-auto-tls` are written to the data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Generate {
    /// They are, as at a start.
    Yes,
    /// Only the settings are checked, and such a listener gets no configuration.
    No,
}

/// The settings for clients. They name no certificate if there is none, or if it is generated.
pub fn client_settings(security: &Security) -> Tls {
    settings(security, &security.client)
}

/// Like [`client_settings`], for the listener and the dialer of peers.
pub fn peer_settings(security: &Security) -> Tls {
    settings(security, &security.peer)
}

/// Reads the files of the client listeners, if they have a certificate.
///
/// # Errors
/// A file or a setting cannot be used. A member starts despite that unless [`is_used_for_clients`].
pub fn open_client(config: &ServerConfig, generate: Generate) -> Result<Option<ServerTls>, Error> {
    let ServerConfig { security, member, .. } = config;
    check_suites(security, member)?;
    let urls = member.listen_client_urls.iter().chain(&member.listen_client_http_urls);
    listener(with_certificate(config, &security.client, "client", urls.collect(), generate)?)
}

/// Reads the files of the peer listener, if it has a certificate, and of the dialer.
///
/// # Errors
/// A file or a setting cannot be used.
pub fn open_peer(
    config: &ServerConfig,
    generate: Generate,
) -> Result<(Option<ServerTls>, ClientTls), Error> {
    let urls = config.member.listen_peer_urls.iter().collect();
    let tls = with_certificate(config, &config.security.peer, "peer", urls, generate)?;
    let dialer = tls.clone().client()?;
    Ok((listener(tls)?, dialer))
}

/// Whether a listener needs the files for clients' TLS.
pub fn is_used_for_clients(config: &ServerConfig) -> bool {
    let ServerConfig { member, monitoring, .. } = config;
    let urls = member.listen_client_urls.iter().chain(&member.listen_client_http_urls);
    urls.chain(&monitoring.listen_metrics_urls).any(|url| url.scheme().is_tls())
}

fn settings(security: &Security, given: &TlsSettings) -> Tls {
    let protocol = Tls {
        min_version: security.tls_min_version.map(version),
        max_version: security.tls_max_version.map(version),
        cipher_suites: security.cipher_suites.clone(),
        ..Tls::default()
    };
    match (given.cert_file.is_some() || given.key_file.is_some(), given.auto_tls) {
        (true, _) => Tls {
            cert_file: given.cert_file.clone(),
            key_file: given.key_file.clone(),
            client_cert_file: given.client_cert_file.clone(),
            client_key_file: given.client_key_file.clone(),
            trusted_ca_file: given.trusted_ca_file.clone(),
            crl_file: given.crl_file.clone(),
            client_cert_auth: given.client_cert_auth,
            allowed_common_names: given.allowed_cn.clone(),
            allowed_hostnames: given.allowed_hostname.clone(),
            ..protocol
        },
        (false, true) => Tls { server_verification: ServerVerification::Skip, ..protocol },
        // A member without a certificate of its own still dials peers that have one.
        (false, false) => Tls { trusted_ca_file: given.trusted_ca_file.clone(), ..Tls::default() },
    }
}

/// The settings of one side, with its generated certificate if it needs one.
fn with_certificate(
    config: &ServerConfig,
    given: &TlsSettings,
    side: &str,
    urls: Vec<&Url>,
    generate: Generate,
) -> Result<Tls, Error> {
    let tls = settings(&config.security, given);
    let years = u32::try_from(config.security.self_signed_cert_validity).unwrap_or(u32::MAX);
    // A validity of zero is refused before anything is written.
    if has_certificate(&tls) || !given.auto_tls || generate == Generate::No && years > 0 {
        return Ok(tls);
    }
    let fixtures = config.member.data_dir.join("fixtures").join(side);
    warn_if_ignored(given, &fixtures);
    let urls: Vec<String> = urls.iter().map(|url| url.as_str().to_owned()).collect();
    let Tls { cert_file, key_file, .. } = Tls::self_signed(&fixtures, &urls, years)?;
    Ok(Tls { cert_file, key_file, ..tls })
}

fn has_certificate(tls: &Tls) -> bool {
    tls.cert_file.is_some() || tls.key_file.is_some()
}

fn listener(tls: Tls) -> Result<Option<ServerTls>, Error> {
    has_certificate(&tls).then(|| tls.server()).transpose()
}

/// Refuses cipher suites with which HTTP/2 does not work, as etcd does.
fn check_suites(security: &Security, member: &Member) -> Result<(), Error> {
    let http_urls = match member.listen_client_http_urls.is_empty() {
        true => &member.listen_client_urls,
        false => &member.listen_client_http_urls,
    };
    let suites = &security.cipher_suites;
    let is_valid = suites.is_empty()
        || suites.iter().any(|suite| REQUIRED_SUITES.contains(&suite.as_str()))
        || !http_urls.iter().any(|url| url.scheme().is_tls());
    if is_valid {
        return Ok(());
    }
    let [rsa, ecdsa] = REQUIRED_SUITES;
    Err(Error::TlsSettings(format!(
        "http2: TLSConfig.CipherSuites is missing an HTTP/2-required AES_128_GCM_SHA256 cipher \
         (need at least one of {rsa} or {ecdsa}): add it to --cipher-suites"
    )))
}

/// Warns that a generated certificate replaces all other TLS settings of its listener, including the
/// requirement of client certificates. etcd behaves the same, but without a warning.
fn warn_if_ignored(given: &TlsSettings, fixtures: &Path) {
    let replaced = TlsSettings { auto_tls: false, ..given.clone() } != TlsSettings::default();
    if replaced {
        tracing::warn!(
            certificate = %fixtures.join("cert.pem").display(),
            "the other TLS settings of this listener are ignored, as its certificate is \
             generated: clients and peers are not asked for one"
        );
    }
}

fn version(version: TlsVersion) -> etcd_transport::TlsVersion {
    match version {
        TlsVersion::Tls12 => etcd_transport::TlsVersion::Tls12,
        TlsVersion::Tls13 => etcd_transport::TlsVersion::Tls13,
    }
}
