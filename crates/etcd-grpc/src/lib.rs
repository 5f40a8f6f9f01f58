//! gRPC as etcd speaks it, for a member and for the proxy: methods, deadlines, the statuses of grpc-go,
//! and the metrics of calls.
//!
//! Never in this crate: a service, storage, Raft.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

pub mod statuses;
pub mod header_lookup;
pub mod header_checks;
pub mod client_library;
pub mod deadline;
pub mod methods;
pub mod status_compat;
pub mod decoder;
pub mod unary_fast_path;
pub mod watch_fragments;
pub mod future_watchers;
pub mod method_metrics;
pub mod call_metrics;
pub mod request_counter;
pub mod response_body;
pub mod response_stream;
pub mod gzip;
pub mod proxy;
