//! TCP connections whose bytes are forwarded without being read.

use std::io;
use std::net::SocketAddr;

use tokio::io::{copy, split};

use crate::Error;
use crate::dial::client_stream::Stream;
use crate::dial::{Dialer, Protocol};
use crate::socket::Socket;
use crate::socket::bind::{Acceptor, PortSharing};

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
            copied = copy(&mut from_client, &mut to_member) => copied.map(drop),
            copied = copy(&mut from_member, &mut to_client) => copied.map(drop),
        }
    }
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
