//! Builds rustls configurations from the settings and the contents of the TLS files.

use std::net::Ipv4Addr;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::server::NoServerSessionStorage;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};

use crate::Error;
use crate::tls::files::{FileContents, Paths};
use crate::tls::sessions::Sessions;
use crate::tls::settings::{ServerVerification, Tls};
use crate::tls::verify::{AnyServer, ServerVerifier, Verifier};

const HTTP2: &[u8] = b"h2";
const HTTP1: &[u8] = b"http/1.1";

/// One configuration for each ALPN protocol of a dialer.
pub(crate) struct ClientConfigs {
    pub(crate) http2: Arc<ClientConfig>,
    pub(crate) http1: Arc<ClientConfig>,
    /// `None` if any server is accepted.
    verifier: Option<Arc<Verifier>>,
}

impl ClientConfigs {
    /// Loads the system's root certificates if the verifier uses them. Must complete before a
    /// handshake.
    pub(crate) async fn load_roots(&self) {
        if let Some(verifier) = &self.verifier {
            verifier.trusted.load().await;
        }
    }

    /// Returns what a handshake with `host` needs, starting from one of these configurations.
    ///
    /// rustls takes no name that ends in a number or has a label that ends in a hyphen, while Go does. It
    /// then gets an address, for which it sends no SNI, and a verifier that knows the real name.
    pub(crate) fn for_host(
        &self,
        config: &Arc<ClientConfig>,
        host: &str,
    ) -> (Arc<ClientConfig>, ServerName<'static>) {
        if let Ok(name) = ServerName::try_from(host.to_owned()) {
            return (Arc::clone(config), name);
        }
        let mut config = ClientConfig::clone(config);
        if let Some(verifier) = self.verifier.clone() {
            let verifier = ServerVerifier { verifier, host: Some(host.to_owned()) };
            config.dangerous().set_certificate_verifier(Arc::new(verifier));
        }
        (Arc::new(config), Ipv4Addr::UNSPECIFIED.into())
    }
}

/// A listener's configuration, and what goes with it until a file changes.
pub(crate) struct ListenerConfig {
    pub(crate) config: Arc<ServerConfig>,
    /// A changed file ends them all.
    pub(crate) sessions: Arc<Sessions>,
    /// `None` if clients need no certificate.
    pub(crate) verifier: Option<Arc<Verifier>>,
}

/// A listener's configuration.
pub(crate) fn server(
    settings: &Tls,
    paths: &Paths,
    contents: &FileContents,
) -> Result<ListenerConfig, Error> {
    let provider = settings.provider()?;
    let identity = paths
        .certified_key(contents, &provider)?
        .expect("Tls::server requires a certificate and a key");
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&settings.versions()?)
        .map_err(settings_error)?;
    let verifier = (settings.client_cert_auth || settings.trusted_ca_file.is_some())
        .then(|| client_verifier(settings, paths, contents, &provider))
        .transpose()?;
    let builder = match verifier.clone() {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    config.alpn_protocols = vec![HTTP2.to_vec(), HTTP1.to_vec()];
    // Each handshake sets its own.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 1;
    Ok(ListenerConfig { config: Arc::new(config), sessions: Arc::default(), verifier })
}

/// A dialer's configurations.
pub(crate) fn client(
    settings: &Tls,
    paths: &Paths,
    contents: &FileContents,
) -> Result<ClientConfigs, Error> {
    let provider = settings.provider()?;
    let identity = paths.certified_key(contents, &provider)?;
    let verifier = server_verifier(settings, paths, contents, &provider)?;
    let server_verifier: Arc<dyn ServerCertVerifier> = match verifier.clone() {
        Some(verifier) => Arc::new(ServerVerifier { verifier, host: None }),
        None => Arc::new(AnyServer::new(Arc::clone(&provider))),
    };
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&settings.versions()?)
        .map_err(settings_error)?
        .dangerous()
        .with_custom_certificate_verifier(server_verifier);
    let mut config = match identity {
        Some(pair) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair))),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    let mut http1 = config.clone();
    config.alpn_protocols = vec![HTTP2.to_vec()];
    http1.alpn_protocols = vec![HTTP1.to_vec()];
    Ok(ClientConfigs { http2: Arc::new(config), http1: Arc::new(http1), verifier })
}

fn client_verifier(
    settings: &Tls,
    paths: &Paths,
    contents: &FileContents,
    provider: &CryptoProvider,
) -> Result<Arc<Verifier>, Error> {
    let trusted = paths.trusted(contents)?;
    // Load the trusted certificates now, so that no handshake has to read the system roots.
    trusted.certificates();
    let hints = trusted.hints();
    Ok(Arc::new(Verifier {
        allowed_names: settings.allowed_names()?,
        trusted,
        hints,
        algorithms: provider.signature_verification_algorithms,
    }))
}

fn server_verifier(
    settings: &Tls,
    paths: &Paths,
    contents: &FileContents,
    provider: &CryptoProvider,
) -> Result<Option<Arc<Verifier>>, Error> {
    if settings.server_verification == ServerVerification::Skip {
        return Ok(None);
    }
    Ok(Some(Arc::new(Verifier {
        allowed_names: settings.allowed_names()?,
        trusted: paths.trusted(contents)?,
        hints: Vec::new(),
        algorithms: provider.signature_verification_algorithms,
    })))
}

fn settings_error(error: impl std::fmt::Display) -> Error {
    Error::TlsSettings(format!("these TLS settings cannot work together: {error}"))
}
