//! The HTTP endpoints of a member: health, version, metrics, the peer endpoints, and the JSON
//! gateway to gRPC.
//!
//! [`client_routes`] serves the client listeners, restricted by [`Access`]. [`peer_routes`] serves
//! the peer listener, and [`metrics_routes`] the metrics listeners. The handlers read the member
//! through [`AppState`].
//!
//! [`Gateway`] is etcd's JSON gateway. It turns each request under `/v3/` into a call of the
//! member's own gRPC services, and the response back into JSON, using only the protobuf
//! descriptors.
//!
//! [`sample_memory`] starts to sample allocations for heap profiles.
//!
//! Never in this crate: a second way to reach the state, or to change it.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod probe_metrics;
mod app_state;
mod http_methods;
mod request_body;
mod version;
mod health;
mod metrics;
mod redirects;
mod access;
mod json;
mod gateway;
mod debug;
mod peer;
mod routes;
#[cfg(any(test, fuzzing))]
pub mod fuzz;

pub use access::Access;
pub use app_state::{AppState, Profiling};
pub use debug::heap_profile::sample_memory;
pub use debug::profile_routes::profile_routes;
pub use gateway::Gateway;
pub use probe_metrics::ProbeMetrics;
pub use routes::{client_routes, metrics_routes, peer_routes};
pub use version::TIME_HEADER;
