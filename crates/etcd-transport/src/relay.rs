//! TCP connections whose bytes are forwarded without being read.

use std::io;
use std::net::SocketAddr;

use futures_util::FutureExt as _;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::sync::Semaphore;

use crate::Error;
use crate::dial::client_stream::Stream;
use crate::dial::{Dialer, Protocol};
use crate::socket::Socket;
use crate::socket::bind::{Acceptor, PortSharing};

/// The buffer that each direction of a connection keeps.
const SMALL_BYTES: usize = 8 << 10;
/// The buffer that it has while more than that is ready. It saves most of the system calls.
const LARGE_BYTES: usize = 256 << 10;
/// Bounds the large buffers of the process, since a client that does not read keeps its one.
static LARGE_BUFFERS: Semaphore = Semaphore::const_new(64);

/// Listens for connections to forward. Dropping it frees its address.
pub struct RelayListener(Acceptor);

/// A connection from a client.
pub struct Inbound(Socket);

/// A connection to a member.
pub struct Outbound(Stream);

impl RelayListener {
    /// Binds an address.
    ///
    /// # Errors
    /// [`Error::Bind`] when it is not free.
    ///
    /// # Panics
    /// Outside a Tokio runtime.
    pub fn bind(address: SocketAddr) -> Result<RelayListener, Error> {
        Acceptor::tcp(address, PortSharing::Exclusive).map(RelayListener)
    }

    /// Waits for a connection. Cancel safe.
    ///
    /// # Errors
    /// The connection has failed, or the process lacks resources. The listener stays usable.
    pub async fn accept(&self) -> io::Result<Inbound> {
        Ok(Inbound(self.0.accept().await?.0))
    }
}

impl Inbound {
    /// Copies bytes both ways until either side closes its connection, as etcd's gateway does.
    ///
    /// # Errors
    /// One of the connections broke.
    pub async fn relay(self, member: Outbound) -> io::Result<()> {
        let (mut from_client, mut to_client) = split(self.0);
        let (mut from_member, mut to_member) = split(member.0);
        tokio::select! {
            copied = copy(&mut from_client, &mut to_member) => copied,
            copied = copy(&mut from_member, &mut to_client) => copied,
        }
    }
}

/// Copies until the end of `from`.
async fn copy(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    let mut small = Vec::with_capacity(SMALL_BYTES);
    while from.read_buf(&mut small).await? > 0 {
        if small.len() == SMALL_BYTES
            && let Ok(_permit) = LARGE_BUFFERS.try_acquire()
        {
            let mut large = Vec::with_capacity(LARGE_BYTES);
            large.append(&mut small);
            loop {
                // The outer loop waits for more data, and finds their end.
                let read = from.read_buf(&mut large).now_or_never().transpose();
                to.write_all(&large).await?;
                large.clear();
                if read?.is_none_or(|bytes| bytes == 0) {
                    break;
                }
            }
        }
        to.write_all(&small).await?;
        small.clear();
        to.flush().await?;
    }
    Ok(())
}

impl Dialer {
    /// Connects to a URL, with a TLS handshake if its scheme has one, and sends nothing.
    ///
    /// # Errors
    /// [`Error::Url`] or [`Error::TlsSettings`] for a URL that cannot be dialled, [`Error::Dial`]
    /// if connecting fails.
    pub async fn outbound(&self, url: &str) -> Result<Outbound, Error> {
        self.connect(&self.target(url)?, Protocol::Http2).await.map(Outbound)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    #[tokio::test]
    async fn all_bytes_arrive_in_order_and_an_idle_connection_has_no_large_buffer() {
        let all = LARGE_BUFFERS.available_permits();
        let ((mut sender, mut from), (mut to, mut receiver)) = (duplex(1 << 20), duplex(5000));
        let relay = tokio::spawn(async move { copy(&mut from, &mut to).await });
        for len in [1, SMALL_BYTES - 1, SMALL_BYTES, SMALL_BYTES + 1, LARGE_BYTES, 3_000_000] {
            let sent = Vec::from_iter((0..len).map(|at| (at % 251) as u8));
            let mut received = vec![0; len];
            tokio::try_join!(sender.write_all(&sent), receiver.read_exact(&mut received))
                .expect("an open connection");
            assert!(sent == received, "{len}");
            tokio::task::yield_now().await;
            assert_eq!(LARGE_BUFFERS.available_permits(), all);
        }
        sender.write_all(&[7; 2 * SMALL_BYTES]).await.expect("an open connection");
        drop(sender);
        assert_eq!(receiver.read_to_end(&mut Vec::new()).await.ok(), Some(2 * SMALL_BYTES));
        relay.await.expect("no panic").expect("a clean end");
    }
}
