//! A TCP or Unix socket.

mod happy_eyeballs;
pub(crate) mod bind;
pub(crate) mod read_adapter;
pub(crate) mod coalescing_writer;

use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use etcd_url::Address as Endpoint;
use rustix::net::{RecvFlags, sockopt};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, Interest, ReadBuf};
use tokio::net::{TcpSocket, TcpStream, UnixStream};

use crate::lookup;

/// How often the kernel probes an idle TCP connection, as in etcd.
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);

/// How long the kernel keeps the unsent data of a closed connection whose peer does not read. By
/// default it would keep them for minutes.
const CLOSED_USER_TIMEOUT: Duration = Duration::from_secs(10);

/// How long, and how much, a lingering close reads.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_LINGER_BYTES: u64 = 256 << 10;

/// The kernel checks `TCP_NOTSENT_LOWAT` only before it starts a packet, so unsent data exceed it by up to this much.
pub(crate) const MAX_PACKET_BYTES: usize = 64 << 10;

/// A connected stream.
#[derive(Debug)]
pub(crate) enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl Socket {
    /// Enables `TCP_NODELAY`, so that small messages are sent at once, and keepalive probes, which
    /// detect a dead peer.
    pub(crate) fn tcp(stream: TcpStream) -> io::Result<Socket> {
        stream.set_nodelay(true)?;
        sockopt::set_socket_keepalive(&stream, true)?;
        sockopt::set_tcp_keepidle(&stream, TCP_KEEPALIVE)?;
        sockopt::set_tcp_keepintvl(&stream, TCP_KEEPALIVE)?;
        Ok(Socket::Tcp(stream))
    }

    /// Sets `TCP_USER_TIMEOUT`: the connection fails if the peer accepts none of the pending data
    /// for this long.
    pub(crate) fn set_user_timeout(&self, limit: Duration) {
        if let Socket::Tcp(stream) = self {
            let limit = u32::try_from(limit.as_millis()).unwrap_or(u32::MAX);
            // The other side may have ended the connection.
            let _ = sockopt::set_tcp_user_timeout(stream, limit);
        }
    }

    /// Sets `TCP_NOTSENT_LOWAT`: writes wait while the kernel holds this many unsent bytes. By default it holds
    /// megabytes for a slow reader. Unlike `SO_SNDBUF`, this does not limit the bytes in flight to a distant one.
    pub(crate) fn set_notsent_lowat(&self, bytes: usize) {
        if let Socket::Tcp(stream) = self {
            // Some sandboxes lack the option.
            let _ =
                SockRef::from(stream).set_tcp_notsent_lowat(bytes.try_into().unwrap_or(u32::MAX));
        }
    }

    /// Sets `SO_LINGER` to zero: closing the socket resets the connection, and frees its unsent data at once.
    pub(crate) fn reset_on_close(&self) {
        if let Socket::Tcp(stream) = self {
            // The other side may have ended the connection.
            let _ = sockopt::set_socket_linger(stream, Some(Duration::ZERO));
        }
    }

    /// Discards input until the peer closes too. Closing with unread input resets the connection,
    /// and the peer's next write fails before it has read the reason (RFC 9112, 9.6).
    pub(crate) async fn close_lingering(mut self) {
        let drain = async {
            self.shutdown().await?;
            tokio::io::copy(&mut (&mut self).take(MAX_LINGER_BYTES), &mut tokio::io::sink()).await
        };
        // The connection ends either way.
        let _ = tokio::time::timeout(LINGER_TIMEOUT, drain).await;
    }

    /// Connects to an endpoint, from the source address `from` if it is given.
    /// `limit` is for the handshake of TCP, without the name lookup.
    pub(crate) async fn connect(
        endpoint: &Endpoint,
        from: Option<IpAddr>,
        limit: Duration,
    ) -> io::Result<Socket> {
        match endpoint {
            Endpoint::Tcp { host, port } => {
                let addresses = lookup::addresses(host, *port).await?;
                let connected =
                    tokio::time::timeout(limit, connect_tcp(host, addresses, from)).await;
                let late = |_| {
                    io::Error::new(
                        io::ErrorKind::TimedOut,
                        format!("no connection within {limit:?}"),
                    )
                };
                Socket::tcp(connected.map_err(late)??)
            }
            Endpoint::Unix(file) => Ok(Socket::Unix(UnixStream::connect(file).await?)),
        }
    }

    /// Returns the first received byte without consuming it; `None` at the end of the stream.
    pub(crate) async fn peek(&self) -> io::Result<Option<u8>> {
        let mut byte = [0; 1];
        let received = match self {
            Socket::Tcp(stream) => stream.peek(&mut byte).await?,
            Socket::Unix(stream) => {
                stream
                    .async_io(Interest::READABLE, || {
                        let (_, received) = rustix::net::recv(stream, &mut byte, RecvFlags::PEEK)?;
                        Ok(received)
                    })
                    .await?
            }
        };
        Ok((received > 0).then_some(byte[0]))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.set_user_timeout(CLOSED_USER_TIMEOUT);
    }
}

/// Races the addresses of a host. With a source address, only those of its family take part.
async fn connect_tcp(
    host: &str,
    mut addresses: Vec<SocketAddr>,
    from: Option<IpAddr>,
) -> io::Result<TcpStream> {
    let Some(from) = from else { return happy_eyeballs::race(addresses, TcpStream::connect).await };
    addresses.retain(|address| address.is_ipv4() == from.is_ipv4());
    if addresses.is_empty() {
        let none = format!("{host} has no address that can be reached from {from}");
        return Err(io::Error::new(io::ErrorKind::AddrNotAvailable, none));
    }
    let connect = |address| async move {
        let socket = if from.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.bind(SocketAddr::new(from, 0))?;
        socket.connect(address).await
    };
    happy_eyeballs::race(addresses, connect).await
}

/// Converts an IPv4-mapped IPv6 address to IPv4.
pub(crate) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Socket::Tcp(stream) => Pin::new(stream).poll_read(cx, buffer),
            Socket::Unix(stream) => Pin::new(stream).poll_read(cx, buffer),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Socket::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
            Socket::Unix(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Socket::Tcp(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
            Socket::Unix(stream) => Pin::new(stream).poll_write_vectored(cx, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match self {
            Socket::Tcp(stream) => stream.is_write_vectored(),
            Socket::Unix(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Socket::Tcp(stream) => Pin::new(stream).poll_flush(cx),
            Socket::Unix(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Socket::Tcp(stream) => Pin::new(stream).poll_shutdown(cx),
            Socket::Unix(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
