//! Metadata of the connection on which a request arrived.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};

/// The connection on which a request arrived. Every request has it as an extension.
///
/// It is cheap to clone.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Connection {
    /// The address of the client.
    pub remote: Remote,
    /// The listen URL, as configured, that accepted the connection.
    pub listener: Arc<str>,
    /// The client's identity from the TLS handshake; `None` without TLS.
    pub tls: Option<Arc<TlsInfo>>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    address: String,
    last_user: Mutex<String>,
}

impl Connection {
    pub(crate) fn new(remote: Remote, listener: Arc<str>, tls: Option<TlsInfo>) -> Connection {
        let name = tls.as_ref().and_then(|tls| tls.common_name.clone()).unwrap_or_default();
        let address = remote.socket_address().map(|it| it.to_string()).unwrap_or_default();
        let shared = Arc::new(Shared { address, last_user: name.into() });
        Connection { remote, listener, tls: tls.map(Arc::new), shared }
    }

    /// The client's address and port, formatted once for all requests; empty on a Unix socket.
    pub fn address(&self) -> &str {
        &self.shared.address
    }

    /// Records the user of a request. If this connection reaches a limit, the log names the last
    /// recorded user.
    pub fn note_user(&self, user: &str) {
        if let Ok(mut last) = self.shared.last_user.lock() {
            user.clone_into(&mut last);
        }
    }

    /// The last user that was noted, else the common name of the certificate, else nothing.
    pub(crate) fn last_user(&self) -> String {
        self.shared.last_user.lock().map(|user| user.clone()).unwrap_or_default()
    }
}

/// The other end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remote {
    /// A TCP peer. An IPv4 address that arrived through an IPv6 socket is given as IPv4.
    Tcp(SocketAddr),
    /// A local process that connected through a Unix socket. It has no address.
    Unix,
}

impl Remote {
    /// The remote address and port, if it has them.
    pub fn socket_address(&self) -> Option<SocketAddr> {
        match self {
            Remote::Tcp(address) => Some(*address),
            Remote::Unix => None,
        }
    }

    /// The remote IP address, if it has one.
    pub fn ip(&self) -> Option<IpAddr> {
        match self {
            Remote::Tcp(address) => Some(address.ip()),
            Remote::Unix => None,
        }
    }
}

impl fmt::Display for Remote {
    /// The address as etcd logs it: `@` stands for a process behind a socket file.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Remote::Tcp(address) => address.fmt(f),
            Remote::Unix => f.write_str("@"),
        }
    }
}

/// The client's identity from a completed TLS handshake. Its certificate has been verified, unless
/// the listener requests none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsInfo {
    /// Whether the client presented a certificate.
    pub has_certificate: bool,
    /// The subject's common name of the client's certificate, when there is one.
    pub common_name: Option<String>,
    /// The DNS names of the certificate's subject alternative names.
    pub dns_names: Vec<String>,
    /// The IP addresses of the certificate's subject alternative names.
    pub ip_addresses: Vec<IpAddr>,
}
