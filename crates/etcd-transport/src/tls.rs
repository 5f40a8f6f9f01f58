//! The TLS configurations of listeners and dialers, which reload their files.

pub(crate) mod certificate;
pub(crate) mod pem;
mod file_version;
pub(crate) mod failure;
mod trust_store;
mod files;
pub(crate) mod expiry;
pub(crate) mod revocation;
pub(crate) mod verify;
pub(crate) mod client_check;
pub(crate) mod sessions;
mod ciphers;
pub(crate) mod settings;
mod rustls_config;
mod reloading;
mod self_signed;
pub(crate) mod san_check;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use futures_util::future::OptionFuture;
use rustls::ServerConfig;
use rustls::pki_types::UnixTime;

use crate::Error;
use crate::tls::client_check::ClientCheck;
use crate::tls::expiry::Expiry;
use crate::tls::files::Paths;
use crate::tls::reloading::ReloadingConfig;
use crate::tls::revocation::RevocationList;
use crate::tls::rustls_config::{ClientConfigs, ListenerConfig};
use crate::tls::sessions::HandshakeSessions;
use crate::tls::settings::Tls;

/// The TLS configuration of a listener. It is cheap to clone.
///
/// Every handshake checks whether the files have changed, and reloads them if so. If they are
/// unusable, the previous configuration stays in use, and the error is logged once. The revocation
/// list is an exception: while it cannot be read, every client that presents a certificate is
/// rejected, as in etcd. A listener also closes the open connections of certificates that get onto the list.
#[derive(Clone)]
pub struct ServerTls {
    config: Arc<ReloadingConfig<ListenerConfig>>,
    refused_handshakes: Arc<AtomicU64>,
    revocation: Option<Arc<RevocationList>>,
}

/// The TLS configuration of a dialer. It is cheap to clone, and reloads its files as [`ServerTls`]
/// does.
#[derive(Clone)]
pub struct ClientTls(Arc<ReloadingConfig<ClientConfigs>>);

impl Tls {
    /// Loads and validates the configuration of a listener.
    ///
    /// # Errors
    /// [`Error::TlsSettings`] for settings that contradict each other, [`Error::TlsFile`] or
    /// [`Error::TlsKeyMismatch`] for a file that cannot be used.
    pub fn server(self) -> Result<ServerTls, Error> {
        let Some(identity) = self.identity()? else {
            return Err(Error::TlsSettings(
                "KeyFile and CertFile are not presented: give a certificate file and its key file"
                    .to_owned(),
            ));
        };
        // The dialers' certificate and key settings are checked too, so that one start finds every
        // mistake.
        self.client_identity()?;
        let paths = Paths { identity: Some(identity), authorities: self.trusted_ca_file.clone() };
        let unsupported = ciphers::unsupported(&self.cipher_suites);
        if !unsupported.is_empty() {
            tracing::warn!(suites = ?unsupported, "ignoring insecure cipher suites");
        }
        let crl_file = self.crl_file.clone();
        let config = ReloadingConfig::start(self, paths, rustls_config::server)?;
        let revocation = crl_file.as_deref().map(RevocationList::new);
        Ok(ServerTls { config, refused_handshakes: Arc::default(), revocation })
    }

    /// Loads and validates the configuration of a dialer. The dialer presents `client_cert_file` if
    /// it is set, otherwise `cert_file`, if any.
    ///
    /// # Errors
    /// Fails like [`Tls::server`].
    pub fn client(self) -> Result<ClientTls, Error> {
        let identity = match self.client_identity()? {
            Some(identity) => Some(identity),
            None => self.identity()?,
        };
        let paths = Paths { identity, authorities: self.trusted_ca_file.clone() };
        ReloadingConfig::start(self, paths, rustls_config::client).map(ClientTls)
    }
}

impl ServerTls {
    /// When the certificates in use expire. It blocks to read files that have changed.
    pub fn expiry(&self) -> Expiry {
        Expiry::of(&self.config.contents())
    }

    /// What the next handshake will demand of a client's certificates.
    pub async fn client_check(&self) -> ClientCheck {
        self.check_of(&*self.config.current().await).await
    }

    /// How many handshakes have failed, apart from those whose client only disconnected.
    pub fn refused_handshakes(&self) -> u64 {
        self.refused_handshakes.load(Relaxed)
    }

    pub(crate) fn count_refusal(&self) {
        self.refused_handshakes.fetch_add(1, Relaxed);
    }

    async fn check_of(&self, config: &ListenerConfig) -> ClientCheck {
        let revoked =
            OptionFuture::from(self.revocation.as_ref().map(RevocationList::current)).await;
        ClientCheck { verifier: config.verifier.clone(), revoked }
    }

    /// The configuration for one handshake, and its sessions.
    pub(crate) async fn current(&self) -> (Arc<ServerConfig>, Arc<HandshakeSessions>) {
        let current = self.config.current().await;
        let (sessions, check) = (Arc::clone(&current.sessions), self.check_of(&current).await);
        let random = current.config.crypto_provider().secure_random;
        let sessions = Arc::new(HandshakeSessions::new(sessions, check, UnixTime::now(), random));
        let mut config = ServerConfig::clone(&current.config);
        config.session_storage = sessions.clone();
        config.ticketer = sessions.clone();
        (Arc::new(config), sessions)
    }

    pub(crate) fn revocation(&self) -> Option<&Arc<RevocationList>> {
        self.revocation.as_ref()
    }
}

impl ClientTls {
    /// When the certificates in use expire. It blocks to read files that have changed.
    pub fn expiry(&self) -> Expiry {
        Expiry::of(&self.0.contents())
    }

    /// The configurations for one handshake.
    pub(crate) async fn current(&self) -> Arc<ClientConfigs> {
        self.0.current().await
    }
}
