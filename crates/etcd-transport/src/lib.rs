//! The network of a member: listeners for clients and peers, the dialer to peers, and TLS for both.
//!
//! - [`Tls`] names the PEM files. [`Tls::server`] and [`Tls::client`] check them and return
//!   [`ServerTls`] and [`ClientTls`], which reload the files when they change.
//! - [`ClientListener`] and [`PeerListener`] bind URLs first and serve later: a gRPC service and a
//!   router for plain HTTP, both on the same port, with or without TLS. A connection and its
//!   requests share one task, and responses that are ready together leave in one write.
//! - [`Connection`] is an extension of every request: the remote address, the listen URL, and the
//!   names in the client's certificate.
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
mod connection;
mod certificate;
mod pem;
mod file_version;
mod tls_failure;
mod trust_store;
mod tls_files;
mod expiry;
mod revocation;
mod verify;
mod ciphers;
mod tls_settings;
mod rustls_config;
mod reloading;
mod tls;
mod self_signed;
mod happy_eyeballs;
mod socket;
mod bind;
mod read_batch;
mod admission;
mod flow_control;
mod read_ahead;
mod stalled_streams;
mod write_timeout;
mod header_memory;
mod mux;
mod huffman;
mod authority_rewriter;
mod header_block;
mod data_frame;
mod settings_limit;
mod frame_rewriter;
mod read_adapter;
mod h2_compat;
mod preface_timeout;
mod coalescing_writer;
mod request_set;
mod time_slice;
mod connection_driver;
mod options;
mod handshake_limiter;
mod san_check;
mod handshake;
mod rejected_connections;
mod serve;
mod listener;
mod client_stream;
mod proxies;
mod tunnel;
mod dial;
mod http_client;
mod upgrade;
mod relay;
mod shared_connection;
mod deprecated;
#[cfg(any(test, fuzzing))]
pub mod fuzz;

pub use connection::{Connection, Remote, TlsInfo};
#[expect(deprecated, reason = "programs that use the earlier names still compile")]
pub use deprecated::{Answering, Answers, TlsFacts};
pub use dial::{DialOptions, Dialer};
pub use error::Error;
pub use expiry::Expiry;
pub use handshake::SanCheck;
pub use listener::{ClientListener, PeerListener};
pub use mux::{RequestHandler, ResponseFuture};
pub use options::ListenOptions;
pub use proxies::Proxies;
pub use read_ahead::read_ahead;
pub use relay::{Inbound, Outbound, RelayListener};
pub use shared_connection::{Keepalive, SharedConnection};
pub use tls::{ClientTls, ServerTls};
pub use tls_settings::{ServerVerification, Tls, TlsVersion};
pub use upgrade::{PendingUpgrade, Upgrade, Upgraded, pending_upgrade};
pub use verify::AnyServer;
