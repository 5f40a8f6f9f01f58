//! Connects to the other members.

pub(crate) mod client_stream;
pub(crate) mod proxies;
mod tunnel;
mod http_client;
pub(crate) mod shared_connection;

use std::error::Error as _;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::{HeaderMap, Uri};
use hyper_util::rt::TokioIo;
use tokio::time::timeout;
use tokio_util::either::Either;
use tonic::Status;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Endpoint};
use tower::Service;

use crate::address::{Address, Security};
use crate::dial::client_stream::Stream;
use crate::dial::proxies::{Proxies, Proxy};
use crate::error::{REFUSED, reason, with_sources};
use crate::http2::flow_control::{CONNECTION_WINDOW, STREAM_WINDOW};
use crate::socket::Socket;
use crate::tls::failure;
use crate::upgrade::{self, Upgrade, Upgraded};
use crate::{ClientTls, Error};

/// The options of a [`Dialer`].
#[derive(Clone)]
pub struct DialOptions {
    /// TLS for `https` and `unixs` URLs.
    pub tls: Option<ClientTls>,
    /// The timeout for connecting to one URL, including the TLS handshake.
    pub connect_timeout: Duration,
    /// The source address of TCP connections; `None` lets the system choose it.
    pub local_address: Option<IpAddr>,
    /// How often a channel is pinged, even while it is idle. A member that stops responding is
    /// detected after this interval plus `keepalive_timeout`.
    pub keepalive_interval: Duration,
    /// How long a ping may stay unacknowledged before the channel reconnects.
    pub keepalive_timeout: Duration,
}

impl Default for DialOptions {
    /// Uses etcd's dial timeout for the default election timeout, and etcd's limit of 5 seconds for
    /// a silent peer connection.
    fn default() -> DialOptions {
        DialOptions {
            tls: None,
            connect_timeout: Duration::from_secs(2),
            local_address: None,
            keepalive_interval: Duration::from_secs(5),
            keepalive_timeout: Duration::from_secs(5),
        }
    }
}

/// Dials members at their advertised URLs, and only there. Cheap to clone.
#[derive(Clone)]
pub struct Dialer {
    options: Arc<DialOptions>,
    proxies: Arc<Proxies>,
    expected_name: ExpectedName,
    extra_setup_time: Duration,
}

/// The name that a server's certificate must have.
#[derive(Clone)]
enum ExpectedName {
    /// The host of the URL, or `localhost` for a socket file.
    Host,
    HostOrSocketName,
    Fixed(Arc<str>),
}

impl Dialer {
    /// A dialer with these options.
    pub fn new(options: DialOptions) -> Dialer {
        Dialer {
            options: Arc::new(options),
            proxies: Arc::default(),
            expected_name: ExpectedName::Host,
            extra_setup_time: Duration::ZERO,
        }
    }

    /// Connects through these proxies. A new dialer uses none.
    #[must_use]
    pub fn with_proxies(self, proxies: Proxies) -> Dialer {
        Dialer { proxies: Arc::new(proxies), ..self }
    }

    /// Gives the name lookup, a proxy and the TLS handshake this much time beyond the `connect_timeout`. A host that
    /// does not answer still fails within that timeout.
    #[must_use]
    pub fn with_extra_setup_time(self, extra_setup_time: Duration) -> Dialer {
        Dialer { extra_setup_time, ..self }
    }

    /// Verifies the certificates of all servers against `name` instead of their hosts.
    #[must_use]
    pub fn with_server_name(self, name: &str) -> Dialer {
        Dialer { expected_name: ExpectedName::Fixed(name.into()), ..self }
    }

    /// Verifies the certificate behind a socket file against the name of that file instead of
    /// `localhost`, as etcd's client library does.
    #[must_use]
    pub fn with_socket_names(self) -> Dialer {
        Dialer { expected_name: ExpectedName::HostOrSocketName, ..self }
    }

