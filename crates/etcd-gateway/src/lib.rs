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
mod version;
mod health_reads;
mod health;
mod probes;
mod metrics;
mod members;
mod promote;
mod rejoin;
mod downgrade;
mod hash_kv;
mod redirects;
mod access;
mod gateway_error;
mod json_scanner;
mod json_number;
mod json_tokenizer;
mod descriptors;
mod json_to_proto;
mod proto_to_json;
mod json_printer;
mod json_reader;
mod bindings;
mod message_writer;
mod metadata;
mod grpc_call;
mod json_response;
mod gateway;
mod counted_socket;
mod websocket;
mod v3_routes;
mod cpu_profile;
mod heap_profile;
mod profile_routes;
mod html;
mod debug_requests;
mod debug_events;
mod debug_memory;
mod debug;
mod routes;
mod deprecated;

#[cfg(test)]
mod json_to_proto_tests;
#[cfg(any(test, fuzzing))]
pub mod fuzz;

pub use access::Access;
pub use app_state::{AppState, Profiling};
pub use deprecated::{Facts, Looks};
pub use gateway::Gateway;
pub use heap_profile::sample_memory;
pub use probe_metrics::ProbeMetrics;
pub use profile_routes::profile_routes;
pub use routes::{client_routes, metrics_routes, peer_routes};
pub use version::{PREFIX_QUOTAS_HEADER, TIME_HEADER};
