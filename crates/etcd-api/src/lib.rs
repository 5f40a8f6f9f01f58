//! The gRPC services of a member.
//!
//! - [`routes`] makes the services of an [`Api`], the state that they share. [`routes_with`] adds an audit log,
//!   and an [`Archive`] for the history.
//! - [`add_peer_routes`] adds the services that other members call. [`promoter`] is the handler with which
//!   earlier releases promote learners over plain HTTP.
//! - [`expire_leases`], [`auto_compact`] and [`raise_alarms`] run for as long as the member does. The first two
//!   act only while it leads.
//! - [`Error`] is the table of errors and their gRPC statuses. No other module makes a status for an error of
//!   etcd.
//! - [`Leases`], [`Authentication`], [`Reconfiguration`], [`Health`] and [`Limits`] have the options and the
//!   state of their services.
//! - [`Metrics`] counts calls, and registers the metrics of the member.
//!
//! A service checks a request, proposes a command or waits for a read index, and completes the header of
//! the response.
//!
//! Never in this crate: replicated state, storage writes, listeners.
//!
#![cfg_attr(any(doc, doctest), doc = include_str!("../README.md"))]

mod error;
mod error_conversion;
mod state;
mod audit;
mod call;
mod authorization;
mod admission;
mod proposal;
mod leader_link;
mod kv;
mod history;
mod watch;
mod lease;
mod concurrency;
mod auth;
mod cluster;
mod maintenance;
mod routes;
mod metrics;
pub mod proxy;
mod deprecated;
#[cfg(test)]
mod harness;

pub use cluster::promotion::promoter;
#[expect(deprecated, reason = "programs that use the earlier names still compile")]
pub use deprecated::{Alarming, Answer, Sent, check_shape, compact_by_itself};
pub use error::Error;
pub use etcd_grpc::call_metrics::Detail;
pub use etcd_grpc::response_body::ResponseBody;
pub use history::archive::{Archive, ArchiveRead};
pub use kv::auto_compaction::{Retention, auto_compact};
pub use kv::command_check::check_request;
pub use lease::expiry::expire_leases;
pub use metrics::Feature;
pub use proposal::quota::raise_alarms;
pub use routes::clients::{ResponseFuture, Services, routes, routes_with};
pub use routes::options::ServiceOptions;
pub use routes::peers::add_peer_routes;
pub use state::alarm_lock::AlarmLock;
pub use state::api::{Api, Versions};
pub use state::authentication::{
    Authentication, AuthenticationOptions, keep_tokens_fresh, reap_tokens,
};
pub use state::health::{Defragmenting, Health};
pub use state::leases::{LeaseOptions, Leases};
pub use state::limits::Limits;
pub use state::metrics::Metrics;
pub use state::overload::Overload;
pub use state::reconfiguration::{Reconfiguration, Strictness};
pub use state::stopping::Stopping;
