//! The gRPC services of a member.
//!
//! - [`MemberServices`] builds them from [`ApiOptions`]: the routes for clients and for peers, the background tasks,
//!   and the metrics.
//! - [`Error`] is the table of errors and their gRPC statuses. No other module makes a status for an error of
//!   etcd.
//! - [`Leases`], [`Authentication`], [`Reconfiguration`], [`Health`] and [`Limits`] have the options of
//!   their services, and [`Metrics`] counts calls.
//!
//! A service checks a request, proposes a command or waits for a read index, and completes the header of
//! the response.
//!
//! Never in this crate: replicated state, storage writes, listeners.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod error_conversion;
mod audit;
mod call;
mod authorization;
mod admission;
mod proposal;
mod pipeline;
mod leader_link;
mod components;
mod kv;
mod history;
mod watch;
mod lease;
mod concurrency;
mod auth;
mod tenants;
mod cluster;
mod maintenance;
mod client_list;
mod routes;
mod metrics;
mod options;
mod member_services;
#[cfg(test)]
mod harness;

pub use authorization::authentication::{
    Authentication, AuthenticationOptions, keep_tokens_fresh, reap_tokens,
};
pub use call::limits::Limits;
pub use call::metrics::Metrics;
pub use call::overload::Overload;
pub use call::stopping::Stopping;
pub use client_list::Ports;
pub use cluster::reconfiguration::{Reconfiguration, Strictness};
pub use error::{Error, RateRefusal};
pub use etcd_grpc::call_metrics::Detail;
pub use etcd_grpc::response_body::ResponseBody;
pub use history::archive::{Archive, ArchiveRead};
pub use kv::auto_compaction::Retention;
pub use kv::command_check::check_request;
pub use lease::leases::{LeaseOptions, Leases};
pub use maintenance::health::{Defragmenting, Health};
pub use member_services::MemberServices;
pub use metrics::Feature;
pub use options::ApiOptions;
pub use routes::clients::{ResponseFuture, Services};
