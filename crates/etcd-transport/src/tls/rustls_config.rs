//! Builds rustls configurations from the settings and the contents of the TLS files.

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, ServerConfig};

use crate::Error;
use crate::tls::files::{FileContents, Paths};
use crate::tls::settings::{ServerVerification, Tls};
use crate::tls::verify::{AnyServer, Verifier};

const HTTP2: &[u8] = b"h2";
const HTTP1: &[u8] = b"http/1.1";

/// One configuration for each ALPN protocol of a dialer.
pub(crate) struct ClientConfigs {
    pub(crate) http2: Arc<ClientConfig>,
    pub(crate) http1: Arc<ClientConfig>,
}

/// A listener's configuration.
///
/// Sessions are never resumed, so every connection presents its certificate, and an expired or
/// revoked one is rejected. Connections are long-lived, so full handshakes cost little.
pub(crate) fn server(
    settings: &Tls,
    paths: &Paths,
    contents: &FileContents,
) -> Result<ServerConfig, Error> {
    let provider = settings.provider()?;
    let identity = paths
        .certified_key(contents, &provider)?
        .expect("Tls::server requires a certificate and a key");
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&settings.versions()?)
        .map_err(settings_error)?;
    let builder = if settings.client_cert_auth || settings.trusted_ca_file.is_some() {
        builder.with_client_cert_verifier(client_verifier(settings, paths, contents, &provider)?)
    } else {
        builder.with_no_client_auth()
    };
    let mut config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    config.alpn_protocols = vec![HTTP2.to_vec(), HTTP1.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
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
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&settings.versions()?)
        .map_err(settings_error)?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut config = match identity {
        Some(pair) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(pair))),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    let mut http1 = config.clone();
    config.alpn_protocols = vec![HTTP2.to_vec()];
    http1.alpn_protocols = vec![HTTP1.to_vec()];
    Ok(ClientConfigs { http2: Arc::new(config), http1: Arc::new(http1) })
}

fn client_verifier(
    settings: &Tls,
    paths: &Paths,
    contents: &FileContents,
    provider: &CryptoProvider,
) -> Result<Arc<dyn ClientCertVerifier>, Error> {
    let trusted = paths.trusted(contents)?;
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
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    if settings.server_verification == ServerVerification::Skip {
        return Ok(Arc::new(AnyServer::new(Arc::clone(provider))));
    }
    Ok(Arc::new(Verifier {
        allowed_names: settings.allowed_names()?,
        trusted: paths.trusted(contents)?,
        hints: Vec::new(),
        algorithms: provider.signature_verification_algorithms,
    }))
}

fn settings_error(error: impl std::fmt::Display) -> Error {
    Error::TlsSettings(format!("these TLS settings cannot work together: {error}"))
}
