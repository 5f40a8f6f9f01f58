//! An HTTP/2 connection for tonic's clients, used for setup requests. The measured load uses a
//! `LoadConnection`.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

use anyhow::Result;
use hyper::body::Incoming;
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::header::HeaderValue;
use hyper::{Request, Response, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tonic::body::Body;
use tower_service::Service;

/// The receive window. It is large so that flow control does not throttle big ranges.
const WINDOW_BYTES: u32 = 8 << 20;

/// Opens a connection that sends each write at once.
pub(crate) async fn dial(address: SocketAddr) -> Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// A connection; clones share it.
#[derive(Clone)]
pub(crate) struct TonicConnection {
    sender: SendRequest<Body>,
    origin: Uri,
    token: Option<HeaderValue>,
}

impl TonicConnection {
    pub(crate) async fn open(address: SocketAddr) -> Result<TonicConnection> {
        TonicConnection::over(dial(address).await?, format!("http://{address}").parse()?).await
    }

    pub(crate) async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        origin: Uri,
    ) -> Result<TonicConnection> {
        let (sender, connection) = Builder::new(TokioExecutor::new())
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .handshake(TokioIo::new(stream))
            .await?;
        tokio::spawn(async move {
            // Senders get the error when the connection closes.
            let _ = connection.await;
        });
        Ok(TonicConnection { sender, origin, token: None })
    }

    /// Sends this token of a login with each request.
    pub(crate) fn with_token(self, token: HeaderValue) -> TonicConnection {
        TonicConnection { token: Some(token), ..self }
    }

    /// Opens `count` connections, round-robin over the addresses.
    pub(crate) async fn open_many(
        addresses: &[SocketAddr],
        count: usize,
    ) -> Result<Vec<TonicConnection>> {
        let mut connections = Vec::with_capacity(count);
        for address in addresses.iter().cycle().take(count) {
            connections.push(TonicConnection::open(*address).await?);
        }
        Ok(connections)
    }

    /// Returns the base URI of requests.
    pub(crate) fn origin(&self) -> Uri {
        self.origin.clone()
    }
}

impl Service<Request<Body>> for TonicConnection {
    type Response = Response<Incoming>;
    type Error = hyper::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, hyper::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), hyper::Error>> {
        self.sender.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if let Some(token) = &self.token {
            request.headers_mut().insert("token", token.clone());
        }
        Box::pin(self.sender.send_request(request))
    }
}
