//! etcd's gRPC proxy: [`GrpcProxy`] serves the client API by calling the members of a cluster.
//!
//! It coalesces watches and lease renewals, caches serializable reads, and may prefix all keys.
//! Whatever it shares, it shares only between calls with the same token.

mod methods;
mod codec;
mod caller;
mod metrics;
mod upstream;
mod key_range;
mod kv;
mod shared_map;
mod renewals;
mod member_list;
mod message_log;
mod watch;
mod services;
mod http_routes;
mod grpc_proxy;

pub use grpc_proxy::GrpcProxy;
