//! The client and peer listeners. They bind their addresses first and start serving later.

mod counted_stream;
mod half_close;
mod header_timer;
pub(crate) mod mux;
pub(crate) mod options;
mod handshake_limiter;
pub(crate) mod handshake;
mod rejected_connections;
mod revocable;
mod serve;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use etcd_budget::{Budget, Pool};
use etcd_url::Address as Endpoint;
use futures_util::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use crate::address::{Address, Security};
use crate::admission::Admission;
use crate::listener::handshake::{AcceptPolicy, SanCheck};
use crate::listener::mux::{RequestHandler, Routers};
use crate::listener::options::ListenOptions;
use crate::listener::rejected_connections::Role;
use crate::listener::serve::{Limits, Listener};
use crate::socket::bind::{Acceptor, PortSharing};
use crate::{Error, Ledger, ServerTls};

/// Listens for clients. Dropping it frees its addresses.
pub struct ClientListener(Bound);

/// Listens for the other members. Dropping it frees its addresses.
pub struct PeerListener(Bound);

impl ClientListener {
    /// Binds all URLs. Connections wait in the kernel until [`ClientListener::serve`].
    ///
    /// # Errors
    /// [`Error::Url`] for a URL that cannot be bound, [`Error::TlsSettings`] for a URL that needs
    /// TLS without `tls`, [`Error::Bind`] when an address is not free.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn bind(options: ListenOptions) -> Result<ClientListener, Error> {
        Bound::new(options, Role::Client, SanCheck::Skip).map(ClientListener)
    }

    /// Like [`ClientListener::bind`], but a client's certificate must match the address that it
    /// connects from ([`SanCheck::Verify`]).
    ///
    /// # Errors
    /// Fails like [`ClientListener::bind`].
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn bind_checking_names(options: ListenOptions) -> Result<ClientListener, Error> {
        Bound::new(options, Role::Client, SanCheck::Verify).map(ClientListener)
    }

    /// Counts connections and streams against a budget, and ends those whose client reads nothing.
    #[must_use]
    pub fn with_budget(mut self, budget: Budget) -> ClientListener {
        self.0.limits.admission = Admission::new(budget, Pool::Connections);
        self
    }

    /// Counts what the clients do. The services count the calls, with [`Connection::usage`](crate::Connection::usage).
    #[must_use]
    pub fn with_ledger(mut self, ledger: Ledger) -> ClientListener {
        self.0.limits.ledger = Some(ledger);
        self
    }

    /// Ends the [grace period](ListenOptions::shutdown_grace) of a shutdown when `disconnect` is cancelled.
    #[must_use]
    pub fn with_disconnect(mut self, disconnect: CancellationToken) -> ClientListener {
        self.0.limits.disconnect = disconnect;
        self
    }

    /// Makes this listener share the limits of `other` on connections and handshakes.
    #[must_use]
    pub fn sharing_limits_with(mut self, other: &ClientListener) -> ClientListener {
        self.0.limits.sockets = other.0.limits.sockets.clone();
        self
    }

    /// The bound TCP addresses, in the order of the URLs, without the socket files. A port that
    /// was given as 0 is the one the system chose.
    pub fn local_addresses(&self) -> Vec<SocketAddr> {
        self.0.local_addresses()
    }

    /// Serves until `shutdown` is cancelled and the open requests ended or ran out of time.
    ///
    /// HTTP/2 requests whose content type begins with `application/grpc` go to `grpc`, all others
    /// to `http`. Every request carries a [`Connection`](crate::Connection) extension. On shutdown
    /// the listener stops accepting, aborts handshakes, sends GOAWAY to HTTP/2 clients, and drops
    /// the connections that are still open after [`ListenOptions::shutdown_grace`].
    pub async fn serve(self, grpc: impl RequestHandler, http: Router, shutdown: CancellationToken) {
        self.0.serve(Routers::new(grpc, http), shutdown).await;
    }
}

impl PeerListener {
    /// Binds all URLs, as [`ClientListener::bind`].
    ///
    /// # Errors
    /// Fails like [`ClientListener::bind`].
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn bind(options: ListenOptions, san_check: SanCheck) -> Result<PeerListener, Error> {
        Bound::new(options, Role::Peer, san_check).map(PeerListener)
    }

