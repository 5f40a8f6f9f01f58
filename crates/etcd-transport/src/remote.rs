//! The address of the other end of a connection.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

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
