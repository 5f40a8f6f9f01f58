//! Connections that switch from HTTP/1.1 to another protocol (RFC 9110, section 7.8).

use axum::Router;
use axum::extract::Request;
use axum::routing::get;
use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _};
use http::request::Parts;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::task::AbortOnDropHandle;

/// How a connection to a peer listener switches to HTTP/2. Proxies do not pass the standard `h2c` on.
pub(crate) const HTTP2: Upgrade = Upgrade { path: "/http2", protocol: "etcd-http2/1" };

/// The bytes of a connection after the upgrade.
pub type Upgraded = TokioIo<hyper::upgrade::Upgraded>;

/// Completes when the response was sent; with `None` if the connection ended before.
pub type PendingUpgrade = BoxFuture<'static, Option<Upgraded>>;

/// Takes the upgrade of a request; `None` if its connection cannot be upgraded.
pub fn pending_upgrade(request: &mut Parts) -> Option<PendingUpgrade> {
    let upgrade = request.extensions.remove::<OnUpgrade>()?;
    Some(upgrade.map(|io| io.ok().map(TokioIo::new)).boxed())
}

/// A protocol that connections can switch to.
#[derive(Debug, Clone, Copy)]
pub struct Upgrade {
    /// The path of the request.
    pub path: &'static str,
    /// The value of the `Upgrade` header.
    pub protocol: &'static str,
}

impl Upgrade {
    /// The route for a listener. `accept` gets the headers of a request, and returns those of the
    /// response, or `None` to refuse. The listener does not close upgraded connections when it stops.
    pub fn route<A>(self, accept: A) -> Router
    where
        A: Fn(HeaderMap, PendingUpgrade) -> Option<HeaderMap> + Clone + Send + Sync + 'static,
    {
        let handler = move |mut request: Parts| async move {
            let pending = pending_upgrade(&mut request);
            let Some(pending) = pending.filter(|_| self.is_named_in(&request.headers)) else {
                return (StatusCode::UPGRADE_REQUIRED, self.add_to(HeaderMap::new()));
            };
            match accept(request.headers, pending) {
                Some(headers) => (StatusCode::SWITCHING_PROTOCOLS, self.add_to(headers)),
                None => (StatusCode::PRECONDITION_FAILED, HeaderMap::new()),
            }
        };
        Router::new().route(self.path, get(handler))
    }

    /// Takes the upgrade of a request that asks for this protocol, and returns it with the response.
    pub(crate) fn accept<B>(self, request: &mut Request<B>) -> Option<(OnUpgrade, Response<()>)> {
        if request.uri().path() != self.path || !self.is_named_in(request.headers()) {
            return None;
        }
        let mut response = Response::new(());
        *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
        *response.headers_mut() = self.add_to(HeaderMap::new());
        Some((request.extensions_mut().remove()?, response))
    }

    /// As [`Upgrade::dial`], on a connection that is open already.
    pub async fn request(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        host: &str,
        headers: HeaderMap,
    ) -> Option<(HeaderMap, Upgraded)> {
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.ok()?;
        let _connection = AbortOnDropHandle::new(tokio::spawn(connection.with_upgrades()));
        let request = Request::get(self.path).header(header::HOST, host);
        let mut request = request.body(Empty::<Bytes>::new()).ok()?;
        request.headers_mut().extend(self.add_to(headers));
        let mut response = sender.send_request(request).await.ok()?;
        let io = hyper::upgrade::on(&mut response).await.ok()?;
        let headers = response.into_parts().0.headers;
        self.is_named_in(&headers).then(|| (headers, TokioIo::new(io)))
    }

    fn is_named_in(self, headers: &HeaderMap) -> bool {
        headers.get(header::UPGRADE).is_some_and(|protocol| protocol == self.protocol)
    }

    fn add_to(self, mut headers: HeaderMap) -> HeaderMap {
        headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
        headers.insert(header::UPGRADE, HeaderValue::from_static(self.protocol));
        headers
    }
}