    /// A gRPC channel to one member, which has several URLs.
    ///
    /// The channel connects on first use, and again on the first use after a disconnect. It tries
    /// the URLs in turn, starting with the one that worked last. If it cannot connect, a request
    /// does not wait but fails with status `Unavailable` and a message that lists every URL with
    /// its error. If a connection breaks later, its requests fail with a status that
    /// [`Dialer::reason`] explains.
    ///
    /// # Errors
    /// [`Error::Url`] if there is no URL or one is invalid, [`Error::TlsSettings`] if a URL needs
    /// TLS and the dialer has none.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn channel<S: AsRef<str>>(&self, urls: &[S]) -> Result<Channel, Error> {
        self.channel_to(self.targets(urls)?, Protocol::Http2)
    }

    /// Like [`Dialer::channel`], to a [`PeerListener`](crate::PeerListener). Each connection starts as HTTP/1.1 and is
    /// upgraded to HTTP/2, so that it also passes a reverse proxy that cannot carry gRPC. If the other side does not
    /// upgrade, as a proxy for gRPC does, the channel connects again with plain HTTP/2.
    ///
    /// # Errors
    /// Fails like [`Dialer::channel`].
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn peer_channel<S: AsRef<str>>(&self, urls: &[S]) -> Result<Channel, Error> {
        self.channel_to(self.targets(urls)?, Protocol::Http1)
    }

    fn channel_to(&self, targets: Vec<Address>, starts_with: Protocol) -> Result<Channel, Error> {
        let first = &targets[0];
        // The endpoint's scheme stays `http`, as the connector handles TLS instead of tonic.
        let scheme = match first.security {
            Security::Plain => "http",
            Security::Tls => "https",
        };
        let uri = |scheme: &str| {
            Uri::builder()
                .scheme(scheme)
                .authority(first.authority())
                .path_and_query("/")
                .build()
                .map_err(|error| Error::Url(format!("{error}: {}", first.url)))
        };
        let endpoint = Endpoint::from(uri("http")?)
            .origin(uri(scheme)?)
            .http2_keep_alive_interval(self.options.keepalive_interval)
            .keep_alive_timeout(self.options.keepalive_timeout)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW);
        Ok(endpoint.connect_with_connector_lazy(Connector {
            dialer: self.clone(),
            targets: Arc::new(targets),
            starts_with,
            last_good: Arc::new(AtomicUsize::new(0)),
        }))
    }

    /// Describes in one line why a request on a dialer's channel failed. The status itself says
    /// little about a broken connection; its sources have the URL and the reason.
    pub fn reason(status: &Status) -> String {
        status.source().map_or_else(|| status.message().to_owned(), with_sources)
    }

    /// Whether a request failed because no process listens at the URLs of the channel.
    pub fn is_refused(status: &Status) -> bool {
        let mut source = status.source();
        while let Some(error) = source {
            if let Some(error) = error.downcast_ref::<Error>() {
                return error.is_refused();
            }
            if let Some(error) = error.downcast_ref::<io::Error>() {
                return error.kind() == io::ErrorKind::ConnectionRefused;
            }
            source = error.source();
        }
        false
    }

    /// Whether a response or a status with this metadata is of a gRPC server. tonic also returns a proxy's error
    /// page as a response.
    pub fn is_grpc_response(metadata: &MetadataMap) -> bool {
        let kind = metadata.get("content-type");
        kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
    }

    /// Parses the URLs of a member, which must have at least one.
    pub(crate) fn targets<S: AsRef<str>>(&self, urls: &[S]) -> Result<Vec<Address>, Error> {
        if urls.is_empty() {
            return Err(Error::Url("a member without URLs cannot be reached".to_owned()));
        }
        urls.iter().map(|url| self.target(url.as_ref())).collect()
    }

    /// Parses a URL to dial.
    pub(crate) fn target(&self, url: &str) -> Result<Address, Error> {
        let address = Address::parse(url)?;
        if address.security == Security::Tls {
            if self.options.tls.is_none() {
                return Err(Error::TlsSettings(format!(
                    "{url} needs TLS, but no TLS files are given"
                )));
            }
            if self.expected_name(&address).is_empty() {
                return Err(Error::Url(format!("host is not a DNS name or IP address: {url}")));
            }
        }
        Ok(address)
    }

    /// Connects to one URL.
    pub(crate) async fn connect(
        &self,
        target: &Address,
        protocol: Protocol,
    ) -> Result<Stream, Error> {
        let limit = self.setup_timeout();
        let connected = timeout(limit, self.connect_without_timeout(target, protocol)).await;
        connected.unwrap_or_else(|_| Err(failed(target, format!("no connection within {limit:?}"))))
    }

    fn setup_timeout(&self) -> Duration {
        self.options.connect_timeout.saturating_add(self.extra_setup_time)
    }

    fn connect_without_timeout<'a>(
        &'a self,
        target: &'a Address,
        protocol: Protocol,
    ) -> BoxFuture<'a, Result<Stream, Error>> {
        Box::pin(async move {
            let stream = match self.proxies.choose(target) {
                // With the prefix in the error, a proxy that refuses connections is not mistaken
                // for a member that does.
                Some(proxy) => self
                    .open_tunnel(proxy, target)
                    .await
                    .map_err(|reason| format!("proxyconnect tcp: {}: {reason}", proxy.address.url)),
                None => self.open(target).await,
            };
            let stream = stream.map_err(|reason| failed(target, reason))?;
            let secured = self.secure(stream, target, self.expected_name(target), protocol).await;
            secured.map_err(|reason| failed(target, reason))
        })
    }

    async fn open_tunnel(&self, proxy: &Proxy, target: &Address) -> Result<Stream, String> {
        let address = &proxy.address;
        let stream = self.open(address).await?;
        let stream = self.secure(stream, address, address.server_name(), Protocol::Http1).await?;
        let tunnel = tunnel::open(stream, proxy, &target.authority()).await;
        let mut tunnel = tunnel.map_err(|error| reason(&error))?;
        tunnel.url = Arc::clone(&target.url);
        Ok(tunnel)
    }

    async fn open(&self, address: &Address) -> Result<Stream, String> {
        match Socket::connect(
            &address.endpoint,
            self.options.local_address,
            self.options.connect_timeout,
        )
        .await
        {
            Ok(socket) => Ok(Stream::plain(socket, Arc::clone(&address.url))),
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                Err(REFUSED.to_owned())
            }
            Err(error) => Err(reason(&error)),
        }
    }

    /// Runs a TLS handshake if the address needs one.
    async fn secure(
        &self,
        stream: Stream,
        address: &Address,
        name: &str,
        protocol: Protocol,
    ) -> Result<Stream, String> {
        if address.security == Security::Plain {
            return Ok(stream);
        }
        let configs = self.options.tls.as_ref().ok_or("no TLS files are given")?.current().await;
        configs.load_roots().await;
        let config = match protocol {
            Protocol::Http1 => &configs.http1,
            Protocol::Http2 => &configs.http2,
        };
        let (config, name) = configs.for_host(config, name);
        failure::explained(stream.secure(config, name)).await
    }

    fn expected_name<'a>(&'a self, target: &'a Address) -> &'a str {
        match &self.expected_name {
            ExpectedName::Host => target.server_name(),
            ExpectedName::HostOrSocketName => target.socket_name().unwrap_or(target.server_name()),
            ExpectedName::Fixed(name) => name,
        }
    }
}