    /// Counts connections against a pool of the budget that clients cannot use up.
    #[must_use]
    pub fn with_budget(mut self, budget: Budget) -> PeerListener {
        self.0.limits.admission = Admission::new(budget, Pool::Peers);
        self
    }

    /// The bound TCP addresses, as [`ClientListener::local_addresses`].
    pub fn local_addresses(&self) -> Vec<SocketAddr> {
        self.0.local_addresses()
    }

    /// Serves all requests with `routes` until `work` completes, and then drops their connections. The addresses stay
    /// bound for [`PeerListener::serve`].
    pub async fn serve_during<T>(&self, routes: Router, work: impl Future<Output = T>) -> T {
        let routers = Routers::new(routes.clone(), routes);
        tokio::select! {
            output = work => output,
            () = self.0.clone().serve(routers, CancellationToken::new()) => {
                unreachable!("nobody can cancel the token")
            }
        }
    }

    /// Serves as [`ClientListener::serve`] does, and also the upgraded connections of
    /// [`Dialer::peer_channel`](crate::Dialer::peer_channel).
    pub async fn serve(self, grpc: impl RequestHandler, http: Router, shutdown: CancellationToken) {
        self.0.serve(Routers::new(grpc, http), shutdown).await;
    }
}

/// The bound addresses of a client or peer listener.
#[derive(Clone)]
struct Bound {
    listeners: Vec<Listener>,
    limits: Limits,
    role: Role,
}

impl Bound {
    fn new(options: ListenOptions, role: Role, san_check: SanCheck) -> Result<Bound, Error> {
        let sharing = match options.share_port {
            true => PortSharing::Shared,
            false => PortSharing::Exclusive,
        };
        let mut listeners: Vec<(Endpoint, Listener)> = Vec::new();
        for url in &options.urls {
            let address = Address::parse(url)?;
            let bind_to = address.to_bind()?;
            let at = match listeners.iter().position(|(endpoint, _)| *endpoint == address.endpoint)
            {
                Some(at) => at,
                None => {
                    let acceptor = match (bind_to, &address.endpoint) {
                        (Some(tcp), _) => Acceptor::tcp(tcp, sharing)?,
                        (None, Endpoint::Unix(file)) => Acceptor::unix(file)?,
                        (None, Endpoint::Tcp { .. }) => unreachable!("TCP URLs have an address"),
                    };
                    let policy = AcceptPolicy {
                        plain: None,
                        tls: None,
                        san_check,
                        handshake_timeout: options.handshake_timeout,
                        header_read_timeout: options.header_read_timeout,
                    };
                    let acceptor = Arc::new(acceptor);
                    listeners.push((address.endpoint.clone(), Listener { acceptor, policy }));
                    listeners.len() - 1
                }
            };
            listeners[at].1.policy.accept(&address, options.tls.as_ref(), role)?;
        }
        let listeners = listeners.into_iter().map(|(_, listener)| listener).collect();
        Ok(Bound { listeners, limits: Limits::new(&options), role })
    }

    fn local_addresses(&self) -> Vec<SocketAddr> {
        self.listeners.iter().filter_map(|listener| listener.acceptor.local_address()).collect()
    }

    fn serve(self, routers: Routers, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(serve::serve(self.listeners, self.limits, self.role, Arc::new(routers), shutdown))
    }
}

impl AcceptPolicy {
    /// Adds one URL of this address.
    fn accept(
        &mut self,
        address: &Address,
        tls: Option<&ServerTls>,
        role: Role,
    ) -> Result<(), Error> {
        let url = Arc::clone(&address.url);
        match (address.security, tls) {
            (Security::Plain, tls) => {
                if tls.is_some() {
                    tracing::warn!(
                        %url,
                        "scheme is http or unix while key and cert files are present; \
                         ignoring key and cert files"
                    );
                }
                self.plain = Some(url);
            }
            (Security::Tls, Some(tls)) => self.tls = Some((url, tls.clone())),
            (Security::Tls, None) => {
                return Err(Error::TlsSettings(match role {
                    Role::Client => format!(
                        "TLS key/cert (--cert-file, --key-file) must be provided for client url \
                         {url} with HTTPS scheme"
                    ),
                    Role::Peer => format!(
                        "cannot listen on TLS for {url}: KeyFile and CertFile are not presented"
                    ),
                }));
            }
        }
        Ok(())
    }
}
