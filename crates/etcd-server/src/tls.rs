//! The TLS configurations of a member's listeners and dialers.

use etcd_api::Ports;
use etcd_bootstrap::tls::{Generate, is_used_for_clients, open_client, open_peer};
use etcd_config::{Discovery, Security, ServerConfig, Url};
use etcd_transport::{ClientTls, Dialer, Ledger, SanCheck, ServerTls};

use crate::Error;

/// The TLS configurations of the listeners and of the dialer.
pub(crate) struct TlsConfigs {
    pub(crate) client: Option<ServerTls>,
    pub(crate) peer: Option<ServerTls>,
    pub(crate) dialer: ClientTls,
    pub(crate) san_check: SanCheck,
}

/// Reads the certificates and keys, or generates them for `--auto-tls` and `--peer-auto-tls`.
pub(crate) fn open(config: &ServerConfig) -> Result<TlsConfigs, Error> {
    let san_check = match config.security.peer.skip_client_san_verification {
        true => SanCheck::Skip,
        false => SanCheck::Verify,
    };
    let client = match open_client(config, Generate::Yes) {
        Err(error) if !is_used_for_clients(config) => {
            tracing::warn!(%error, "ignoring the files for clients' TLS, since no client URL uses TLS");
            None
        }
        client => client?,
    };
    let (peer, dialer) = open_peer(config, Generate::Yes)?;
    Ok(TlsConfigs { client, peer, dialer, san_check })
}

/// A new ledger of clients, with the TLS configurations that a listener uses.
pub(crate) fn ports(config: &ServerConfig, tls: &TlsConfigs) -> Ports {
    let is_tls = |url: &Url| url.scheme().is_tls();
    Ports {
        ledger: Ledger::default(),
        client_tls: tls.client.clone().filter(|_| is_used_for_clients(config)),
        peer_tls: tls.peer.clone().filter(|_| config.member.listen_peer_urls.iter().any(is_tls)),
    }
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
