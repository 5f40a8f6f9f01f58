//! What a ledger says about one client.

use std::net::IpAddr;
use std::ops::AddAssign;
use std::sync::Arc;

use crate::Remote;
use crate::tls::certificate::{CertificateSummary, Chain};

/// The name in the sum of the users that have no row of their own.
pub(super) const OTHER_USERS: &str = "*";

/// One user on an open connection, or a sum of closed connections.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ClientRow {
    /// Which connections it covers.
    pub source: Source,
    /// Empty for a client without a name, and `*` for the users that have no row of their own.
    pub user: String,
    /// The client's certificate, if it has presented one.
    pub certificate: Option<Arc<CertificateSummary>>,
    /// The certificates that it has presented, while the connection is open.
    pub chain: Option<Chain>,
    /// What it has done.
    pub counts: Counts,
}

/// The connections of a [`ClientRow`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// One that is open.
    Open(Remote),
    /// The closed ones from a host; `None` for a Unix socket.
    Closed(Option<IpAddr>),
    /// The closed ones whose own rows have made way for newer ones.
    Earlier,
}

/// What a client has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// The connections that it has used.
    pub connections: u64,
    /// Its calls.
    pub requests: u64,
    /// The bytes of HTTP that it has sent.
    pub received_bytes: u64,
    /// The bytes of HTTP that were sent to it.
    pub sent_bytes: u64,
    /// Its watchers that exist now.
    pub watchers: u64,
    /// The leases that it was granted.
    pub granted_leases: u64,
}

impl AddAssign for Counts {
    fn add_assign(&mut self, other: Counts) {
        self.connections += other.connections;
        self.requests += other.requests;
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
        self.watchers += other.watchers;
        self.granted_leases += other.granted_leases;
    }
}