impl Upgrade {
    /// Connects to the first of a member's URLs that can be reached, and asks for the upgrade. Returns
    /// the headers of the response and the connection, or `None` if the member does not switch. The
    /// caller must limit the wait for the response.
    ///
    /// # Errors
    /// A URL is invalid, or none can be reached.
    pub async fn dial(
        self,
        dialer: &Dialer,
        urls: &[String],
        headers: HeaderMap,
    ) -> Result<Option<(HeaderMap, Upgraded)>, Error> {
        let mut errors = Vec::new();
        for target in dialer.targets(urls)? {
            match dialer.connect(&target, Protocol::Http1).await {
                Ok(stream) => return Ok(self.request(stream, &target.authority(), headers).await),
                Err(error) => errors.push(error),
            }
        }
        Err(Error::DialAll(errors))
    }
}

/// The protocol of a connection, which TLS announces with ALPN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http1,
    Http2,
}

fn failed(target: &Address, reason: String) -> Error {
    Error::Dial { url: target.url.to_string(), reason }
}

/// Opens the connections of a tonic channel.
#[derive(Clone)]
struct Connector {
    dialer: Dialer,
    /// Invariant: not empty.
    targets: Arc<Vec<Address>>,
    starts_with: Protocol,
    /// The index of the target that worked last.
    last_good: Arc<AtomicUsize>,
}

