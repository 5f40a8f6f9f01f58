//! Who asks for a resource.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use etcd_input::printable;

/// A user on one connection.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Client {
    /// `None` for a Unix socket, and for the member itself.
    pub address: Option<SocketAddr>,
    /// Empty if the client has not authenticated.
    pub user: String,
}

/// Clients that share one limit: those of a user, or the anonymous ones of a host.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Tenant {
    User(String),
    Host(Option<IpAddr>),
}

impl Client {
    /// A client whose user is not known.
    pub fn at(address: Option<SocketAddr>) -> Client {
        Client { address, user: String::new() }
    }

    pub(crate) fn tenant(&self) -> Tenant {
        match self.user.is_empty() {
            true => Tenant::Host(self.address.map(|address| address.ip())),
            false => Tenant::User(self.user.clone()),
        }
    }
}

impl fmt::Display for Tenant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Tenant::User(user) => printable(user).fmt(f),
            Tenant::Host(Some(host)) => host.fmt(f),
            Tenant::Host(None) => f.write_str("local"),
        }
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.user.is_empty() {
            write!(f, "{} at ", printable(&self.user))?;
        }
        match self.address {
            Some(address) => address.fmt(f),
            None => f.write_str("local"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_users_name_keeps_its_combining_marks_but_no_control() {
        let client = Client { address: None, user: "नमस्ते\n\u{202e}".to_owned() };
        assert_eq!(client.to_string(), r"नमस्ते\n\u202e at local");
        assert_eq!(client.tenant().to_string(), r"नमस्ते\n\u202e");
    }
}
