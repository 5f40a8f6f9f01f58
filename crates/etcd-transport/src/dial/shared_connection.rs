//! An HTTP/2 connection to a member that carries the calls of many clients.

use std::time::Duration;

use http::{Request, Response, Uri};
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;

use crate::address::{Address, Security};
use crate::dial::{Dialer, Protocol};
use crate::error::with_sources;
use crate::tls::certificate;
use crate::{ClientTls, Error};

/// How many bytes of a response arrive before anybody reads them.
const STREAM_WINDOW: u32 = 1 << 20;
/// Responses that nobody reads hold up the others only when there are a thousand of them.
const CONNECTION_WINDOW: u32 = 1 << 30;

/// When a [`SharedConnection`] pings its member.
#[derive(Clone, Copy, Debug)]
pub struct Keepalive {
    /// How long the member may be silent before a ping; `None` sends no pings.
    pub interval: Option<Duration>,
    /// How long a ping may stay unacknowledged before the connection is closed.
    pub timeout: Duration,
    /// Whether a connection without calls is pinged too.
    pub while_idle: bool,
}

/// One connection. Unlike a channel it does not reconnect, so its owner knows whether the member is
/// reachable. It closes when it is dropped and its calls have ended.
pub struct SharedConnection {
    sender: SendRequest<Body>,
    target: Address,
    closed: CancellationToken,
}

impl SharedConnection {
    /// Sends a request whose URI is only a path, and waits for the headers of the response.
    ///
    /// # Errors
    /// [`Error::Exchange`]. The member may have received the request.
    pub async fn send(&self, mut request: Request<Body>) -> Result<Response<Incoming>, Error> {
        let scheme = match self.target.security {
            Security::Plain => "http",
            Security::Tls => "https",
        };
        let uri = Uri::builder().scheme(scheme).authority(self.target.authority());
        let uri = uri.path_and_query(request.uri().path()).build();
        *request.uri_mut() = uri.map_err(|error| failed(&self.target, &error))?;
        self.sender
            .clone()
            .send_request(request)
            .await
            .map_err(|error| failed(&self.target, &error))
    }

    /// Completes when the connection takes no more requests.
    pub async fn closed(&self) {
        self.closed.cancelled().await;
    }
}

impl Dialer {
    /// Checks that a URL can be dialled, without connecting.
    ///
    /// # Errors
    /// [`Error::Url`], or [`Error::TlsSettings`] if it needs TLS and the dialer has none.
    pub fn check_url(&self, url: &str) -> Result<(), Error> {
        self.target(url).map(drop)
    }

    /// Opens an HTTP/2 connection.
    ///
    /// # Errors
    /// Fails like [`Dialer::get`].
    pub async fn shared_connection(
        &self,
        url: &str,
        keepalive: Keepalive,
    ) -> Result<SharedConnection, Error> {
        let target = self.target(url)?;
        let stream = self.connect(&target, Protocol::Http2).await?;
        let (sender, connection) = Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .keep_alive_interval(keepalive.interval)
            .keep_alive_timeout(keepalive.timeout)
            .keep_alive_while_idle(keepalive.while_idle)
            // Clients cancel many calls at once, and frames of those still arrive.
            .max_local_error_reset_streams(None)
            .handshake(TokioIo::new(stream))
            .await
            .map_err(|error| failed(&target, &error))?;
        let closed = CancellationToken::new();
        let guard = closed.clone().drop_guard();
        tokio::spawn(async move {
            // The calls get the error too.
            let _ = connection.await;
            drop(guard);
        });
        Ok(SharedConnection { sender, target, closed })
    }
}

impl ClientTls {
    /// The common name of the certificate that a dialer presents now. A member takes it for the
    /// user of every call without a token.
    pub async fn common_name(&self) -> Option<String> {
        let presented = self.current().await.http2.client_auth_cert_resolver.resolve(&[], &[])?;
        let identity = certificate::identity(presented.cert.get(..1)?).ok()?;
        identity.common_name.filter(|name| !name.is_empty())
    }
}

fn failed(target: &Address, error: &(dyn std::error::Error + 'static)) -> Error {
    Error::Exchange { url: target.url.to_string(), reason: with_sources(error) }
}
