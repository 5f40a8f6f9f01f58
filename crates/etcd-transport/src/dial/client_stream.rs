//! A stream to another member, with or without TLS.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::socket::Socket;
use crate::tls::failure;

/// A dialled stream.
///
/// With TLS 1.3 the client finishes its handshake before the server can reject its certificate, so
/// the rejection arrives with the first read. Read errors therefore include the reason and the URL.
pub(crate) struct Stream {
    inner: Inner,
    pub(crate) url: Arc<str>,
}

enum Inner {
    Plain(Socket),
    Tls(Box<TlsStream<Socket>>),
    /// TLS inside the TLS connection to a proxy.
    NestedTls(Box<TlsStream<Stream>>),
}

impl Stream {
    pub(crate) fn plain(socket: Socket, url: Arc<str>) -> Stream {
        Stream { inner: Inner::Plain(socket), url }
    }

    /// Runs a TLS handshake on this stream.
    pub(crate) async fn secure(
        self,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> io::Result<Stream> {
        let (connector, url) = (TlsConnector::from(config), Arc::clone(&self.url));
        let inner = match self.inner {
            Inner::Plain(socket) => Inner::Tls(Box::new(connector.connect(name, socket).await?)),
            _ => Inner::NestedTls(Box::new(connector.connect(name, self).await?)),
        };
        Ok(Stream { inner, url })
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let read = match &mut this.inner {
            Inner::Plain(stream) => Pin::new(stream).poll_read(cx, buffer),
            Inner::Tls(stream) => Pin::new(stream).poll_read(cx, buffer),
            Inner::NestedTls(stream) => Pin::new(stream).poll_read(cx, buffer),
        };
        read.map_err(|error| {
            io::Error::new(error.kind(), format!("{}: {}", this.url, failure::reason(&error)))
        })
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match &mut self.get_mut().inner {
            Inner::Plain(stream) => Pin::new(stream).poll_write(cx, bytes),
            Inner::Tls(stream) => Pin::new(stream).poll_write(cx, bytes),
            Inner::NestedTls(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut self.get_mut().inner {
            Inner::Plain(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            Inner::Tls(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            Inner::NestedTls(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match &self.inner {
            Inner::Plain(stream) => stream.is_write_vectored(),
            Inner::Tls(stream) => stream.is_write_vectored(),
            Inner::NestedTls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().inner {
            Inner::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Inner::Tls(stream) => Pin::new(stream).poll_flush(cx),
            Inner::NestedTls(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().inner {
            Inner::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Inner::Tls(stream) => Pin::new(stream).poll_shutdown(cx),
            Inner::NestedTls(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
