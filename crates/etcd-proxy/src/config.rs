//! The command lines of the gateway and the gRPC proxy, and the endpoints that they name.
//!
//! [`Command::from_args`] returns [`GatewayFlags`] or [`GrpcProxyFlags`]. Both have [`Addresses`], which
//! resolves the listen address and finds each member's [`Endpoint`].

mod error;
mod flag_set;
mod addresses;
mod gateway_flags;
mod tls_flags;
mod grpc_proxy_flags;
mod command;

pub use addresses::{Addresses, Endpoint, resolve_listen_address};
pub use command::{Command, Usage};
pub use error::Error;
pub use gateway_flags::GatewayFlags;
pub use grpc_proxy_flags::GrpcProxyFlags;
pub use tls_flags::{ListenerTlsFlags, MemberTlsFlags};