impl Connector {
    async fn connect(self) -> Result<Either<Upgraded, Stream>, Error> {
        if self.starts_with == Protocol::Http1 {
            match self.upgrade().await {
                Ok(Some(upgraded)) => return Ok(Either::Left(upgraded)),
                Err(error) if error.is_refused() => return Err(error),
                // A proxy for HTTP/2 may fail the TLS handshake of HTTP/1.1.
                Ok(None) | Err(_) => {}
            }
        }
        Ok(Either::Right(self.dial(Protocol::Http2).await?.0))
    }

    /// Returns `None` if the other side does not switch to HTTP/2 in time.
    async fn upgrade(&self) -> Result<Option<Upgraded>, Error> {
        let (stream, target) = self.dial(Protocol::Http1).await?;
        let host = target.authority();
        let request = upgrade::HTTP2.request(stream, &host, HeaderMap::new());
        let response = timeout(self.dialer.setup_timeout(), request).await;
        Ok(response.ok().flatten().map(|(_, upgraded)| upgraded))
    }

    /// Connects to the first target that can be reached.
    async fn dial(&self, protocol: Protocol) -> Result<(Stream, &Address), Error> {
        let start = self.last_good.load(Ordering::Relaxed);
        let mut errors = Vec::new();
        for step in 0..self.targets.len() {
            let at = (start + step) % self.targets.len();
            match self.dialer.connect(&self.targets[at], protocol).await {
                Ok(stream) => {
                    self.last_good.store(at, Ordering::Relaxed);
                    return Ok((stream, &self.targets[at]));
                }
                Err(error) => errors.push(error),
            }
        }
        Err(Error::DialAll(errors))
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Either<Upgraded, Stream>>;
    type Error = Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Error>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move { connector.connect().await.map(TokioIo::new) })
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    /// Returns the first byte that the member `m` sends through the proxy.
    async fn dial_through(proxy: String) -> Result<u8, Error> {
        let proxies = Proxies::from_variables(|name| (name == "HTTP_PROXY").then(|| proxy.clone()));
        let options =
            DialOptions { connect_timeout: Duration::from_secs(60), ..DialOptions::default() };
        let dialer = Dialer::new(options).with_proxies(proxies);
        let mut stream = dialer.connect(&dialer.target("http://m:1")?, Protocol::Http2).await?;
        stream.write_u8(b'?').await.expect("the tunnel is open");
        Ok(stream.read_u8().await.expect("the tunnel is open"))
    }

    /// Dials through a proxy that expects each request and sends its response.
    async fn check(scheme: &str, dialog: &[(&str, &str)]) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("{scheme}://{}", listener.local_addr().expect("an address"));
        let proxy = async {
            let (mut client, _) = listener.accept().await.expect("a client");
            for (expected, response) in dialog {
                let mut request = vec![0; expected.len()];
                client.read_exact(&mut request).await.expect("a request");
                assert_eq!(request, expected.as_bytes());
                client.write_all(response.as_bytes()).await.expect("sent");
            }
        };
        let (dialed, ()) = tokio::join!(dial_through(url), proxy);
        dialed.map_or_else(|error| error.to_string(), |byte| char::from(byte).to_string())
    }

    #[tokio::test]
    async fn a_proxy_opens_a_tunnel_or_says_why_not() {
        let connect = "CONNECT m:1 HTTP/1.1\r\nHost: m:1\r\n\r\n";
        assert_eq!(check("http", &[(connect, "HTTP/1.1 200 OK\r\n\r\n!"), ("?", "")]).await, "!");
        let denied = check("http", &[(connect, "HTTP/1.1 403 Forbidden\r\n\r\n")]).await;
        assert!(denied.contains("403 Forbidden"), "{denied}");
        let endless = check("http", &[(connect, &"x".repeat(9000))]).await;
        assert!(endless.ends_with("too long"), "{endless}");
        let request = ("\x05\x01\0\x03\x01m\0\x01", "\x05\0\0\x01\0\0\0\0\0\0");
        assert_eq!(check("socks5", &[("\x05\x01\0", "\x05\0"), request, ("?", "!")]).await, "!");
    }

    #[tokio::test]
    async fn a_dead_proxy_does_not_count_as_a_dead_member() {
        let closed = TcpSocket::new_v4().expect("a socket");
        closed.bind(([127, 0, 0, 1], 0).into()).expect("a port");
        let dialed = dial_through(closed.local_addr().expect("an address").to_string()).await;
        let error = dialed.expect_err("nothing listens");
        assert!(error.to_string().ends_with(REFUSED) && !error.is_refused(), "{error}");
    }
}
