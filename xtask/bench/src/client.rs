//! The clients: tonic's for the setup, one with a low CPU cost for the measured load, etcd's own, and
//! one of Kubernetes.

pub(crate) mod tonic_connection;
pub(crate) mod kv_requests;
pub(crate) mod admin_client;
pub(crate) mod metrics;
pub(crate) mod login;
pub(crate) mod mutual_tls;
pub(crate) mod kubernetes_client;
mod frames;
pub(crate) mod request_headers;
mod response_headers;
pub(crate) mod streams;
mod incoming_frames;
pub(crate) mod grpc_messages;
pub(crate) mod protobuf_fields;
pub(crate) mod range_counter;
pub(crate) mod load_connection;
pub(crate) mod go_client;
