//! The network of a member: listeners for clients and peers, the dialer to peers, and TLS for both.
//!
//! - [`Tls`] names the PEM files. [`Tls::server`] and [`Tls::client`] check them and return
//!   [`ServerTls`] and [`ClientTls`], which reload the files when they change.
//! - [`ClientListener`] and [`PeerListener`] bind URLs first and serve later: a gRPC service and a
//!   router for plain HTTP, both on the same port, with or without TLS. A connection and its
//!   requests share one task, and responses that are ready together leave in one write.
//! - [`Connection`] is an extension of every request: the remote address, the listen URL, and the
//!   names in the client's certificate.
//! - A [`Ledger`] counts what the clients of a listener do, by connection and user.
//! - [`Dialer`] makes a lazy gRPC channel to one member's URLs, and single HTTP requests,
//!   directly or through [`Proxies`].
//! - [`RelayListener`] and [`SharedConnection`] are the connections of the gateway and the gRPC proxy.
//!
//! Never in this crate: a service, a route, anything about raft or the key-value store, the parsing
//! of flags.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod address;
mod lookup;
mod remote;
mod tls;
mod ledger;
mod connection;
mod socket;
mod admission;
mod http2;
mod upgrade;
mod listener;
mod dial;
mod relay;
#[cfg(any(test, fuzzing))]
pub mod fuzz;

pub use connection::Connection;
pub use dial::proxies::Proxies;
pub use dial::shared_connection::{Keepalive, SharedConnection};
pub use dial::{DialOptions, Dialer};
pub use error::Error;
pub use http2::read_ahead::read_ahead;
pub use ledger::row::{ClientRow, Counts, Source};
pub use ledger::{CountedWatcher, Ledger, Usage, UserSlot};
pub use listener::handshake::SanCheck;
pub use listener::mux::{RequestHandler, ResponseFuture};
pub use listener::options::ListenOptions;
pub use listener::{ClientListener, PeerListener};
pub use relay::{Inbound, Outbound, RelayListener};
pub use remote::Remote;
pub use tls::certificate::{CertificateSummary, Chain, TlsInfo};
pub use tls::client_check::ClientCheck;
pub use tls::expiry::Expiry;
pub use tls::pem::pem_certificates;
pub use tls::settings::{ServerVerification, Tls, TlsVersion};
pub use tls::verify::AnyServer;
pub use tls::{ClientTls, ServerTls};
pub use upgrade::{PendingUpgrade, Upgrade, Upgraded, pending_upgrade};
