//! Converts the TLS settings of the configuration to those of the transport.

use std::path::Path;

use etcd_config::{Discovery, Member, Security, ServerConfig, TlsSettings, TlsVersion, Url};
use etcd_transport::{ClientTls, Dialer, SanCheck, ServerTls, Tls};

use crate::Error;

/// HTTP/2 requires one of these cipher suites, depending on the kind of key (RFC 9113, 9.2.2).
const REQUIRED_SUITES: [&str; 2] =
    ["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"];

/// The TLS configurations of the listeners and of the dialer.
pub(crate) struct TlsConfigs {
    pub(crate) client: Option<ServerTls>,
    pub(crate) peer: Option<ServerTls>,
    pub(crate) dialer: ClientTls,
    pub(crate) san_check: SanCheck,
}

/// Reads the certificates and keys, or generates them for `--auto-tls` and `--peer-auto-tls`.
pub(crate) fn open(config: &ServerConfig) -> Result<TlsConfigs, Error> {
    let ServerConfig { security, member, .. } = config;
    let fixtures = member.data_dir.join("fixtures");
    let client_urls: Vec<&Url> =
        member.listen_client_urls.iter().chain(&member.listen_client_http_urls).collect();
    let peer_urls: Vec<&Url> = member.listen_peer_urls.iter().collect();
    let client = settings(security, &security.client, &fixtures.join("client"), &client_urls)?;
    let peer = settings(security, &security.peer, &fixtures.join("peer"), &peer_urls)?;
    check_suites(security, member)?;
    let san_check = match security.peer.skip_client_san_verification {
        true => SanCheck::Skip,
        false => SanCheck::Verify,
    };
    // A member without a certificate of its own still dials peers that have one.
    let anonymous =
        Tls { trusted_ca_file: security.peer.trusted_ca_file.clone(), ..Tls::default() };
    let client = match client.map(Tls::server).transpose() {
        Err(error) if !is_used_for_clients(config) => {
            tracing::warn!(%error, "ignoring the files for clients' TLS, since no client URL uses TLS");
            None
        }
        client => client?,
    };
    Ok(TlsConfigs {
        client,
        dialer: peer.clone().unwrap_or(anonymous).client()?,
        peer: peer.map(Tls::server).transpose()?,
        san_check,
    })
}

/// Whether a listener needs the files for clients' TLS.
pub(crate) fn is_used_for_clients(config: &ServerConfig) -> bool {
    let ServerConfig { member, monitoring, .. } = config;
    let urls = member.listen_client_urls.iter().chain(&member.listen_client_http_urls);
    urls.chain(&monitoring.listen_metrics_urls).any(|url| url.scheme().is_tls())
}

/// Whether a client listener demands certificates. One with a generated certificate never does.
pub(crate) fn clients_need_certificates(config: &ServerConfig) -> bool {
    let ServerConfig { member, security: Security { client, .. }, .. } = config;
    let mut urls = member.listen_client_urls.iter().chain(&member.listen_client_http_urls);
    client.cert_file.is_some()
        && (client.client_cert_auth || client.trusted_ca_file.is_some())
        && urls.any(|url| url.scheme().is_tls())
}

/// The dialer of a member that starts without data. SRV records are not authenticated, and anyone gets a
/// certificate for a host of their own from a public CA. So without a CA file, the peers' certificates must
/// name the domain of the records, as in etcd.
pub(crate) fn bootstrap_dialer(
    dialer: &Dialer,
    security: &Security,
    discovery: &Discovery,
) -> Dialer {
    match discovery.discovery_srv.is_empty() || security.peer.trusted_ca_file.is_some() {
        true => dialer.clone(),
        false => dialer.clone().with_server_name(&discovery.discovery_srv),
    }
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
    Err(Error::Configuration(format!(
        "http2: TLSConfig.CipherSuites is missing an HTTP/2-required AES_128_GCM_SHA256 cipher \
         (need at least one of {rsa} or {ecdsa}): add it to --cipher-suites"
    )))
}

fn settings(
    security: &Security,
    given: &TlsSettings,
    fixtures: &Path,
    urls: &[&Url],
) -> Result<Option<Tls>, Error> {
    let has_files = given.cert_file.is_some() || given.key_file.is_some();
    let own = match (has_files, given.auto_tls) {
        (true, _) => given_files(given),
        (false, true) => {
            warn_if_ignored(given, fixtures);
            let urls: Vec<String> = urls.iter().map(|url| url.as_str().to_owned()).collect();
            let years = u32::try_from(security.self_signed_cert_validity).unwrap_or(u32::MAX);
            Tls::self_signed(fixtures, &urls, years)?
        }
        (false, false) => return Ok(None),
    };
    Ok(Some(Tls {
        min_version: security.tls_min_version.map(version),
        max_version: security.tls_max_version.map(version),
        cipher_suites: security.cipher_suites.clone(),
        ..own
    }))
}

pub(crate) fn given_files(given: &TlsSettings) -> Tls {
    Tls {
        cert_file: given.cert_file.clone(),
        key_file: given.key_file.clone(),
        client_cert_file: given.client_cert_file.clone(),
        client_key_file: given.client_key_file.clone(),
        trusted_ca_file: given.trusted_ca_file.clone(),
        crl_file: given.crl_file.clone(),
        client_cert_auth: given.client_cert_auth,
        allowed_common_names: given.allowed_cn.clone(),
        allowed_hostnames: given.allowed_hostname.clone(),
        ..Tls::default()
    }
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
