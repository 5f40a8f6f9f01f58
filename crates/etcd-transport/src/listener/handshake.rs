//! Finds out whether a new connection uses TLS, and verifies the client.

use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt as _;
use rustls::HandshakeKind;
use rustls::server::Acceptor;
use tokio::time::timeout;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use crate::error::EOF;
use crate::socket::Socket;
use crate::tls::certificate;
use crate::tls::failure;
use crate::tls::san_check;
use crate::{Connection, Remote, TlsInfo};
use crate::{Ledger, ServerTls};

/// The first byte of a TLS connection: a handshake record (RFC 8446, 5.1). No HTTP request starts
/// with it.
const TLS_HANDSHAKE: u8 = 0x16;

/// Whether a peer's certificate must name the address it connects from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SanCheck {
    /// The remote IP address must be in the certificate, or match one of its DNS names by a reverse
    /// or forward lookup. A certificate without subject alternative names passes.
    Verify,
    /// The certificate may name any address (`--peer-skip-client-san-verification`).
    Skip,
}

/// Which connections one address accepts.
#[derive(Clone)]
pub(crate) struct AcceptPolicy {
    /// The listen URL for connections without TLS.
    pub(crate) plain: Option<Arc<str>>,
    /// The listen URL for connections with TLS.
    pub(crate) tls: Option<(Arc<str>, ServerTls)>,
    pub(crate) san_check: SanCheck,
    pub(crate) handshake_timeout: Duration,
    pub(crate) header_read_timeout: Duration,
}

/// A connection ready for HTTP.
pub(crate) enum Established {
    Plain(Socket, Connection),
    Tls(Box<TlsStream<Socket>>, Connection),
    /// The client sent no first byte that would show whether it uses TLS.
    Closed,
}

/// Why a connection was rejected, for the log.
#[derive(Debug, Default)]
pub(crate) struct Rejection {
    pub(crate) reason: String,
    /// The server name that the client asked for (SNI).
    pub(crate) server_name: String,
    /// The names in the client's certificate, if it has sent one.
    certificate: Option<Box<TlsInfo>>,
    /// The socket, if an alert was written to it.
    pub(crate) socket: Option<Socket>,
}

impl Rejection {
    pub(crate) fn new(reason: impl Into<String>) -> Rejection {
        Rejection { reason: reason.into(), ..Rejection::default() }
    }

    /// Whether the client only disconnected, as port scanners and health checks do.
    pub(crate) fn is_disconnect(&self) -> bool {
        self.reason == EOF
    }

    pub(crate) fn ip_addresses(&self) -> Option<String> {
        self.certificate.as_ref().map(|identity| format!("{:?}", identity.ip_addresses))
    }

    pub(crate) fn dns_names(&self) -> Option<String> {
        self.certificate.as_ref().map(|identity| format!("{:?}", identity.dns_names))
    }
}

/// Runs the TLS handshake if the client starts one.
pub(crate) async fn establish(
    socket: Socket,
    remote: Remote,
    policy: &AcceptPolicy,
    ledger: Option<&Ledger>,
) -> Result<Established, Rejection> {
    let (url, tls) = match (&policy.plain, &policy.tls) {
        (Some(url), None) => (url, None),
        (None, Some((url, tls))) => (url, Some(tls)),
        (Some(plain_url), Some((tls_url, tls))) => {
            match timeout(policy.header_read_timeout, socket.peek()).await {
                Ok(Ok(Some(TLS_HANDSHAKE))) => (tls_url, Some(tls)),
                Ok(Ok(Some(_))) => (plain_url, None),
                Ok(Ok(None) | Err(_)) | Err(_) => return Ok(Established::Closed),
            }
        }
        (None, None) => return Ok(Established::Closed),
    };
    let listener = Arc::clone(url);
    let Some(tls) = tls else {
        return Ok(Established::Plain(socket, Connection::new(remote, listener, None, ledger)));
    };
    let limit = policy.handshake_timeout;
    let handshake = timeout(limit, accept_tls(socket, remote, tls, policy.san_check)).await;
    let (stream, identity) = handshake.unwrap_or_else(|_| {
        Err(Rejection::new(format!("TLS handshake took longer than {limit:?}")))
    })?;
    Ok(Established::Tls(
        Box::new(stream),
        Connection::new(remote, listener, Some(identity), ledger),
    ))
}

async fn accept_tls(
    socket: Socket,
    remote: Remote,
    tls: &ServerTls,
    san_check: SanCheck,
) -> Result<(TlsStream<Socket>, TlsInfo), Rejection> {
    // No file is read for a client that has sent nothing.
    let start = LazyConfigAcceptor::new(Acceptor::default(), socket)
        .await
        .map_err(|error| Rejection::new(failure::reason(&error)))?;
    let server_name = start.client_hello().server_name().unwrap_or_default().to_owned();
    let reject = |reason, certificate| Rejection {
        reason,
        server_name: server_name.clone(),
        certificate,
        socket: None,
    };
    let (config, sessions) = tls.current().await;
    let mut socket = None;
    let accept = Box::pin(start.into_stream(config).into_fallible()).map_err(|(error, refused)| {
        socket = Some(refused);
        error
    });
    let stream = failure::explained(accept).await;
    let stream = stream.map_err(|reason| Rejection { socket, ..reject(reason, None) })?;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let identity = certificate::identity(chain).map_err(|reason| reject(reason, None))?;
    let verified = async {
        if let (SanCheck::Verify, Some(ip)) = (san_check, remote.ip()) {
            san_check::check(&identity, ip).await?;
        }
        match tls.revocation().zip(identity.chain.as_ref()) {
            Some((revocation, chain)) => revocation.current().await.check(chain),
            None => Ok(()),
        }
    };
    match verified.await {
        Ok(()) => {
            let is_resumed = stream.get_ref().1.handshake_kind() == Some(HandshakeKind::Resumed);
            sessions.keep(identity.chain.clone(), is_resumed);
            Ok((stream, identity))
        }
        Err(reason) => Err(reject(reason, Some(Box::new(identity)))),
    }
}
